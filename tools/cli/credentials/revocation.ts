// The flags and the call that `cert revoke` and `app revoke` share.
import { X509Certificate } from "node:crypto";
import { type CertificateRevokeRequest, CertificatesDefinition } from "../../../proto/gen/quoratepb/certificate.ts";
import { method } from "../../../sdk/call/methods.ts";
import type { ContextFile } from "../../../sdk/context.ts";
import { badArguments } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { callExtension } from "../client/extension-call.ts";
import { readText } from "../client/read-input.ts";
import { flag } from "../flag.ts";
import { lines, print, timeOf } from "../printers/report.ts";

const certificateRevoke = method(CertificatesDefinition, CertificatesDefinition.methods.certificateRevoke, "write");

const emptyRequest = { certificate: "", serialNumber: "", user: "", keptCertificate: "", overlapMs: 0n };

export const revocationFlags = [
  flag.string("keep", "Context or PEM file whose certificate stays valid, or - for stdin"),
  flag.duration("after", "Overlap during which the revoked certificates still work", "0s"),
];

/** Returns the certificate in a context file or a PEM file, without its key. The path `-` stands for stdin. */
export async function readCertificateFile({ io }: CommandContext, path: string): Promise<string> {
  const contents = await readText(io.input, path);
  try {
    const pem = contents.trimStart().startsWith("{") ? (JSON.parse(contents) as ContextFile).tls?.cert : contents;
    return new X509Certificate(pem ?? "").toString();
  } catch {
    // The message of a parse error may quote the key.
    throw badArguments(`failed to read ${path}: it contains no client certificate`);
  }
}

/** Revokes all certificates of a user at once. */
export async function revokeAllOf(context: CommandContext, user: string): Promise<void> {
  await context.call(certificateRevoke, { ...emptyRequest, user });
}

/** Revokes the selected certificates according to {@link revocationFlags}, and prints the result. */
export async function revoke(
  context: CommandContext,
  selector: Partial<Pick<CertificateRevokeRequest, "certificate" | "serialNumber" | "user">>,
): Promise<void> {
  const [kept, overlapMs] = [context.flags.string("keep"), context.flags.durationMs("after")];
  if (overlapMs < 0) throw badArguments("--after must not be negative");
  // An unset shell variable must not revoke the file that was meant to stay.
  if (context.flags.isSet("keep") && kept === "") throw badArguments("--keep requires a file");
  const { user, dueMs } = await callExtension(context, "certificate revocation", certificateRevoke, {
    ...emptyRequest,
    ...selector,
    keptCertificate: kept === "" ? "" : await readCertificateFile(context, kept),
    overlapMs: BigInt(Math.ceil(overlapMs)),
  });
  const due = dueMs === 0n ? null : timeOf(dueMs);
  const subject = selector.user === undefined ? "the certificate" : "all certificates";
  const exception = kept === "" ? "" : `, except the one in ${kept}`;
  await print(context, { user, kept: kept || null, due }, () =>
    lines([
      `Revoked ${subject} of ${user}, including renewals${exception}.`,
      ...(due === null
        ? []
        : [
            `The revocation takes effect by ${due}.`,
            "It does not postpone an earlier revocation; `quorate cert list` shows each certificate's deadline.",
          ]),
    ]),
  );
}

// Obtains the certificate that `cert export` writes: that of a context, renewed if it is due, with the mark for the HTTP APIs.
import { randomInt, X509Certificate } from "node:crypto";
import { sleepUnref } from "../../../lib/time/sleep.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { CertificatesDefinition } from "../../../proto/gen/quoratepb/certificate.ts";
import { expiryMsOf, renewalTtlMsOf } from "../../../proto/renewable-certificate.ts";
import { method } from "../../../sdk/call/methods.ts";
import { type Context, withContextPath } from "../../../sdk/context.ts";
import { readTls } from "../../../sdk/for-recipes.ts";
import { type Client, connect, QuorateError } from "../../../sdk/index.ts";
import { certificateNames } from "../../../server/transport/tls/certificate.ts";
import { CommandError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { expiryOf } from "./certificates.ts";

// Repeating the request does no harm.
const certificateMark = method(CertificatesDefinition, CertificatesDefinition.methods.certificateMark, "read");
const maxRetryDelayMs = 200;

const markFailure = (cause: string): CommandError =>
  new CommandError(`failed to mark the certificate for the HTTP APIs: ${cause}`);

/** The SDK's rule for a renewal. */
const isDue = (certificate: X509Certificate): boolean =>
  expiryMsOf(certificate) - Date.now() <= renewalTtlMsOf(certificate)! / 2;

/** Includes a renewal that this process has obtained, but could not store. */
const certificateOf = async ({ tls }: Context): Promise<X509Certificate> =>
  new X509Certificate(Buffer.from((await readTls(tls))!.cert!));

/** The copy expires later if it is of a renewal that a read-only context file could not keep. */
const isMarkedCopy = (copy: X509Certificate, original: X509Certificate): boolean =>
  certificateNames(copy).hasHttpMark === true &&
  copy.publicKey.equals(original.publicKey) &&
  expiryMsOf(copy) >= expiryMsOf(original);

/** Uses no password or token of the context, because the requests concern the user of its certificate. */
const connectWith = ({ flags }: CommandContext, { endpoints, path, tls }: Context): Promise<Client> =>
  connect({
    endpoints: withContextPath(endpoints, path),
    tls,
    connectTimeout: flags.durationMs("dial-timeout"),
    requestTimeout: flags.durationMs("command-timeout"),
  });

/**
 * The SDK begins a renewal when it connects, and closing waits until that is stored. It warns with the cause of a failure.
 * That is no error here either, because a program must be able to start for as long as its certificate is valid.
 */
async function renew(context: CommandContext, source: Context): Promise<void> {
  const client = await connectWith(context, source);
  await client.close({ timeout: context.flags.durationMs("command-timeout") });
  const certificate = await certificateOf(source);
  if (!isDue(certificate)) return;
  context.warn(
    `failed to renew the certificate in ${source.path}: the cluster has granted no renewal; ` +
      `run this command again before ${expiryOf(certificate)}, or get a new file with \`quorate app reissue\``,
  );
}

/** A member serves one certificate request of a user at a time, and the instances of an application often start together. */
async function requestMark(
  context: CommandContext,
  client: Client,
  original: X509Certificate,
): Promise<X509Certificate> {
  const deadlineMs = systemClock.nowMs() + context.flags.durationMs("command-timeout");
  for (;;) {
    try {
      const response = await client.raw.call(certificateMark, { certificate: original.toString() });
      return new X509Certificate(response.certificate);
    } catch (cause) {
      const code = cause instanceof QuorateError ? cause.code : undefined;
      if (code === "UNIMPLEMENTED") throw markFailure("the member is of an earlier release; upgrade all members");
      if (code !== "RESOURCE_EXHAUSTED") throw cause;
      if (systemClock.nowMs() >= deadlineMs) throw markFailure(`${(cause as Error).message}; run this command again`);
    }
    await sleepUnref(systemClock, randomInt(maxRetryDelayMs));
  }
}

/**
 * Returns a marked copy of a context's certificate, which must be renewable. It connects even if nothing changes, so that
 * a revocation is reported.
 *
 * @param previous The result of an earlier run. It is returned if it is still current.
 * @throws CommandError if the member cannot mark the certificate.
 */
export async function markedCertificateOf(
  context: CommandContext,
  source: Context,
  previous: X509Certificate | undefined,
): Promise<X509Certificate> {
  if (isDue(await certificateOf(source))) await renew(context, source);
  await using client = await connectWith(context, source);
  const original = await certificateOf(source);
  return previous !== undefined && isMarkedCopy(previous, original)
    ? previous
    : await requestMark(context, client, original);
}

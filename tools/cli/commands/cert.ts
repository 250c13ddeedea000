// `cert issue|export|list|revoke|status|create-recovery-key|create-ca|rotate-ca`. Except for `export`, `list` and `revoke`,
// they work on the PKI directory of a member.

import { X509Certificate } from "node:crypto";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { shellQuote } from "../../../lib/text/shell-quote.ts";
import { rotateAuthorities, rotationSteps } from "../../../server/pki/ca-rotation.ts";
import { PkiDir, writePrivateFile } from "../../../server/pki/pki-dir.ts";
import { caDirOf, caFileOf, caNames, leafFileOf, leafNames } from "../../../server/pki/pki-paths.ts";
import { sharedSourceOf } from "../../../server/pki/shared-cas.ts";
import { certificateNames } from "../../../server/transport/tls/certificate.ts";
import { ignoreCodes } from "../../diagnostics/client-errors.ts";
import { certificateList, tokenList } from "../../diagnostics/credentials.ts";
import type { Command } from "../client/command.ts";
import { badArguments, CommandError } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { callExtension } from "../client/extension-call.ts";
import { cannotReplace, checkWritable, readOutputFile } from "../client/output-file.ts";
import { confirm } from "../client/prompt.ts";
import {
  asOwnerOf,
  createRecoveryKey,
  expiryOf,
  issueCertificate,
  recoveryKeyText,
} from "../credentials/certificates.ts";
import {
  connectAsRoot,
  describeToken,
  type TokenDescription,
  tokenRevoke,
  usesTable,
} from "../credentials/join-tokens.ts";
import { pkiDirOf, readEndpoints } from "../credentials/local-credentials.ts";
import { readCertificateFile, revocationFlags, revoke } from "../credentials/revocation.ts";
import { flag } from "../flag.ts";
import { lines, print, table, timeOf } from "../printers/report.ts";
import { exportCommand } from "./cert-export.ts";

function openDir(path: string | undefined): PkiDir {
  const dir = path === undefined ? undefined : new PkiDir(path);
  if (dir?.canSign === true) return dir;
  throw new CommandError(
    `failed to find the CA keys${path === undefined ? "" : ` in ${path}`}; run this command on a member of a cluster ` +
      "created with `quorate init`, as root or the member's user, and set --pki-dir",
  );
}

const ownDir = ({ flags, io }: CommandContext): PkiDir => openDir(pkiDirOf(flags, io.environment));

/** Reports file system and parse errors without a stack trace. */
const explained =
  (action: string, run: Command["run"]): Command["run"] =>
  (context) =>
    run(context).catch((error: Error) => {
      throw error instanceof CommandError ? error : new CommandError(`failed to ${action}: ${error.message}`);
    });

/** @throws CommandError if a file exists that is not from an earlier `cert issue` for `user`. */
async function checkIssuedFiles(
  dir: PkiDir,
  user: string,
  files: { readonly cacert: string; readonly cert: string; readonly key: string },
): Promise<void> {
  const [ca, cert, key] = await Promise.all([files.cacert, files.cert, files.key].map(readOutputFile));
  const foreign = `it is not part of a certificate that was issued for ${user}`;
  if (cert === undefined) {
    if (key !== undefined) throw cannotReplace(files.key, foreign);
    if (ca !== undefined && ca !== dir.trusted("client").join("")) throw cannotReplace(files.cacert, foreign);
    return;
  }
  let held: X509Certificate;
  try {
    held = new X509Certificate(cert);
  } catch (cause) {
    throw cannotReplace(files.cert, foreign, cause);
  }
  // The subject tells, because a rotation may have replaced the CA that signed it.
  if (!held.subject.split("\n").includes("O=Quorate")) throw cannotReplace(files.cert, foreign);
  const { commonName } = certificateNames(held);
  if (commonName !== user) throw cannotReplace(files.cert, `it is the certificate of ${commonName}`);
}

const issue: Command = {
  name: "cert issue",
  usage: "<user>",
  summary: "Issues a client certificate that authenticates as a user",
  details:
    "Writes ca.pem, cert.pem and key.pem, replacing only those of the same user. The certificate has the permissions of the user, " +
    "so create it with `user add <user> --no-password` and grant it a role.",
  flags: [
    flag.duration("ttl", "Lifetime of the certificate", "8760h"),
    flag.boolean("renewable", "Let the SDK renew it, for the same lifetime, for as long as the user exists"),
    flag.string("output", "Directory for the files; defaults to <user>-cert", "", { short: "o" }),
  ],
  run: explained("issue the certificate", async (context) => {
    const user = context.onlyArgument("cert issue takes one user name");
    const dir = ownDir(context);
    const out = context.flags.string("output") || `${encodeURIComponent(user)}-cert`;
    const files = { cacert: join(out, "ca.pem"), cert: join(out, "cert.pem"), key: join(out, "key.pem") };
    for (const path of Object.values(files)) checkWritable(path);
    await checkIssuedFiles(dir, user, files);
    const { ca, cert, key, serialNumber, expires } = await issueCertificate(
      context,
      dir,
      user,
      context.flags.boolean("renewable"),
    );
    await writePrivateFile(files.cacert, ca);
    // The certificate marks the key as ours, so an interrupted first run must not leave the key alone. Later runs replace
    // the certificate last, because programs reload when it changes.
    if (!existsSync(files.cert)) await writePrivateFile(files.cert, cert);
    await writePrivateFile(files.key, key);
    await writePrivateFile(files.cert, cert);
    const endpoints = readEndpoints(dir.path);
    const variables = Object.entries({ endpoints: endpoints.join(), ...files }).map(
      ([name, value]) => `  QUORATECTL_${name.toUpperCase()}=${shellQuote(value)}`,
    );
    await print(context, { user, serialNumber, expires, endpoints, ...files }, () =>
      lines([`Issued a certificate for ${user} that expires at ${expires}. To use it, set:`, "", ...variables]),
    );
  }),
};

const status: Command = {
  name: "cert status",
  summary: "Shows the CAs and certificates of this member, with their expiry",
  run: explained("read the certificates", async (context) => {
    context.expectAtMost(0, "cert status takes no arguments");
    const dir = ownDir(context);
    const found = [
      ...caNames.flatMap((ca) => dir.trusted(ca).map((certificate) => [caFileOf(dir.path, ca), certificate] as const)),
      ...leafNames.map((leaf) => [leafFileOf(dir.path, leaf), dir.leaf(leaf)] as const),
    ];
    const entries = found.flatMap(([file, certificate]) => {
      if (certificate === undefined) return [];
      const { commonName, dnsNames, ipAddresses } = certificateNames(certificate);
      return [{ file, commonName, hosts: [...dnsNames, ...ipAddresses], expires: expiryOf(certificate) }];
    });
    const rows = entries.map(({ file, commonName, hosts, expires }) => [file, commonName, hosts.join(), expires]);
    await print(context, entries, () => table(["File", "Common name", "Hosts", "Expires"], rows));
  }),
};

const list: Command = {
  name: "cert list",
  summary: "Lists the client certificates that were issued, and the latest renewal of each client",
  async run(context) {
    context.expectAtMost(0, "cert list takes no arguments");
    const { certificates } = await callExtension(context, "certificate records", certificateList, {});
    const entries = certificates.map(({ issuedMs, expiresMs, renewedBy, isStored, revocationDueMs, ...rest }) => ({
      ...rest,
      issued: timeOf(issuedMs),
      expires: timeOf(expiresMs),
      renewal: renewedBy === "" ? null : { address: renewedBy, isStored },
      revocationDue: revocationDueMs === 0n ? null : timeOf(revocationDueMs),
    }));
    const rows = entries.map(
      ({ user, serialNumber, issued, expires, isRenewable, renewal, isRevoked, isCaReplaced, revocationDue }) => [
        user,
        serialNumber,
        issued,
        expires,
        isRenewable ? "yes" : "no",
        renewal === null ? "" : `${renewal.address}${renewal.isStored ? "" : " (not stored)"}`,
        isRevoked ? "yes" : isCaReplaced ? "CA replaced" : (revocationDue ?? "no"),
      ],
    );
    await print(context, entries, () =>
      table(["User", "Serial number", "Issued", "Expires", "Renewable", "Renewed by", "Revoked"], rows),
    );
  },
};

const revokeCommand: Command = {
  name: "cert revoke",
  usage: "[<file or serial number>]",
  summary: "Revokes client certificates with their renewals, and closes their connections",
  details:
    "Name one certificate by its context file, its PEM file or a serial number from `cert list`. With --all-of, it revokes " +
    "every certificate that the user has so far, recorded or not. A revocation cannot be undone.\n\n" +
    "Example: quorate cert revoke --all-of reports --keep reports-cert/cert.pem --after 15m",
  flags: [flag.string("all-of", "User whose certificates to revoke"), ...revocationFlags],
  async run(context) {
    const user = context.flags.string("all-of");
    if (user !== "") {
      context.expectAtMost(0, "cert revoke takes no arguments with --all-of");
      return revoke(context, { user });
    }
    const target = context.onlyArgument("cert revoke takes a file, a serial number or --all-of");
    if (context.flags.isSet("keep")) throw badArguments("--keep requires --all-of");
    if (/^[0-9a-f:]+$/i.test(target) && !existsSync(target)) return revoke(context, { serialNumber: target });
    return revoke(context, { certificate: await readCertificateFile(context, target) });
  },
};

/** @throws CommandError unless the user agrees to replace a key that covers the current CAs. */
async function confirmNewRecoveryKey({ flags, io }: CommandContext, { path }: PkiDir): Promise<void> {
  if (flags.boolean("yes")) return;
  await using client = await connectAsRoot(path);
  const { recoveryKeyId: id } = await client.raw.call(certificateList, {});
  if (id === "") return;
  const question = `Later snapshots will no longer open with the key qrk1.${id}. Replace it?`;
  if (io.input.isTTY === true && (await confirm(question, io))) return;
  throw new Error(`the key qrk1.${id} covers the current CAs; to replace it for later snapshots, add --yes`);
}

const recoveryKey: Command = {
  name: "cert create-recovery-key",
  summary: "Prints a new recovery key, to which later snapshots encrypt the CAs",
  details: "Run it if the key is lost, and after rotate-ca. Earlier snapshots still need the earlier key.",
  flags: [flag.boolean("yes", "Replace a key that covers the current CAs without confirmation")],
  run: explained("create the recovery key", async (context) => {
    context.expectAtMost(0, "cert create-recovery-key takes no arguments");
    const dir = ownDir(context);
    await confirmNewRecoveryKey(context, dir);
    const key = await createRecoveryKey(dir.path);
    await print(context, { recoveryKey: key }, () => `${recoveryKeyText(key)}\n`);
  }),
};

const createCa: Command = {
  name: "cert create-ca",
  usage: "<dir>",
  summary: "Creates a new peer CA and client CA in <dir>/ca, for --shared-ca-dir or rotate-ca",
  run: explained("create the CAs", async (context) => {
    const path = context.onlyArgument("cert create-ca takes one directory");
    if (path === "") throw badArguments("cert create-ca takes one directory");
    if (existsSync(caDirOf(path))) throw new Error(`${caDirOf(path)} exists`);
    await new PkiDir(path).createAuthorities(Date.now());
    await print(context, { dir: caDirOf(path) }, () => `Created the CAs in ${caDirOf(path)}\n`);
  }),
};

const nextSteps = {
  trust: "When every member has done this, and every client trusts the new ca/client-ca.pem, run the step `sign`.",
  sign: "When every member has done this, issue new certificates to all clients and run the step `finish`.",
  finish:
    "When every member has done this, restart them one at a time and run `quorate cert create-recovery-key`. Members can join again after the restarts.",
} as const;

/**
 * Revokes all tokens of the directory's cluster, whatever the global flags name. A failure is only a warning, because
 * members reject the tokens during and after the rotation anyway.
 */
async function revokeTokens(context: CommandContext, { path }: PkiDir): Promise<TokenDescription[]> {
  const revoked: TokenDescription[] = [];
  try {
    await using client = await connectAsRoot(path);
    for (const listed of (await client.raw.call(tokenList, {}, context.callOptions)).tokens) {
      // This step may run on several members at once.
      const response = await client.raw
        .call(tokenRevoke, { id: listed.id }, context.callOptions)
        .catch(ignoreCodes("NOT_FOUND"));
      revoked.push(describeToken(response?.info ?? listed));
    }
  } catch (error) {
    context.warn(
      `failed to revoke the join tokens: ${(error as Error).message}; each member rejects them once it has done this step`,
    );
  }
  return revoked;
}

const rotateCa: Command = {
  name: "cert rotate-ca",
  usage: `<${rotationSteps.join("|")}> <dir>`,
  summary: "Replaces this member's CAs with those from create-ca, one step at a time",
  details:
    "Complete each step on every member before the next. `trust` revokes all join tokens and adds the new CAs, " +
    "`sign` makes the member use them, and `finish` removes the old ones. No member can join from `trust` until the " +
    "members have restarted after `finish`. Needed only if the CA keys have leaked; the CAs renew themselves.",
  run: explained("rotate the CAs", async (context) => {
    const step = rotationSteps.find((name) => name === context.args[0]);
    if (step === undefined || context.args.length !== 2) {
      throw badArguments(`cert rotate-ca takes a step (${rotationSteps.join(", ")}) and a directory`);
    }
    const [dir, next] = [ownDir(context), openDir(context.args[1])];
    const source = sharedSourceOf(dir);
    if (source !== undefined)
      throw new Error(`the member copies them from ${source} at each start; set --pki-dir to that directory instead`);
    const isFirstStep = step === "trust" && !dir.authority("peer").key.equals(next.authority("peer").key);
    const isMember = dir.leaf("root") !== undefined;
    const revokedTokens = isFirstStep && isMember ? await revokeTokens(context, dir) : [];
    // The owner of the member's directory may be unable to read the new CAs.
    const authorities = { peer: next.authority("peer"), client: next.authority("client") };
    await asOwnerOf(dir, () => rotateAuthorities(dir, { authority: (ca) => authorities[ca] }, step, Date.now()));
    const revoked = lines(revokedTokens.map(({ id }) => `Token ${id} revoked`)) + usesTable(revokedTokens);
    const needsRestart = !isMember && step !== "finish";
    const advice = `${needsRestart ? "Restart the members that share these CAs, one at a time. " : ""}${nextSteps[step]}`;
    await print(context, { step, next: advice, revokedTokens }, () => `${revoked}Done. ${advice}\n`);
  }),
};

export const commands: readonly Command[] = [
  issue,
  exportCommand,
  list,
  revokeCommand,
  status,
  recoveryKey,
  createCa,
  rotateCa,
];

// The calls of the Certificates service, for the commands that work on a PKI directory.
import { X509Certificate } from "node:crypto";
import { statSync } from "node:fs";
import { CertificatesDefinition } from "../../../proto/gen/quoratepb/certificate.ts";
import { expiryMsOf, renewableUnit } from "../../../proto/renewable-certificate.ts";
import { method } from "../../../sdk/call/methods.ts";
import { caIdOf } from "../../../server/pki/client-certificates.ts";
import { isNotYetValid, PkiDir } from "../../../server/pki/pki-dir.ts";
import { sealCas } from "../../../server/pki/recovery.ts";
import { keyIdOf } from "../../../server/pki/revocation.ts";
import { signLeaf } from "../../../server/pki/x509.ts";
import { generateKeys, keyPem } from "../../../server/transport/tls/x509-library.ts";
import { certificateList } from "../../diagnostics/credentials.ts";
import { badArguments } from "../client/command-error.ts";
import type { CommandContext } from "../client/context.ts";
import { timeOf } from "../printers/report.ts";
import { connectAsRoot } from "./join-tokens.ts";

const { methods } = CertificatesDefinition;
const certificateRecord = method(CertificatesDefinition, methods.certificateRecord, "write");
const recoverySet = method(CertificatesDefinition, methods.recoverySet, "write");

export const expiryOf = (certificate: X509Certificate): string => timeOf(expiryMsOf(certificate));

/**
 * Runs `work` as the owner of `dir` if this process is root, as with sudo on the directory of a service user. The member can
 * then read the files, and a link that it has placed there cannot redirect a write by root.
 */
export async function asOwnerOf<T>(dir: PkiDir, work: () => Promise<T>): Promise<T> {
  const { uid, gid } = statSync(dir.path);
  if (process.geteuid?.() !== 0 || uid === 0) return work();
  const ownGid = process.getegid!();
  process.setegid!(gid);
  process.seteuid!(uid);
  try {
    return await work();
  } finally {
    process.seteuid!(0);
    process.setegid!(ownGid);
  }
}

/** A client renews after half of the lifetime, and needs time to retry. */
export const minRenewableTtlMs = 10_000;

/** @throws CommandError if {@link issueCertificate} would reject these arguments. */
export function checkCertificateRequest(dir: PkiDir, user: string, isRenewable: boolean, ttlMs: number): void {
  // RFC 5280 limits a common name to 64 characters.
  if (!/^\P{Cc}{1,64}$/u.test(user)) throw badArguments("invalid user name: expected 1 to 64 printable characters");
  const { certificate } = dir.authority("client");
  if (ttlMs <= 0 || Date.now() + ttlMs > expiryMsOf(certificate)) {
    throw badArguments(`--ttl must be positive and end before the CA expires at ${expiryOf(certificate)}`);
  }
  if (isRenewable && ttlMs < minRenewableTtlMs)
    throw badArguments("--ttl must be at least 10s for a renewable certificate");
}

/**
 * Signs a client certificate, by default for the lifetime in --ttl, and records it in the directory's cluster. A failure to record
 * it is only a warning, because certificates must be obtainable while the cluster is down.
 *
 * @param keep Saves the certificate before it is recorded, so that the cluster never counts on one that was lost.
 */
export async function issueCertificate(
  context: CommandContext,
  dir: PkiDir,
  user: string,
  isRenewable: boolean,
  ttlMs = context.flags.durationMs("ttl"),
  keep?: (tls: { readonly ca: string; readonly cert: string; readonly key: string }) => Promise<void>,
) {
  checkCertificateRequest(dir, user, isRenewable, ttlMs);
  // Renew a CA that is not yet valid first: the client gets a copy of it and would keep that.
  if (isNotYetValid(dir.authority("client").certificate, Date.now()))
    await asOwnerOf(dir, () => dir.renewAuthorities(Date.now()));
  const authority = dir.authority("client");
  const nowMs = Date.now();
  const { privateKey, publicKey } = generateKeys();
  const unit = isRenewable ? renewableUnit(ttlMs) : "client";
  const warn = (error: Error): undefined => {
    context.warn(
      `failed to record the certificate in the cluster: ${error.message}; it is valid nevertheless, ` +
        "unless this clock is behind the latest revocation for the user",
    );
  };
  await using client = await connectAsRoot(dir.path, context.flags.durationMs("dial-timeout")).catch(warn);
  const known = await client?.raw.call(certificateList, { user }, context.callOptions).catch(warn);
  const firstIssuedMs = Math.max(nowMs, Number(known?.minIssuedMs ?? 0));
  const cert = await signLeaf(authority, publicKey, { unit, commonName: user, hosts: [], ttlMs, firstIssuedMs }, nowMs);
  const certificate = new X509Certificate(cert);
  const { serialNumber } = certificate;
  const tls = { ca: dir.trusted("client").join(""), cert, key: keyPem(privateKey) };
  await keep?.(tls);
  if (client !== undefined && known !== undefined) {
    const expiresMs = BigInt(expiryMsOf(certificate));
    const caIds = [...new Set([authority.certificate, ...dir.trusted("client")].map(caIdOf))];
    const record = { user, serialNumber, expiresMs, isRenewable, keyId: keyIdOf(certificate), caIds };
    await client.raw.call(certificateRecord, record, context.callOptions).catch(warn);
  }
  return { ...tls, serialNumber, expires: expiryOf(certificate) };
}

/** Makes snapshots contain the CAs of the PKI directory at `path`, and returns the new key that decrypts them. */
export async function createRecoveryKey(path: string): Promise<string> {
  await using client = await connectAsRoot(path);
  const { key, sealed } = await sealCas(new PkiDir(path));
  await client.raw.call(recoverySet, { sealedCas: sealed });
  return key;
}

/** Returns what to tell the operator about the recovery key of the CAs, or undefined if they have none. */
export async function describeRecoveryKey(path: string): Promise<string | undefined> {
  await using client = await connectAsRoot(path);
  const { recoveryKeyId: id } = await client.raw.call(certificateList, {});
  return id === "" ? undefined : `The recovery key qrk1.${id} remains valid.`;
}

/**
 * For a new or restored cluster: creates a recovery key unless the CAs already have one. Returns what to tell the operator.
 * It does not fail, because the member is running and the operator can create the key later.
 */
export async function ensureRecoveryKey(path: string): Promise<{ readonly key?: string; readonly text: string }> {
  try {
    const existing = await describeRecoveryKey(path);
    if (existing !== undefined) return { text: existing };
    const key = await createRecoveryKey(path);
    return { key, text: recoveryKeyText(key) };
  } catch (error) {
    return {
      text: `failed to create the recovery key: ${(error as Error).message}; run \`quorate cert create-recovery-key\``,
    };
  }
}

export const recoveryKeyText = (key: string): string =>
  "Store this recovery key away from the members, as you would the root password. It is shown only once, and a restore " +
  `needs it to decrypt the CAs in a backup:\n\n  ${key}`;

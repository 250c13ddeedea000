// Loads TLS options. Files and functions are evaluated for each new connection, so renewed certificates take effect
// without a restart. A certificate and its key cannot be replaced at once, so the last valid settings are kept.

import { createPrivateKey, X509Certificate } from "node:crypto";
import { readFile } from "node:fs/promises";
import { createSecureContext, type SecureContextOptions } from "node:tls";
import { decodePem } from "../../lib/net/pem.ts";
import { InvalidArgumentError } from "../errors.ts";
import { sharedState } from "../internal/copies.ts";
import { checkOptions } from "../internal/options.ts";
import { type WarningSource, warn } from "../internal/warn.ts";
import type { TlsOptions, TlsSource } from "../options.ts";

const optionNames = [
  "ca",
  "cert",
  "key",
  "caFile",
  "certFile",
  "keyFile",
  "passphrase",
  "serverName",
  "rejectUnauthorized",
];

/** A renewed client certificate, and the certificate that its CA had at the time. */
export interface Renewal {
  readonly cert: X509Certificate;
  readonly ca: X509Certificate;
}

/** These belong to the `tls` option and not to a client, so that its clones share them. */
const renewals = sharedState(globalThis, "tls-renewals", () => new WeakMap<TlsSource, Renewal>());
const lastValid = sharedState(
  globalThis,
  "tls-last-valid",
  () => new WeakMap<TlsSource, { readonly tls: TlsOptions | undefined; warning?: string }>(),
);
const contexts = sharedState(
  globalThis,
  "tls-contexts",
  () => new WeakMap<TlsSource, { readonly path: string; reread(): TlsOptions | undefined }>(),
);

export const renewalOf = (source: TlsSource): Renewal | undefined => renewals.get(source);
export const rememberRenewal = (source: TlsSource, renewal: Renewal): void => void renewals.set(source, renewal);

/** Notes that `tls` is from the context file at `path`. `reread` returns its current settings, or `undefined` to keep `tls`. */
export const rememberContext = (tls: TlsOptions, path: string, reread: () => TlsOptions | undefined): void =>
  void contexts.set(tls, { path, reread });

/** Returns the files that hold the client certificate and the CAs, if they are from files. */
export async function filesOf(source: TlsSource) {
  const { certFile, caFile } = typeof source === "function" ? await source() : source;
  const fileOf = (pemFile: string | undefined) => {
    const path = pemFile ?? contexts.get(source)?.path;
    return path === undefined ? undefined : { path, isContext: pemFile === undefined };
  };
  return { cert: fileOf(certFile), ca: fileOf(caFile) };
}

/** Replaces each certificate in `text` for which `renewal` has a later one with the same key. It adds none, so trust never widens. */
export const withRenewal = (text: string, { cert, ca }: Renewal): string =>
  text.replace(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g, (pem) => {
    const old = new X509Certificate(pem);
    const isSuccessor = (next: X509Certificate): boolean =>
      next.subject === old.subject &&
      next.publicKey.equals(old.publicKey) &&
      Date.parse(next.validTo) > Date.parse(old.validTo);
    return [cert, ca].find(isSuccessor)?.toString().trimEnd() ?? pem;
  });

/**
 * Resolves a {@link TlsSource}, reading `caFile`, `certFile` and `keyFile` into `ca`, `cert` and `key`.
 *
 * @param owner Is warned if the source has become invalid, and its last valid settings are returned instead.
 * @throws {InvalidArgumentError} The source has never been valid. The message names the file or option.
 */
export async function readTls(
  source: TlsSource | undefined,
  owner: WarningSource = {},
): Promise<TlsOptions | undefined> {
  if (source === undefined) return undefined;
  const tls = await readLastValid(source, owner);
  const renewal = renewals.get(source);
  if (tls?.cert === undefined || renewal === undefined) return tls;
  const update = (pem: string | Uint8Array): string => withRenewal(Buffer.from(pem).toString(), renewal);
  return { ...tls, cert: update(tls.cert), ...(tls.ca && { ca: [tls.ca].flat().map(update) }) };
}

async function readLastValid(source: TlsSource, owner: WarningSource): Promise<TlsOptions | undefined> {
  try {
    const tls = await readSource(source);
    lastValid.set(source, { tls });
    return tls;
  } catch (error) {
    const last = lastValid.get(source);
    if (last === undefined) throw error;
    const cause = error instanceof Error ? error.message : String(error);
    const text = `${cause}; using the last valid TLS settings. Correct them before this process restarts`;
    if (text !== last.warning) warn(owner, "QuorateCertificateWarning", text, error);
    last.warning = text;
    return last.tls;
  }
}

/** Like {@link readTls}, but without the renewal and the earlier settings that this process has in memory. */
export async function readSource(source: TlsSource | undefined): Promise<TlsOptions | undefined> {
  const given = typeof source === "function" ? await source() : source && (contexts.get(source)?.reread() ?? source);
  if (given === undefined) return undefined;
  const { caFile, certFile, keyFile, ...options } = given;
  const hasFiles = (caFile ?? certFile ?? keyFile) !== undefined;
  // Static options were validated when the client was created.
  if (!hasFiles && given === source) return options;
  // Read sequentially, so that the error is deterministic if several files are missing.
  const ca = await readPem("caFile", caFile);
  const cert = await readPem("certFile", certFile);
  // A file with both is read once, because it may be replaced between two reads.
  const key = keyFile === certFile ? cert : await readPem("keyFile", keyFile);
  const read = {
    ...options,
    ...(ca === undefined ? {} : { ca }),
    ...(cert === undefined ? {} : { cert }),
    ...(key === undefined ? {} : { key }),
  };
  checkTls(read);
  return read;
}

async function readPem(
  name: "caFile" | "certFile" | "keyFile",
  path: string | undefined,
): Promise<Uint8Array | undefined> {
  if (path === undefined) return undefined;
  try {
    return decodePem(await readFile(path), name === "keyFile" ? "private key" : "certificate");
  } catch (cause) {
    throw new InvalidArgumentError(`failed to read tls.${name} ${path}: ${(cause as Error).message}`, { cause });
  }
}

/**
 * Rejects options that would otherwise surface as a failed handshake. File contents are validated when they are read.
 */
export function checkTls(options: TlsOptions): void {
  checkOptions(options, optionNames, "tls");
  for (const name of ["ca", "cert", "key"] as const) {
    if (options[name] !== undefined && options[`${name}File`] !== undefined) {
      throw new InvalidArgumentError(`invalid tls options: \`${name}\` and \`${name}File\` are mutually exclusive`);
    }
  }
  const hasCertificate = (options.cert ?? options.certFile) !== undefined;
  if (hasCertificate !== ((options.key ?? options.keyFile) !== undefined)) {
    const [there, missing] = hasCertificate ? ["certificate", "key"] : ["key", "certificate"];
    throw new InvalidArgumentError(`invalid tls options: got a client ${there} without its ${missing}; set both`);
  }
  const authorities = [options.ca ?? []].flat();
  if (authorities.some((pem) => !Buffer.from(pem).includes("-----BEGIN "))) {
    throw new InvalidArgumentError(
      "invalid tls.ca: expected certificates in PEM format; to pass a path, use tls.caFile",
    );
  }
  try {
    // Without `ca`, Node.js parses all its root certificates, which a client with `caFile` never needs.
    createSecureContext({ ca: [], ...secureContextOptions(options) });
    checkKeyPair(options);
  } catch (cause) {
    throw new InvalidArgumentError(`failed to load the TLS certificates: ${(cause as Error).message}`, { cause });
  }
}

/** `createSecureContext` accepts a key of another algorithm than the certificate's, and then presents no certificate. */
function checkKeyPair({ cert, key, passphrase }: TlsOptions): void {
  if (!cert || !key) return;
  const privateKey = createPrivateKey({ key: toPem(key), ...(passphrase === undefined ? {} : { passphrase }) });
  const { publicKey } = new X509Certificate(toPem(cert));
  if (publicKey.asymmetricKeyType !== privateKey.asymmetricKeyType) throw new Error("key type mismatch");
}

/** Converts the options for Node's `createSecureContext`. */
export function secureContextOptions({ ca, cert, key, passphrase }: TlsOptions): SecureContextOptions {
  return {
    // Every certificate in `ca` is a trust anchor, as in etcd's clients, even an intermediate CA.
    ...(ca === undefined ? {} : { ca: [ca].flat().map(toPem), allowPartialTrustChain: true }),
    ...(cert === undefined ? {} : { cert: toPem(cert) }),
    ...(key === undefined ? {} : { key: toPem(key) }),
    ...(passphrase === undefined ? {} : { passphrase }),
  };
}

const toPem = (text: string | Uint8Array): string | Buffer => (typeof text === "string" ? text : Buffer.from(text));

// Loads TLS options. Files and functions are evaluated for each new connection, so renewed certificates take effect
// without a restart.

import { readFile } from "node:fs/promises";
import { createSecureContext, type SecureContextOptions } from "node:tls";
import { InvalidArgumentError } from "../errors.ts";
import { checkOptions } from "../internal/options.ts";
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

/**
 * Resolves a {@link TlsSource}, reading `caFile`, `certFile` and `keyFile` into `ca`, `cert` and `key`.
 *
 * @throws {InvalidArgumentError} Naming the file or option that is invalid.
 */
export async function readTls(source: TlsSource | undefined): Promise<TlsOptions | undefined> {
  const given = typeof source === "function" ? await source() : source;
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

async function readPem(name: string, path: string | undefined): Promise<Uint8Array | undefined> {
  if (path === undefined) return undefined;
  try {
    return await readFile(path);
  } catch (cause) {
    throw new InvalidArgumentError(`tls.${name}: ${(cause as Error).message}`, { cause });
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
    createSecureContext(secureContextOptions(options));
  } catch (cause) {
    throw new InvalidArgumentError(`failed to load the TLS certificates: ${(cause as Error).message}`, { cause });
  }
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

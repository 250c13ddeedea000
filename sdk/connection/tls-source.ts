// Certificates as they are now. Those that are named by file, or given by a function, are read for each new connection,
// so a renewed one is used without a restart.

import { readFile } from "node:fs/promises";
import { createSecureContext } from "node:tls";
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

/** The options with every file read into them. Rejects with an error that names the file or option at fault. */
export async function readTls(source: TlsSource | undefined): Promise<TlsOptions | undefined> {
  const given = typeof source === "function" ? await source() : source;
  if (given === undefined) return undefined;
  const { caFile, certFile, keyFile, ...options } = given;
  const hasFiles = (caFile ?? certFile ?? keyFile) !== undefined;
  // What was given once and for all was checked then.
  if (!hasFiles && given === source) return options;
  // One after the other, so that of several that are missing the same one is always named.
  const ca = await readPem("caFile", caFile);
  const cert = await readPem("certFile", certFile);
  const key = await readPem("keyFile", keyFile);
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

/** Refuses what would only show as a handshake that fails. What is in files is looked at when they are read. */
export function checkTls(options: TlsOptions): void {
  checkOptions(options, optionNames, "tls");
  for (const name of ["ca", "cert", "key"] as const) {
    if (options[name] !== undefined && options[`${name}File`] !== undefined) {
      throw new InvalidArgumentError(`tls: \`${name}\` and \`${name}File\` exclude each other`);
    }
  }
  const hasCertificate = (options.cert ?? options.certFile) !== undefined;
  if (hasCertificate !== ((options.key ?? options.keyFile) !== undefined)) {
    const [there, missing] = hasCertificate ? ["certificate", "key"] : ["key", "certificate"];
    throw new InvalidArgumentError(`tls: there is a client ${there} without its ${missing}; give both`);
  }
  const authorities = [options.ca ?? []].flat();
  if (authorities.some((pem) => !Buffer.from(pem).includes("-----BEGIN "))) {
    throw new InvalidArgumentError(
      "tls.ca: expected certificates in PEM, found something else; give a path as tls.caFile",
    );
  }
  try {
    createSecureContext(secureContextOptions(options));
  } catch (cause) {
    throw new InvalidArgumentError(`tls: the certificates cannot be used: ${(cause as Error).message}`, { cause });
  }
}

/** The part of the options that certificates make up, as Node takes it. */
export function secureContextOptions({ ca, cert, key, passphrase }: TlsOptions) {
  return {
    // Every certificate in `ca` is a trust anchor, as in etcd's clients, even an intermediate CA.
    ...(ca === undefined ? {} : { ca: [ca].flat().map(toPem), allowPartialTrustChain: true }),
    ...(cert === undefined ? {} : { cert: toPem(cert) }),
    ...(key === undefined ? {} : { key: toPem(key) }),
    ...(passphrase === undefined ? {} : { passphrase }),
  };
}

const toPem = (text: string | Uint8Array): string | Buffer => (typeof text === "string" ? text : Buffer.from(text));

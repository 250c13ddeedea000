// Self-signed certificates for --auto-tls. They provide encryption without a CA, and are stored so that they survive restarts.

import { createPrivateKey, createPublicKey, type KeyObject, webcrypto, X509Certificate } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { readFile, writeFile } from "node:fs/promises";
import { isIP } from "node:net";
import { join } from "node:path";
import { systemDisk } from "../../../lib/files/system-disk.ts";
import { certificateNames, normalizeAddress } from "./certificate.ts";
import { algorithm, dayMs, generateKeys, keyPem, library, signingKeyOf, spkiOf } from "./x509-library.ts";

export interface SelfSignedOptions {
  /** The host names and IP addresses to include as SANs. */
  readonly hosts: readonly string[];
  /** Validity period in years (--self-signed-cert-validity). */
  readonly validYears: number;
  readonly nowMs: number;
}

export interface KeyAndCertificate {
  readonly keyPem: string;
  readonly certificatePem: string;
}

/** Generates a self-signed certificate for server and client authentication, by default with a new P-256 key. */
export async function createSelfSigned(
  { hosts, validYears, nowMs }: SelfSignedOptions,
  key: KeyObject = generateKeys().privateKey,
): Promise<KeyAndCertificate> {
  const x509 = await library();
  const keys = {
    privateKey: await signingKeyOf(key),
    publicKey: await webcrypto.subtle.importKey("spki", spkiOf(createPublicKey(key)), algorithm, true, ["verify"]),
  };
  // The library misreads IPv4-mapped addresses, so normalize them first.
  const names = hosts.map((host) =>
    isIP(host) === 0
      ? { type: "dns" as const, value: host }
      : { type: "ip" as const, value: normalizeAddress(host.replace(/%.*/, "")) },
  );
  const certificate = await x509.X509CertificateGenerator.createSelfSigned({
    name: "O=quorate",
    keys,
    signingAlgorithm: algorithm,
    // Backdated by a day to tolerate clock skew.
    notBefore: new Date(nowMs - dayMs),
    notAfter: new Date(nowMs + validYears * 365 * dayMs),
    extensions: [
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      new x509.ExtendedKeyUsageExtension([x509.ExtendedKeyUsage.serverAuth, x509.ExtendedKeyUsage.clientAuth]),
      new x509.BasicConstraintsExtension(false, undefined, true),
      ...(names.length === 0 ? [] : [new x509.SubjectAlternativeNameExtension(names)]),
    ],
  });
  return {
    keyPem: keyPem(key),
    certificatePem: `${certificate.toString("pem")}\n`,
  };
}

/**
 * Returns the paths of `key.pem` and `cert.pem` in `dir`, generating both if either is missing.
 *
 * @throws Error if the existing certificate has expired.
 */
export async function loadOrCreateSelfSigned(
  dir: string,
  options: SelfSignedOptions,
): Promise<{ keyFile: string; certFile: string }> {
  const keyFile = join(dir, "key.pem");
  const certFile = join(dir, "cert.pem");
  if (!existsSync(keyFile) || !existsSync(certFile)) {
    const { keyPem, certificatePem } = await createSelfSigned(options);
    mkdirSync(dir, { recursive: true, mode: 0o700 });
    writeFileSync(keyFile, keyPem, { mode: 0o600 });
    writeFileSync(certFile, certificatePem, { mode: 0o600 });
  } else if (Date.parse(new X509Certificate(readFileSync(certFile)).validTo) <= options.nowMs) {
    throw new Error(`self-signed certificate ${certFile} has expired; delete it and ${keyFile} to generate new ones`);
  }
  await reissueIfNotYetValid({ keyFile, certFile }, options.nowMs);
  return { keyFile, certFile };
}

/**
 * Replaces a self-signed certificate that was generated while the clock was ahead. The key and the hosts stay the same,
 * so one rename replaces it. So does the expiry: the clock may be wrong now, and an expired certificate prevents a start.
 */
export async function reissueIfNotYetValid(
  { keyFile, certFile }: { readonly keyFile: string; readonly certFile: string },
  nowMs: number,
): Promise<void> {
  const current = new X509Certificate(await readFile(certFile));
  if (Date.parse(current.validFrom) <= nowMs) return;
  const { dnsNames, ipAddresses } = certificateNames(current);
  const validYears = (Date.parse(current.validTo) - nowMs) / (365 * dayMs);
  const options = { hosts: [...dnsNames, ...ipAddresses], validYears, nowMs };
  const { certificatePem } = await createSelfSigned(options, createPrivateKey(await readFile(keyFile)));
  await writeFile(`${certFile}.tmp`, certificatePem, { mode: 0o600, flush: true });
  systemDisk.rename(`${certFile}.tmp`, certFile);
}

// Creates X.509 certificates with ECDSA P-256 keys.

import { type KeyObject, randomBytes, X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import { httpMarkUnit } from "../transport/tls/certificate.ts";
import { algorithm, dayMs, generateKeys, library, signingKeyOf, spkiOf } from "../transport/tls/x509-library.ts";

/** A CA that can sign. */
export interface Authority {
  readonly certificate: X509Certificate;
  readonly key: KeyObject;
}

export interface LeafProfile {
  /** The role of the certificate, as its organizational unit. It has no effect on verification. */
  readonly unit: string;
  /** The RBAC user. Absent in the certificates of members, so that they authenticate as no user. */
  readonly commonName?: string;
  /** Adds {@link httpMarkUnit}. It follows `unit`, which earlier releases expect directly after the organization. */
  readonly hasHttpMark?: boolean;
  /** Host names and canonical IP addresses. A certificate without any is valid only for clients. */
  readonly hosts: readonly string[];
  /** Makes a certificate with hosts valid only for clients, too. */
  readonly isClientOnly?: boolean;
  readonly ttlMs: number;
  /** See `firstIssuedMsOf`. Default: the current time. */
  readonly firstIssuedMs?: number;
}

const caTtlMs = 3650 * dayMs;

/** A positive 128-bit number without leading zeros. */
const serialNumber = (): string => `4${randomBytes(16).toString("hex").slice(1)}`;

/** Like {@link serialNumber}: the digit 5, a time in 12 digits, and 76 random bits. `firstIssuedMsOf` reads the time. */
const timedSerialNumber = (timeMs: number): string =>
  `5${Math.floor(timeMs).toString(16).padStart(12, "0")}${serialNumber().slice(13)}`;

/**
 * Validity starts when the CA's does, so that a member whose clock runs ahead cannot issue a certificate that the
 * others reject as not yet valid. A new CA is backdated by a day for the same reason.
 */
const startOf = (ca: X509Certificate | undefined, nowMs: number): Date =>
  new Date(Math.min(nowMs - dayMs, ca === undefined ? nowMs : Date.parse(ca.validFrom)));

/** Creates a CA. Its name ends in a random suffix, so that two CAs in one bundle never share a name. */
export async function createAuthority(name: string, nowMs: number): Promise<Authority> {
  const { privateKey: key, publicKey } = generateKeys();
  const subject = `O=Quorate, CN=${name} ${randomBytes(4).toString("hex")}`;
  return { key, certificate: await signAuthority(subject, key, publicKey, undefined, nowMs) };
}

/**
 * Makes a CA valid from now for at least ten years. The name and the key stay the same, so the old and the new
 * certificate verify the same leaves.
 */
export const extendAuthority = ({ certificate, key }: Authority, nowMs: number): Promise<X509Certificate> =>
  signAuthority(certificate, key, certificate.publicKey, certificate, nowMs);

/** OpenSSL rejects a chain whose key identifiers differ, and tools derive them differently, so a CA's own is kept. */
async function keyIdOf(ca: X509Certificate | undefined, publicKey: KeyObject): Promise<string> {
  const x509 = await library();
  const own = ca && new x509.X509Certificate(ca.raw).getExtension(x509.SubjectKeyIdentifierExtension);
  return (own ?? (await x509.SubjectKeyIdentifierExtension.create(new x509.PublicKey(spkiOf(publicKey))))).keyId;
}

async function signAuthority(
  name: string | X509Certificate,
  key: KeyObject,
  publicKey: KeyObject,
  previous: X509Certificate | undefined,
  nowMs: number,
): Promise<X509Certificate> {
  const x509 = await library();
  const subject = typeof name === "string" ? name : new x509.X509Certificate(name.raw).subjectName;
  const keyId = await keyIdOf(previous, publicKey);
  const spki = new x509.PublicKey(spkiOf(publicKey));
  const certificate = await x509.X509CertificateGenerator.create({
    serialNumber: serialNumber(),
    subject,
    issuer: subject,
    notBefore: startOf(previous, nowMs),
    // Never set an earlier expiry than the CA already has, even if this clock is behind.
    notAfter: new Date(Math.max(nowMs + caTtlMs, previous === undefined ? 0 : Date.parse(previous.validTo))),
    publicKey: spki,
    signingKey: await signingKeyOf(key),
    signingAlgorithm: algorithm,
    extensions: [
      new x509.BasicConstraintsExtension(true, 0, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.keyCertSign | x509.KeyUsageFlags.cRLSign, true),
      new x509.SubjectKeyIdentifierExtension(keyId),
    ],
  });
  return new X509Certificate(Buffer.from(certificate.rawData));
}

/** Returns a certificate for `publicKey` in PEM. */
export async function signLeaf(
  authority: Authority,
  publicKey: KeyObject,
  { unit, commonName, hasHttpMark, hosts, isClientOnly = hosts.length === 0, ttlMs, firstIssuedMs }: LeafProfile,
  nowMs: number,
): Promise<string> {
  const x509 = await library();
  const issuer = new x509.X509Certificate(authority.certificate.raw);
  const names = hosts.map((value) => ({ type: isIP(value) === 0 ? ("dns" as const) : ("ip" as const), value }));
  const { clientAuth, serverAuth } = x509.ExtendedKeyUsage;
  // The object form takes the name literally, whereas a string would be parsed for escapes and hexadecimal values.
  const user = commonName === undefined ? [] : [{ CN: [{ utf8String: commonName }] }];
  const mark = hasHttpMark === true ? [{ OU: [httpMarkUnit] }] : [];
  const certificate = await x509.X509CertificateGenerator.create({
    serialNumber: timedSerialNumber(firstIssuedMs ?? nowMs),
    subject: new x509.Name([{ O: ["Quorate"] }, { OU: [unit] }, ...mark, ...user]),
    issuer: issuer.subjectName,
    notBefore: startOf(authority.certificate, nowMs),
    notAfter: new Date(nowMs + ttlMs),
    publicKey: new x509.PublicKey(spkiOf(publicKey)),
    signingKey: await signingKeyOf(authority.key),
    signingAlgorithm: algorithm,
    extensions: [
      new x509.BasicConstraintsExtension(false, undefined, true),
      new x509.KeyUsagesExtension(x509.KeyUsageFlags.digitalSignature, true),
      new x509.ExtendedKeyUsageExtension(isClientOnly ? [clientAuth] : [serverAuth, clientAuth]),
      new x509.AuthorityKeyIdentifierExtension(await keyIdOf(authority.certificate, authority.certificate.publicKey)),
      ...(names.length === 0 ? [] : [new x509.SubjectAlternativeNameExtension(names)]),
    ],
  });
  return `${certificate.toString("pem")}\n`;
}

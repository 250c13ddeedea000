// Extracts the names and serial number of an X.509 certificate, in the forms used for authentication and CRL lookups.

import { X509Certificate } from "node:crypto";
import ipaddr from "ipaddr.js";
import { decodeLossily } from "../../../lib/text/decode.ts";
import type { ClientCertificate } from "../call-context.ts";

/** The organizational unit that makes a certificate identify its user on the HTTP APIs. */
export const httpMarkUnit = "Quorate HTTP identity";

/** Returns the names in a certificate. As in etcd, the common name is the subject's last one, or the empty string. */
export function certificateNames(certificate: X509Certificate): ClientCertificate {
  // Node.js JSON-quotes unusual values and escapes their commas, so a value cannot forge another entry.
  const entries = certificate.subjectAltName?.split(", ") ?? [];
  const valuesOf = (prefix: string): string[] =>
    entries
      .filter((entry) => entry.startsWith(prefix))
      .map((entry) => entry.slice(prefix.length))
      .map((value) => (value.startsWith('"') ? (JSON.parse(value) as string) : value));
  // A repeated attribute is an array.
  const { subject } = certificate.toLegacyObject();
  return {
    commonName: [subject?.CN ?? []].flat().at(-1) ?? "",
    dnsNames: valuesOf("DNS:"),
    ipAddresses: valuesOf("IP Address:").map(normalizeAddress),
    ...([subject?.OU ?? []].flat().includes(httpMarkUnit) && { hasHttpMark: true }),
  };
}

export const isIssuedBy = (certificate: X509Certificate, authority: X509Certificate): boolean =>
  certificate.checkIssued(authority) && certificate.verify(authority.publicKey);

/** Returns the certificates of a CA file. */
export const authoritiesOf = (ca: Buffer | undefined): X509Certificate[] =>
  ca === undefined ? [] : pemBlocks(ca, "(?:TRUSTED )?CERTIFICATE").map((der) => new X509Certificate(der));

/** Returns the canonical form of an IP address, with IPv4-mapped addresses as IPv4. Returns other strings unchanged. */
export const normalizeAddress = (address: string): string =>
  ipaddr.isValid(address) ? ipaddr.process(address).toString() : address;

/** Normalizes a hexadecimal serial number. A negative one becomes its two's complement, as encoded in a CRL. */
export function normalizeSerial(hex: string): string {
  const magnitude = BigInt(`0x${hex.replace("-", "")}`);
  if (!hex.startsWith("-")) return magnitude.toString(16);
  let bits = 8;
  while (BigInt.asIntN(bits, -magnitude) !== -magnitude) bits += 8;
  return BigInt.asUintN(bits, -magnitude).toString(16);
}

/**
 * Returns a key for comparing issuers, given the attribute values of a name. It ignores string types, case and extra spaces
 * (RFC 5280 section 7.1). It also ignores attribute types, which Node.js and the CRL parser name differently. That can only
 * make more certificates match a CRL entry, never fewer.
 */
export const issuerKey = (values: readonly string[]): string =>
  JSON.stringify(values.map((value) => value.trim().replace(/\s+/g, " ").toLowerCase()).sort());

/** Returns the PEM blocks whose label matches the pattern `label`, or the whole file if it is DER. */
export function pemBlocks(file: Buffer, label: string): Buffer[] {
  const text = decodeLossily(file);
  if (!text.includes("-----BEGIN ")) return file.length === 0 ? [] : [file];
  const pattern = new RegExp(`-----BEGIN ${label}-----([^-]+)-----END ${label}-----`, "g");
  return [...text.matchAll(pattern)].map((match) => Buffer.from(match[1]!, "base64"));
}

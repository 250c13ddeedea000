// The lifetime of a certificate, and the mark of one that its cluster renews. The issuer and the SDK share them.
import type { X509Certificate } from "node:crypto";

export const expiryMsOf = (certificate: X509Certificate): number => Date.parse(certificate.validTo);

/** The organizational unit of a renewable certificate. It states the lifetime, because validity starts with the CA's. */
export const renewableUnit = (ttlMs: number): string => `renewable for ${Math.ceil(ttlMs / 1000)} s`;

/** Returns the lifetime of each renewal; `undefined` if the certificate is not renewable. */
export function renewalTtlMsOf({ subject }: X509Certificate): number | undefined {
  const seconds = /^O=Quorate\nOU=renewable for ([1-9]\d{0,9}) s\n/.exec(subject)?.[1];
  return seconds === undefined ? undefined : Number(seconds) * 1000;
}

/**
 * Returns the time at which a certificate's key was first certified. Renewals keep it. It is 0 for a serial number
 * without a time, so every revocation of the user covers such a certificate.
 */
export function firstIssuedMsOf(serial: string): number {
  const digits = /^5([0-9A-F]{12})[0-9A-F]{19}$/.exec(serial)?.[1];
  return digits === undefined ? 0 : Number.parseInt(digits, 16);
}

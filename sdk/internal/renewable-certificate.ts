// The mark of a client certificate that its cluster renews. The issuer and the SDK share it.
import type { X509Certificate } from "node:crypto";

/** The organizational unit of a renewable certificate. It states the lifetime, because validity starts with the CA's. */
export const renewableUnit = (ttlMs: number): string => `renewable for ${Math.ceil(ttlMs / 1000)} s`;

/** Returns the lifetime of each renewal; `undefined` if the certificate is not renewable. */
export function renewalTtlMsOf({ subject }: X509Certificate): number | undefined {
  const seconds = /^O=Quorate\nOU=renewable for ([1-9]\d{0,9}) s\n/.exec(subject)?.[1];
  return seconds === undefined ? undefined : Number(seconds) * 1000;
}

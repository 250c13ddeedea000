// Decides whether a TLS client is let in, after the handshake and for every connection alike, resumed or not: trusted
// certificate, not revoked, of an allowed name. One object serves all listeners, so that none of them forgets a rule.
import type { X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import type { TLSSocket } from "node:tls";
import type { ClientCertificate } from "../call-context.ts";
import { certificateNames } from "./certificate.ts";
import { type CertificateProblem, certificateRejection, type Rejection } from "./rejection.ts";
import type { Revocations } from "./revocations.ts";

export interface ClientRules {
  /** A certificate signed by a trusted authority must be shown. */
  readonly isCertificateRequired: boolean;
  /** The subject's common name must be one of these. Empty: any. */
  readonly allowedCommonNames: readonly string[];
  /** The certificate must be for one of these host names or addresses. Empty: any. */
  readonly allowedHostnames: readonly string[];
  /** Undefined without a CRL file. */
  readonly revocations: Revocations | undefined;
}

export type ClientVerification =
  | {
      readonly kind: "accepted";
      readonly certificate: ClientCertificate | undefined;
      /** Every certificate that the client sent, its own first. */
      readonly chain: readonly X509Certificate[];
    }
  | { readonly kind: "rejected"; readonly rejection: Rejection };

/** Call it once per connection: on Node.js 20 and 22, reading the client's chain removes it from the socket. */
export function verifyClient(socket: TLSSocket, rules: ClientRules): ClientVerification {
  if (!rules.isCertificateRequired) return { kind: "accepted", certificate: undefined, chain: [] };
  const chain = presentedCertificates(socket);
  const [leaf] = chain;
  if (leaf === undefined) return rejected({ kind: "missing" });
  if (!socket.authorized) return rejected({ kind: "untrusted", code: String(socket.authorizationError) });
  try {
    const { commonName, dnsNames, ipAddresses } = certificateNames(leaf.raw);
    const fault = rules.revocations?.check(chain) ?? checkAllowedNames(leaf, commonName, rules);
    if (fault !== undefined) return rejected(fault);
    return { kind: "accepted", certificate: { commonName, dnsNames, ipAddresses }, chain };
  } catch (error) {
    return rejected({ kind: "unreadable", message: error instanceof Error ? error.message : String(error) });
  }
}

/** Whether a trusted certificate is of a name that is not allowed. */
export function checkAllowedNames(
  leaf: X509Certificate,
  commonName: string,
  { allowedCommonNames, allowedHostnames }: Pick<ClientRules, "allowedCommonNames" | "allowedHostnames">,
): CertificateProblem | undefined {
  if (allowedCommonNames.length > 0 && !allowedCommonNames.includes(commonName)) {
    return { kind: "common-name", name: commonName };
  }
  const isHostRejected = allowedHostnames.length > 0 && !allowedHostnames.some((host) => matchesHost(leaf, host));
  return isHostRejected ? { kind: "hostname" } : undefined;
}

const rejected = (fault: CertificateProblem): ClientVerification => ({
  kind: "rejected",
  rejection: certificateRejection(fault),
});

/** By its alternative names only: a common name is no host name (RFC 9110 section 4.3.4). */
function matchesHost(certificate: X509Certificate, host: string): boolean {
  const options = { subject: "never", partialWildcards: false } as const;
  const found = isIP(host) === 0 ? certificate.checkHost(host, options) : certificate.checkIP(host);
  return found !== undefined;
}

/**
 * Every certificate that the other side sent, in its order. `getPeerCertificate(true)` would not do: it links certificates by
 * name, so an unrelated certificate of the same name hides the CA that the handshake was verified with.
 */
export function presentedCertificates(socket: TLSSocket): X509Certificate[] {
  const chain: X509Certificate[] = [];
  for (let next = socket.getPeerX509Certificate(); next !== undefined; next = next.issuerCertificate) chain.push(next);
  return chain;
}

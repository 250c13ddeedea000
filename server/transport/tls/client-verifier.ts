// Verifies a TLS client certificate after the handshake: it must be trusted, not revoked, and have an allowed name.
// Client and peer listeners share this code.
import type { X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import type { TLSSocket } from "node:tls";
import type { ClientCertificate } from "../call-context.ts";
import { certificateNames, isIssuedBy } from "./certificate.ts";
import { type CertificateProblem, certificateRejection, type Rejection } from "./rejection.ts";
import type { Revocations } from "./revocations.ts";

export interface ClientRules {
  /** Whether the client must present a certificate signed by a trusted CA. */
  readonly isCertificateRequired: boolean;
  /** Allowed subject common names. An empty list allows any. */
  readonly allowedCommonNames: readonly string[];
  /** The certificate's SANs must match one of these host names or IP addresses. An empty list allows any. */
  readonly allowedHostnames: readonly string[];
  /** Undefined if no CRL file is configured. */
  readonly revocations: Revocations | undefined;
  /** Returns the certificates of the CA file. @throws Error if one is malformed. */
  readonly authorities: () => readonly X509Certificate[];
}

export type ClientVerification =
  | {
      readonly kind: "accepted";
      readonly certificate: ClientCertificate | undefined;
      /** The certificates that the client sent, leaf first. */
      readonly chain: readonly X509Certificate[];
    }
  | {
      readonly kind: "rejected";
      readonly rejection: Rejection;
      /** Set if a trusted CA has signed the certificate, but it has expired. */
      readonly expired?: X509Certificate | undefined;
    };

const maxLoggedNameLength = 128;
/** Limits the signatures that a rejected client can make a member verify. */
const maxChainLength = 4;

/** Call this only once per connection: on Node.js 20 and 22, reading the client's chain removes it from the socket. */
export function verifyClient(socket: TLSSocket, rules: ClientRules): ClientVerification {
  if (!rules.isCertificateRequired) return { kind: "accepted", certificate: undefined, chain: [] };
  const chain = presentedCertificates(socket);
  const [leaf] = chain;
  if (leaf === undefined) return rejected({ kind: "missing" });
  try {
    const certificate = certificateNames(leaf);
    const fault: CertificateProblem | undefined = socket.authorized
      ? (rules.revocations?.check(chain) ?? checkAllowedNames(leaf, certificate.commonName, rules))
      : { kind: "untrusted", code: String(socket.authorizationError) };
    if (fault === undefined) return { kind: "accepted", certificate, chain };
    const rejection = { ...certificateRejection(fault), user: certificate.commonName.slice(0, maxLoggedNameLength) };
    // Node.js reports only the last error, so a forged certificate can have this code too.
    const isExpired = fault.kind === "untrusted" && fault.code === "CERT_HAS_EXPIRED" && isSigned(chain, rules);
    return { kind: "rejected", rejection, expired: isExpired ? leaf : undefined };
  } catch (error) {
    return rejected({ kind: "unreadable", message: error instanceof Error ? error.message : String(error) });
  }
}

/** Whether the signatures of `chain` lead to a trusted CA, whatever the validity periods. */
function isSigned(chain: readonly X509Certificate[], { authorities }: ClientRules): boolean {
  for (const [index, certificate] of chain.slice(0, maxChainLength).entries()) {
    if (authorities().some((authority) => isIssuedBy(certificate, authority))) return true;
    const issuer = chain[index + 1];
    if (!issuer?.ca || !isIssuedBy(certificate, issuer)) break;
  }
  return false;
}

/** Returns a problem if the certificate's common name or SANs are not in the allow lists. */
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

/** Matches SANs only. The common name must not be used as a host name (RFC 9110 section 4.3.4). */
function matchesHost(certificate: X509Certificate, host: string): boolean {
  const options = { subject: "never", partialWildcards: false } as const;
  const found = isIP(host) === 0 ? certificate.checkHost(host, options) : certificate.checkIP(host);
  return found !== undefined;
}

/**
 * Returns the certificates that the peer sent, in order. `getPeerCertificate(true)` is not safe here: it links
 * certificates by name, so an unrelated certificate with the same name can hide the CA that verified the handshake.
 */
export function presentedCertificates(socket: TLSSocket): X509Certificate[] {
  const chain: X509Certificate[] = [];
  for (let next = socket.getPeerX509Certificate(); next !== undefined; next = next.issuerCertificate) chain.push(next);
  return chain;
}

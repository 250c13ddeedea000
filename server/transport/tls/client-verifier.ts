// Verifies a TLS client certificate after the handshake: it must be trusted, not revoked, and have an allowed name.
// Client and peer listeners share this code.
import { X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import type { TLSSocket } from "node:tls";
import type { ClientCertificate } from "../call-context.ts";
import { certificateNames, isIssuedBy } from "./certificate.ts";
import { type CertificateProblem, certificateRejection, type Rejection } from "./rejection.ts";
import { presentedCertificates, type Revocations } from "./revocations.ts";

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
      /** The client's certificate, followed by the others that it sent if there is a CRL. */
      readonly chain: readonly X509Certificate[];
    }
  | {
      readonly kind: "rejected";
      readonly rejection: Rejection;
      /** Set if a CA of the CA file has signed the certificate, but it has expired. */
      readonly expired?: X509Certificate | undefined;
    };

const maxLoggedNameLength = 128;

export function verifyClient(socket: TLSSocket, rules: ClientRules): ClientVerification {
  if (!rules.isCertificateRequired) return { kind: "accepted", certificate: undefined, chain: [] };
  const { raw } = socket.getPeerCertificate();
  if (raw === undefined) return rejected({ kind: "missing" });
  try {
    const leaf = new X509Certificate(raw);
    // The other certificates of an untrusted client are never read.
    const chain = socket.authorized && rules.revocations !== undefined ? presentedCertificates(socket) : [leaf];
    const certificate = certificateNames(leaf);
    const fault: CertificateProblem | undefined = socket.authorized
      ? (rules.revocations?.check(chain) ?? checkAllowedNames(leaf, certificate.commonName, rules))
      : { kind: "untrusted", code: String(socket.authorizationError) };
    if (fault === undefined) return { kind: "accepted", certificate, chain };
    const rejection = { ...certificateRejection(fault), user: certificate.commonName.slice(0, maxLoggedNameLength) };
    // Node.js reports only the last error, so a forged certificate can have this code too.
    const isExpired =
      fault.kind === "untrusted" &&
      fault.code === "CERT_HAS_EXPIRED" &&
      rules.authorities().some((authority) => isIssuedBy(leaf, authority));
    return { kind: "rejected", rejection, expired: isExpired ? leaf : undefined };
  } catch (error) {
    return rejected({ kind: "unreadable", message: error instanceof Error ? error.message : String(error) });
  }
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

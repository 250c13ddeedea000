// Describes why a TLS connection was rejected. `reason` is a detailed message, and `error` is the message that etcd
// would log, which log-parsing tools match.

export interface Rejection {
  readonly reason: string;
  /** The equivalent error message of etcd or Go's crypto/tls. */
  readonly error: string;
  /** The common name of the rejected certificate. It is only a claim unless a trusted CA has signed that. */
  readonly user?: string;
}

export type CertificateProblem =
  | { readonly kind: "missing" }
  /** `code` is OpenSSL's verification error code. */
  | { readonly kind: "untrusted"; readonly code: string }
  | { readonly kind: "revoked"; readonly serial: string }
  | { readonly kind: "common-name"; readonly name: string }
  | { readonly kind: "hostname" }
  | { readonly kind: "address"; readonly address: string; readonly names: readonly string[] }
  | { readonly kind: "unreadable"; readonly message: string };

const notAllowed = "client certificate authentication failed";

export function certificateRejection(fault: CertificateProblem): Rejection {
  switch (fault.kind) {
    case "missing":
      return { reason: "client certificate is missing", error: "tls: client didn't provide a certificate" };
    case "untrusted": {
      const isLate = fault.code === "CERT_HAS_EXPIRED" || fault.code === "CERT_NOT_YET_VALID";
      const why = isLate ? "certificate has expired or is not yet valid" : "certificate signed by unknown authority";
      const error = `tls: failed to verify certificate: x509: ${why}`;
      return { reason: `client certificate not trusted: ${fault.code}`, error };
    }
    case "revoked":
      return {
        reason: `client certificate ${fault.serial} is revoked`,
        error: `transport: certificate serial ${fault.serial} revoked`,
      };
    case "common-name":
      return {
        reason: `client certificate common name ${JSON.stringify(fault.name)} is not allowed`,
        error: notAllowed,
      };
    case "hostname":
      return { reason: "client certificate matches none of the allowed host names", error: notAllowed };
    case "address": {
      const names = fault.names.map((name) => JSON.stringify(name)).join(" ");
      return {
        reason: `client certificate is valid for ${fault.names.join(", ")}, not for the remote address ${fault.address}`,
        error: `tls: "${fault.address}" does not match any of DNSNames [${names}]`,
      };
    }
    case "unreadable":
      return {
        reason: `failed to parse client certificate: ${fault.message}`,
        error: "tls: failed to parse certificate",
      };
  }
}

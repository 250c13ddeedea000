// The enrollment protocol, with which a new member obtains its first certificate and then the CA keys. It runs on the peer
// port, selected by ALPN. A connection carries one request and one response, each a line of JSON.
import type { CaFiles } from "./pki-dir.ts";

export const enrollmentProtocol = "quorate-enroll/1";
export const maxRequestBytes = 8 * 1024;
export const maxResponseBytes = 64 * 1024;

export type EnrollmentRequest =
  /** Requires nothing. The caller cannot verify the listener yet, so it sends no secret. */
  | { readonly kind: "ca" }
  /** Requires a token. `publicKey` is a P-256 key as SPKI in base64. */
  | { readonly kind: "certificate"; readonly token: string; readonly publicKey: string; readonly hosts: string[] }
  /** Requires a peer certificate whose hosts are those of a member. If it was enrolled, its token must not be revoked. */
  | { readonly kind: "ca-keys" };

export interface EnrollmentResponse {
  /** The reason for a rejection. No other field but `isRetryable` is then present. */
  readonly error?: string;
  readonly isRetryable?: boolean;
  /** The trusted peer CAs, in PEM. */
  readonly ca?: string;
  /** In the response to `ca`, if the member cannot read its CA keys. */
  readonly lacksCaKeys?: boolean;
  /** A peer certificate, in PEM. */
  readonly certificate?: string;
  readonly caFiles?: CaFiles;
}

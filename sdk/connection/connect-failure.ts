// Turns socket, TLS and HTTP/2 errors into messages that state the cause and the remedy.
import { X509Certificate } from "node:crypto";
import type { TlsOptions } from "../options.ts";

const socketErrors: { readonly [code: string]: string } = {
  ECONNREFUSED: "connection refused",
  ENOTFOUND: "failed to resolve the host name",
  EAI_AGAIN: "failed to resolve the host name: temporary DNS failure",
  EHOSTUNREACH: "no route to host",
  ENETUNREACH: "network is unreachable",
  ETIMEDOUT: "connection timed out",
  ENOENT: "socket file not found",
  EACCES: "permission denied",
  EINVAL: "invalid address; check that its IPv6 zone names a local interface",
};

/** OpenSSL codes for a certificate whose issuer is not trusted. */
const untrusted = /SELF_SIGNED|UNABLE_TO_(VERIFY|GET)|CERT_UNTRUSTED|INVALID_CA/;
/** TLS alerts for a missing or rejected client certificate. */
const clientCertificateRejected =
  /ALERT_(CERTIFICATE_REQUIRED|BAD_CERTIFICATE|UNKNOWN_CA|HANDSHAKE_FAILURE|ACCESS_DENIED|CERTIFICATE_\w+)/;
const notTls = /WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG|ECONNRESET|UNEXPECTED_MESSAGE|UNKNOWN_PROTOCOL/;
const closedEarly = "CLOSED_EARLY";
const notServing = "the member may be down, or starting and waiting for a quorum or for the end of a restore";
/** The HTTP/2 error code INADEQUATE_SECURITY (RFC 9113, section 7). */
const inadequateSecurity = 0xc;

/** Reconstructs the error from the status text of a grpc-js channel that failed to connect. */
export function parseConnectError(details: string): NodeJS.ErrnoException {
  const text = /Last error: (?:Error: )?(.*?)(?: \(\d{4}-[^)]*\))?\.? Resolution note/s.exec(details)?.[1] ?? details;
  // Node tried several addresses of the host, and grpc-js dropped the individual errors.
  if (text.startsWith("AggregateError")) return new Error("connection refused or host unreachable on all addresses");
  if (/^(Failed to connect|Connection closed|Socket closed)/.test(text)) {
    return Object.assign(new Error("connection closed by the server"), { code: closedEarly });
  }
  const code = /\bE[A-Z_]{3,}\b/.exec(text)?.[0] ?? (/protocol error/i.test(text) ? "ERR_HTTP2_ERROR" : "");
  return Object.assign(new Error(text), { code });
}

/** Returns one line with the cause, the error code and, where known, the remedy. */
export function explainConnectFailure(
  error: Error,
  isTls: boolean,
  tls: TlsOptions | undefined,
  wallMs: number,
): string {
  const code = (error as NodeJS.ErrnoException).code ?? "";
  const known = socketErrors[code];
  if (known !== undefined) return `${known} (${code})`;
  return (isTls ? explainTls(error, code, tls, wallMs) : explainPlain(code)) ?? error.message;
}

function explainTls(error: Error, code: string, tls: TlsOptions | undefined, wallMs: number): string | undefined {
  if (untrusted.test(code)) {
    const advice = tls?.ca === undefined ? "set tls.ca to the CA certificate" : "tls.ca does not contain its CA";
    return `server certificate is signed by an unknown authority (${code}); ${advice}`;
  }
  if (code === "ERR_TLS_CERT_ALTNAME_INVALID") {
    const { reason = error.message } = error as { readonly reason?: string };
    return `server certificate does not match the host name (${reason}); if this is the right server, set tls.serverName`;
  }
  if (code === "CERT_NOT_YET_VALID")
    return `server certificate is not yet valid (${code}); ${clockReads(wallMs)}, which is probably behind`;
  if (code === "CERT_HAS_EXPIRED")
    return `server certificate has expired (${code}); ${clockReads(wallMs)}; if that is right, renew the certificate`;
  if (clientCertificateRejected.test(code)) {
    return tls?.cert === undefined
      ? `server requires a client certificate (${code}); set tls.cert and tls.key`
      : `server rejected the client certificate in tls.cert (${code})${explainValidity(code, tls, wallMs) ?? ""}`;
  }
  if (code === closedEarly) return `${error.message}; ${notServing}`;
  // A member that is starting, and a proxy without a backend, also reset connections.
  const other = code === "ECONNRESET" ? "the server may not be ready; " : "";
  if (notTls.test(code)) return `TLS handshake failed (${code}); ${other}if the server does not use TLS, use http://`;
  return undefined;
}

const clockReads = (wallMs: number): string => `this host's clock reads ${new Date(wallMs).toISOString()}`;

/** If a server found the client certificate expired or not yet valid, and this host does not, their clocks differ. */
function explainValidity(reason: string, tls: TlsOptions | undefined, wallMs: number): string | undefined {
  if (tls?.cert === undefined || !/CERT_HAS_EXPIRED|CERT_NOT_YET_VALID|CERTIFICATE_EXPIRED/.test(reason))
    return undefined;
  const { validFrom, validTo } = new X509Certificate(Buffer.from(tls.cert));
  if (wallMs < Date.parse(validFrom) || wallMs > Date.parse(validTo)) return undefined;
  return `; ${clockReads(wallMs)}, at which the certificate is valid, so check the server's clock`;
}

function explainPlain(code: string): string | undefined {
  const advice = "if the server uses TLS, use https://";
  if (code.startsWith("ERR_HTTP2")) return `server did not respond with HTTP/2; ${advice}`;
  // Typical of a member that is shutting down, or of a load balancer whose backend is down.
  const isClosed = code === closedEarly || code === "ECONNRESET" || code === "EPIPE";
  return isClosed ? `connection closed without a response; ${notServing}; ${advice}` : undefined;
}

/** Explains a GOAWAY frame. Quorate completes the TLS handshake and uses GOAWAY to say why it rejects a certificate. */
export function explainGoaway(
  code: number,
  debugData: Uint8Array | undefined,
  tls: TlsOptions | undefined,
  wallMs: number,
): string {
  const text = Buffer.from(debugData ?? "").toString();
  const reason = text === "" ? "" : `: ${text}`;
  return code === inadequateSecurity
    ? `server rejected the client${reason}${explainValidity(text, tls, wallMs) ?? "; check tls.cert and tls.key"}`
    : `server sent GOAWAY${reason}`;
}

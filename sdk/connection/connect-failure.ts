// Why a connection could not be made, in words that say what to do: sockets and TLS libraries speak in codes.
import { constants } from "node:http2";
import type { TlsOptions } from "../options.ts";
import type { Address } from "./address.ts";

/** What the codes of sockets mean here. */
const socketErrors: { readonly [code: string]: string } = {
  ECONNREFUSED: "connection refused, so no member listens there",
  ENOTFOUND: "the name cannot be resolved",
  EAI_AGAIN: "the name cannot be resolved now, the name server did not answer",
  EHOSTUNREACH: "there is no way to that host from here",
  ENETUNREACH: "there is no way to that network from here",
  ETIMEDOUT: "the host does not answer",
  ENOENT: "there is no such socket",
  EACCES: "this process may not use it",
  EINVAL: "the address cannot be used from here; does its zone name an interface of this machine?",
};

/** Codes for a certificate whose issuer is not known; OpenSSL has one for each way to notice. */
const untrusted = /SELF_SIGNED|UNABLE_TO_(VERIFY|GET)|CERT_UNTRUSTED|INVALID_CA/;
/** What servers answer that miss a client certificate, or do not like the one they got. */
const clientCertificateRefused =
  /ALERT_(CERTIFICATE_REQUIRED|BAD_CERTIFICATE|UNKNOWN_CA|HANDSHAKE_FAILURE|ACCESS_DENIED|CERTIFICATE_\w+)/;
const notTls = /WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG|ECONNRESET|UNEXPECTED_MESSAGE|UNKNOWN_PROTOCOL/;

/** One line without an end mark: what went wrong, the code to search for, and what to change where that is known. */
export function explainConnectFailure(error: Error, address: Address, tls: TlsOptions | undefined): string {
  const code = (error as NodeJS.ErrnoException).code ?? "";
  const known = socketErrors[code];
  if (known !== undefined) return `${known} (${code})`;
  return (address.isTls ? explainTls(error, code, tls) : explainPlain(code)) ?? error.message;
}

function explainTls(error: Error, code: string, tls: TlsOptions | undefined): string | undefined {
  if (untrusted.test(code)) {
    const advice = tls?.ca === undefined ? "give that authority as tls.ca" : "it is not the one in tls.ca";
    return `its certificate is signed by an authority that is not trusted here (${code}): ${advice}`;
  }
  if (code === "ERR_TLS_CERT_ALTNAME_INVALID") {
    const { reason = error.message } = error as { readonly reason?: string };
    return `its certificate is for other names (${reason}): if it is the right member, set tls.serverName to one of them`;
  }
  if (code === "CERT_HAS_EXPIRED" || code === "CERT_NOT_YET_VALID") {
    return `its certificate is not valid now (${code}): renew it, or set this machine's clock`;
  }
  if (clientCertificateRefused.test(code)) {
    return tls?.cert === undefined
      ? `it asks for a client certificate (${code}): give tls.cert and tls.key`
      : `it does not accept the client certificate in tls.cert (${code})`;
  }
  if (notTls.test(code)) return `it does not answer in TLS (${code}): if it serves without TLS, write http:// instead`;
  return undefined;
}

function explainPlain(code: string): string | undefined {
  const advice = "if it serves TLS, write https:// instead";
  if (code.startsWith("ERR_HTTP2")) return `it does not answer in HTTP/2: ${advice}`;
  // A proxy does that whose member is away, and a member that ends.
  const isClosed = code === closedEarly || code === "ECONNRESET" || code === "EPIPE";
  return isClosed
    ? `it closed the connection without an answer, so the member may be down, or starting and waiting for a quorum; ${advice}`
    : undefined;
}

const closedEarly = "CLOSED_EARLY";

/** For a connection that the other side ended without an error. */
export const closedEarlyError = (): Error =>
  Object.assign(new Error("closed by the other side"), { code: closedEarly });

/** What a member says that closes the connection. Ours lets a client through TLS to tell it what is wrong with its certificate. */
export function explainGoaway(code: number, reason: Uint8Array | undefined): string {
  const text = Buffer.from(reason ?? "").toString();
  if (code !== constants.NGHTTP2_INADEQUATE_SECURITY) {
    return `the member is closing the connection${text === "" ? "" : `: ${text}`}`;
  }
  return `the member does not let this client in${text === "" ? "" : `, ${text}`}: see tls.cert and tls.key`;
}

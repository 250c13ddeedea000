// Why a TLS handshake failed, in words for the log: OpenSSL's own text holds memory addresses and file names.
import type { Socket } from "node:net";
import type { Rejection } from "./rejection.ts";

const noTls = "tls: first record does not look like a TLS handshake";

/** What OpenSSL names otherwise than Go does. */
const alertsOfGo: { readonly [alert: string]: string } = { "unknown ca": "unknown certificate authority" };

/** `error` is what `tlsClientError` comes with. */
export function handshakeRejection(error: Error): Rejection {
  const { code = "", reason } = error as NodeJS.ErrnoException & { readonly reason?: string };
  switch (code) {
    case "ERR_SSL_HTTP_REQUEST":
      return { reason: "plain HTTP on a TLS port", error: noTls };
    case "ERR_SSL_WRONG_VERSION_NUMBER":
      return { reason: "no TLS on a TLS port, or a version that is not served", error: noTls };
    case "ERR_TLS_HANDSHAKE_TIMEOUT":
      return { reason: "the TLS handshake was not finished in time", error: "i/o timeout" };
    case "ECONNRESET":
      return { reason: "the other side hung up during the TLS handshake", error: "EOF" };
    case "ERR_SSL_NO_SHARED_CIPHER":
      return {
        reason: "the TLS handshake failed: no shared cipher",
        error: "tls: no cipher suite supported by both client and server",
      };
    case "ERR_SSL_UNSUPPORTED_PROTOCOL":
      return {
        reason: "the TLS handshake failed: unsupported protocol",
        error: "tls: client offered only unsupported versions",
      };
  }
  // RFC 8446 section 6.2: the other side says why it breaks off, which mostly means that it does not trust us.
  const alert = /_ALERT_(\w+)$/.exec(code)?.[1]?.toLowerCase().replaceAll("_", " ");
  if (alert !== undefined) {
    return {
      reason: `the other side broke off the TLS handshake: ${alert}`,
      error: `remote error: tls: ${alertsOfGo[alert] ?? alert}`,
    };
  }
  const text = reason ?? error.message;
  return { reason: `the TLS handshake failed: ${text}`, error: `tls: ${text}` };
}

/** The other side said nothing and went: it only looked whether the port answers, as load balancers do every second. */
export function isProbe(socket: Socket): boolean {
  // A TLS socket counts what was said after the handshake; what came before went through the socket inside it.
  const inner = (socket as Socket & { readonly _parent?: Socket | null })._parent ?? socket;
  return inner.bytesRead === 0 && !socket.readable;
}

/** The host that the client asked for; empty where it named none, or speaks no TLS. */
export function serverNameOf(socket: Socket): string {
  const { servername } = socket as Socket & { readonly servername?: string | false | null };
  return typeof servername === "string" ? servername : "";
}

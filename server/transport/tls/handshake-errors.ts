// Converts TLS handshake errors into log messages. OpenSSL's own messages contain memory addresses and file names.

import type { Socket } from "node:net";
import { TLSSocket } from "node:tls";
import type { LogLevel, StructuredLogger } from "../../../lib/log/logger.ts";
import { peerOf } from "../listen-url.ts";
import type { Rejection } from "./rejection.ts";

const noTls = "tls: first record does not look like a TLS handshake";

export const handshakeTimedOut: Rejection = { reason: "TLS handshake timed out", error: "i/o timeout" };
export const closedInHandshake: Rejection = { reason: "connection closed during the TLS handshake", error: "EOF" };

/** TLS alerts that Go names differently from OpenSSL. */
const alertsOfGo: { readonly [alert: string]: string } = { "unknown ca": "unknown certificate authority" };

/** Describes the error of a `tlsClientError` event. */
export function handshakeRejection(error: Error): Rejection {
  const { code = "", reason } = error as NodeJS.ErrnoException & { readonly reason?: string };
  switch (code) {
    case "ERR_SSL_HTTP_REQUEST":
      return { reason: "received plain HTTP on a TLS port", error: noTls };
    case "ERR_SSL_WRONG_VERSION_NUMBER":
      return { reason: "received plaintext or an unsupported TLS version", error: noTls };
    case "ERR_TLS_HANDSHAKE_TIMEOUT":
      return handshakeTimedOut;
    case "ECONNRESET":
      return closedInHandshake;
    case "ERR_SSL_NO_SHARED_CIPHER":
      return {
        reason: "TLS handshake failed: no shared cipher",
        error: "tls: no cipher suite supported by both client and server",
      };
    case "ERR_SSL_UNSUPPORTED_PROTOCOL":
      return {
        reason: "TLS handshake failed: unsupported protocol",
        error: "tls: client offered only unsupported versions",
      };
  }
  // The peer sent a fatal alert (RFC 8446 section 6.2), usually because it does not trust our certificate.
  const alert = /_ALERT_(\w+)$/.exec(code)?.[1]?.toLowerCase().replaceAll("_", " ");
  if (alert !== undefined) {
    return {
      reason: `TLS handshake aborted by the peer: ${alert}`,
      error: `remote error: tls: ${alertsOfGo[alert] ?? alert}`,
    };
  }
  const text = reason ?? error.message;
  return { reason: `TLS handshake failed: ${text}`, error: `tls: ${text}` };
}

/** Returns whether the peer closed the connection without sending data, as TCP health checks do. */
export function isProbe(socket: Socket): boolean {
  // A TLS socket counts only application data. It exists only once the peer has sent something; see tls-acceptor.ts.
  return !(socket instanceof TLSSocket) && socket.bytesRead === 0 && !socket.readable;
}

/** Logs a rejected connection as etcd does, and ignores errors that occur while its socket is closing. */
export function logRejection(
  logger: StructuredLogger,
  level: LogLevel,
  endpoint: string,
  socket: Socket,
  why: Rejection,
): void {
  const { servername } = socket as Socket & { readonly servername?: string | false | null };
  const origin = { "remote-addr": peerOf(socket), "server-name": servername || "" };
  logger.log(level, `rejected connection on ${endpoint} endpoint`, { ...origin, ...why });
  socket.on("error", () => undefined);
}

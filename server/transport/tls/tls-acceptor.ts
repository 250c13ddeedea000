// The server side of TLS, shared by client and peer listeners: handshake, verification of the client's certificate, and
// reloads of the certificate files.
import type { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import { createServer, type SecureContext, type SecureContextOptions, type Server, type TLSSocket } from "node:tls";
import type { StructuredLogger } from "../../../lib/log/logger.ts";
import { type ClientVerification, verifyClient } from "./client-verifier.ts";
import { closedInHandshake, handshakeRejection, handshakeTimedOut } from "./handshake-errors.ts";
import { certificateRejection, type Rejection } from "./rejection.ts";
import type { TlsContext } from "./tls-context.ts";

/** The callbacks own the socket: they close it if the client is rejected. */
export interface TlsAcceptorOptions {
  readonly tls: TlsContext;
  readonly logger: StructuredLogger;
  /** ALPN protocols, in order of preference. Default: no ALPN. */
  readonly protocols?: string[];
  /** Limits the wait for the client's first bytes, and then the handshake. */
  readonly handshakeTimeoutMs: number;
  /** Called when the handshake has completed, with the result of verifying the client certificate. */
  readonly onVerified: (socket: TLSSocket, verification: ClientVerification) => void;
  readonly onHandshakeFailed: (socket: Socket, rejection: Rejection) => void;
  /** Called when a reloaded CRL revokes the certificate of an open connection. */
  readonly onRevoked: (socket: TLSSocket, rejection: Rejection) => void;
}

/** Returns a function that starts the TLS handshake on an accepted socket. */
export function createTlsAcceptor(options: TlsAcceptorOptions): (socket: Socket) => void {
  const { tls, protocols, logger } = options;
  const server = createServer({
    ...tls.secureOptions,
    ...(protocols === undefined ? {} : { ALPNProtocols: protocols }),
    handshakeTimeout: options.handshakeTimeoutMs,
    requestCert: tls.rules.isCertificateRequired,
    // verifyClient rejects untrusted clients instead, so that the reason can be logged and reported.
    rejectUnauthorized: false,
  });
  applyPartialTrustChain(server, tls.secureOptions, logger);
  /** Open connections, tracked only if there is a CRL. */
  const chains = new Map<TLSSocket, readonly X509Certificate[]>();
  tls.onChange((secureOptions) => {
    server.setSecureContext(secureOptions);
    applyPartialTrustChain(server, secureOptions, logger);
    for (const [socket, chain] of chains) {
      const fault = tls.rules.revocations?.check(chain);
      if (fault !== undefined) options.onRevoked(socket, certificateRejection(fault));
    }
  });
  server.on("secureConnection", (socket) => {
    const verification = verifyClient(socket, tls.rules);
    if (verification.kind === "accepted" && tls.rules.revocations !== undefined) {
      chains.set(socket, verification.chain);
      socket.once("close", () => chains.delete(socket));
    }
    options.onVerified(socket, verification);
  });
  server.on("tlsClientError", (error, socket) => options.onHandshakeFailed(socket, handshakeRejection(error)));
  return (socket) => awaitFirstBytes(socket, options, () => server.emit("connection", socket));
}

/** A TCP health check must fail before TLS starts, because a TLS socket does not show whether its peer has sent anything. */
function awaitFirstBytes(socket: Socket, options: TlsAcceptorOptions, start: () => void): void {
  const onClose = (): void => options.onHandshakeFailed(socket, closedInHandshake);
  const onTimeout = (): void => options.onHandshakeFailed(socket.off("close", onClose), handshakeTimedOut);
  socket.setTimeout(options.handshakeTimeoutMs, onTimeout).once("close", onClose);
  socket.once("readable", () => {
    // The end of the stream is also signaled as `readable`.
    if (socket.readableLength === 0) return void socket.destroy();
    socket.setTimeout(0, onTimeout).off("close", onClose);
    start();
  });
}

/**
 * `tls.Server` ignores `allowPartialTrustChain` and accepts no prepared context (test/compat/upstream/node-tls-server-partial-chain.sh),
 * so the flag is set on the server's internal secure context.
 */
function applyPartialTrustChain(
  server: Server,
  { allowPartialTrustChain }: SecureContextOptions,
  logger: StructuredLogger,
): void {
  if (allowPartialTrustChain !== true) return;
  const context = (server as { _sharedCreds?: SecureContext })._sharedCreds?.context;
  if (context?.setAllowPartialTrustChain !== undefined) context.setAllowPartialTrustChain();
  else logger.log("warn", "failed to trust intermediate CAs: unsupported by this Node.js; add the root to the CA file");
}

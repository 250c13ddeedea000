// The server side of TLS, shared by client and peer listeners: handshake, verification of the client's certificate, and
// reloads of the certificate files.
import type { X509Certificate } from "node:crypto";
import type { Socket } from "node:net";
import { createServer, type SecureContext, type SecureContextOptions, type Server, type TLSSocket } from "node:tls";
import { type Verdict, verifyClient } from "./client-verifier.ts";
import { handshakeFault } from "./handshake-fault.ts";
import { certificateRefusal, type Refusal } from "./refusal.ts";
import type { TlsContext } from "./tls-context.ts";

/** The callbacks own the socket: they close it if the client is rejected. */
export interface TlsAcceptorOptions {
  readonly tls: TlsContext;
  /** ALPN protocols, in order of preference. Default: no ALPN. */
  readonly protocols?: string[];
  readonly handshakeTimeoutMs: number;
  /** The handshake has completed. */
  readonly onVerdict: (socket: TLSSocket, verdict: Verdict) => void;
  readonly onHandshakeFailed: (socket: TLSSocket, refusal: Refusal) => void;
  /** A reloaded CRL revokes the certificate of an open connection. */
  readonly onRevoked: (socket: TLSSocket, refusal: Refusal) => void;
}

/** Returns a function that starts the TLS handshake on an accepted socket. */
export function createTlsAcceptor(options: TlsAcceptorOptions): (socket: Socket) => void {
  const { tls, protocols } = options;
  const server = createServer({
    ...tls.secureOptions,
    ...(protocols === undefined ? {} : { ALPNProtocols: protocols }),
    handshakeTimeout: options.handshakeTimeoutMs,
    requestCert: tls.rules.isCertificateRequired,
    // The verifier decides, so that one rule holds everywhere and its reason is logged.
    rejectUnauthorized: false,
  });
  applyPartialTrustChain(server, tls.secureOptions);
  /** Open connections, tracked only if there is a CRL. */
  const chains = new Map<TLSSocket, readonly X509Certificate[]>();
  tls.onChange((secureOptions) => {
    server.setSecureContext(secureOptions);
    applyPartialTrustChain(server, secureOptions);
    for (const [socket, chain] of chains) {
      const fault = tls.rules.revocations?.check(chain);
      if (fault !== undefined) options.onRevoked(socket, certificateRefusal(fault));
    }
  });
  server.on("secureConnection", (socket) => {
    const verdict = verifyClient(socket, tls.rules);
    if (verdict.kind === "accepted" && tls.rules.revocations !== undefined) {
      chains.set(socket, verdict.chain);
      socket.once("close", () => chains.delete(socket));
    }
    options.onVerdict(socket, verdict);
  });
  server.on("tlsClientError", (error, socket) => options.onHandshakeFailed(socket, handshakeFault(error)));
  return (socket) => server.emit("connection", socket);
}

/**
 * `tls.Server` ignores `allowPartialTrustChain` and accepts no prepared context (findings/node-tls-server-partial-chain.sh),
 * so the flag is set on its internal one. If Node.js removes that, a CA file without its root rejects every client.
 */
function applyPartialTrustChain(server: Server, { allowPartialTrustChain }: SecureContextOptions): void {
  if (allowPartialTrustChain !== true) return;
  (server as { _sharedCreds?: SecureContext })._sharedCreds?.context?.setAllowPartialTrustChain?.();
}

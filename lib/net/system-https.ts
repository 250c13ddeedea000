// An HTTPS server whose certificate can be replaced while it runs.
import { createServer, type Server, type ServerOptions } from "node:https";
import type { KeyPair } from "./key-pair.ts";

/** Returns a valid key pair, and the same object until the certificate changes. It is called for every connection. */
export type KeyPairSource = () => KeyPair;

export function createHttpsServer(source: KeyPairSource, options: ServerOptions): Server {
  let current = source();
  const server = createServer({ ...options, ...current });
  // Runs before the server's own listener, which starts the handshake.
  return server.prependListener("connection", () => {
    const next = source();
    if (next !== current) server.setSecureContext(next);
    current = next;
  });
}

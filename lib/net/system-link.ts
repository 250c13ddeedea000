// Pipes two sockets in both directions, propagating FIN and RST. Data is buffered only in the sockets, with
// backpressure.
import type { Socket } from "node:net";

export interface Link {
  /** Time of the last data transfer, in milliseconds on the caller's clock. */
  readonly passedMs: number;
  /** Closes both sockets after flushing buffered data. */
  end(): void;
  /** Closes both sockets immediately. */
  destroy(): void;
  /** Resets both connections (RST). */
  resetConnection(): void;
  /** Stops forwarding until {@link Link.release}. Data accumulates in the socket buffers. */
  hold(): void;
  release(): void;
}

/**
 * Forwards data until both directions have ended. Calls `onClosed` once, when both sockets are closed.
 *
 * @param filter Sees each chunk from the client. If it returns a response, the link ends with that instead.
 */
export function linkSockets(
  client: Socket,
  server: Socket,
  nowMs: () => number,
  onClosed: () => void,
  filter?: (chunk: Buffer) => string | undefined,
): Link {
  let passedMs = nowMs();
  let isClosed = false;
  let isHeld = false;
  const pass = (from: Socket, to: Socket): void => {
    from.on("data", (bytes: Buffer) => {
      passedMs = nowMs();
      const rejection = from === client ? filter?.(bytes) : undefined;
      if (rejection !== undefined) {
        client.end(rejection);
        server.end();
      }
      if (!to.writableEnded && !to.write(bytes)) from.pause();
    });
    to.on("drain", () => {
      if (!isHeld) from.resume();
    });
    // Propagate a half-close: the side that finished sending can still receive.
    from.on("end", () => to.end());
    from.on("error", () => undefined);
    from.on("close", () => {
      // Propagate an abort as RST. A FIN would make a partial response look complete.
      if (!from.readableEnded) resetConnection(to);
      if (!client.destroyed || !server.destroyed || isClosed) return;
      isClosed = true;
      onClosed();
    });
  };
  pass(client, server);
  pass(server, client);
  return {
    get passedMs() {
      return passedMs;
    },
    end() {
      client.end();
      server.end();
    },
    destroy() {
      client.destroy();
      server.destroy();
    },
    resetConnection() {
      resetConnection(client);
      resetConnection(server);
    },
    hold() {
      isHeld = true;
      client.pause();
      server.pause();
    },
    release() {
      isHeld = false;
      client.resume();
      server.resume();
    },
  };
}

/** Resets a connection, so that the peer sees an abnormal close. */
export function resetConnection(socket: Socket): void {
  // Node.js leaks the handle of a socket that is reset during its shutdown, which prevents the process from exiting.
  if (socket.connecting || socket.writableEnded) socket.destroy();
  else if (!socket.destroyed) socket.resetAndDestroy();
}

// Reads a single line, such as the handshake, from a socket and then pauses the socket.
import type { Socket } from "node:net";
import type { Clock } from "../../lib/time/clock.ts";
import { PeerProtocolError } from "./byte-buffer.ts";

export interface Line {
  readonly text: string;
  /** Bytes that followed the line in the same read. */
  readonly rest: Buffer;
}

/** If all addresses of a host name fail, the error has no message of its own. */
export const describeSocketError = (error: Error): string =>
  error instanceof AggregateError ? error.errors.map(describeSocketError).join("; ") : error.message;

/**
 * @throws PeerProtocolError if no line of at most `maxBytes` bytes arrives within `timeoutMs`. The caller must close
 *   the socket.
 */
export function readLine(socket: Socket, clock: Clock, maxBytes: number, timeoutMs: number): Promise<Line> {
  return new Promise((resolve, reject) => {
    let received: Buffer = Buffer.alloc(0);
    const finish = (settle: () => void): void => {
      timer.cancel();
      socket.pause();
      socket.off("data", onData);
      socket.off("error", onError);
      socket.off("close", onClose);
      settle();
    };
    const fail = (message: string, cause?: unknown): void =>
      finish(() => reject(new PeerProtocolError(message, { cause })));
    const onData = (chunk: Buffer): void => {
      received = received.length === 0 ? chunk : Buffer.concat([received, chunk]);
      const end = received.indexOf(0x0a);
      if (end !== -1) {
        finish(() => resolve({ text: received.toString("utf8", 0, end), rest: received.subarray(end + 1) }));
      } else if (received.length > maxBytes) fail(`handshake exceeds ${maxBytes} bytes`);
    };
    const onError = (error: Error): void => fail(`connection failed: ${describeSocketError(error)}`, error);
    const onClose = (): void => fail("connection closed during the handshake");
    const timer = clock.setTimer(timeoutMs, () => fail("handshake timed out"));
    socket.on("data", onData);
    socket.on("error", onError);
    socket.on("close", onClose);
    socket.resume();
  });
}

// Closes a peer connection gracefully after a final response.

/** Time for the peer to read the response and close its side. */
const lingerMs = 5000;

/** Sends `text` and closes the socket. Keeps reading, because a paused socket would never see the peer's FIN. */
export function endWith(socket: Socket, text: string, clock: Clock): void {
  const timer = clock.setTimer(lingerMs, () => socket.destroy());
  socket.once("close", () => timer.cancel());
  socket.end(text);
  socket.resume();
}

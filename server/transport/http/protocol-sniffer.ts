// Detects a connection's protocol from its first bytes, so that one port can serve HTTP/2 and HTTP/1.1. The client
// sends first in both protocols, so detection adds no round trip.
import { METHODS } from "node:http";
import type { Socket } from "node:net";
import type { Clock } from "../../../lib/time/clock.ts";
import { clientPreface } from "../http2-constants.ts";

export type Protocol =
  | "h2"
  | "http/1.1"
  /** The start of a TLS handshake. */
  | "tls"
  | "unknown";

/** This many bytes of the HTTP/2 preface ("PRI ") are enough to distinguish it from HTTP/1.1. */
const decisiveBytes = 4;
const tlsHandshakeRecord = 0x16;
const maxMethodBytes = Math.max(...METHODS.map((method) => method.length));

/**
 * Returns the protocol that starts with `bytes`, or undefined if more bytes are needed. HTTP/1.1 is recognized by its
 * request method; any other text is "unknown".
 */
export function protocolOf(bytes: Buffer): Protocol | undefined {
  const length = Math.min(bytes.length, decisiveBytes);
  if (bytes.subarray(0, length).equals(clientPreface.subarray(0, length))) {
    return length === decisiveBytes ? "h2" : undefined;
  }
  if (bytes[0] === tlsHandshakeRecord) return "tls";
  const text = bytes.toString("latin1", 0, maxMethodBytes + 1);
  const space = text.indexOf(" ");
  if (space !== -1) return METHODS.includes(text.slice(0, space)) ? "http/1.1" : "unknown";
  return METHODS.some((method) => method.startsWith(text)) ? undefined : "unknown";
}

/**
 * Reads from `socket` until the protocol is known, then pauses the socket and calls `onDecided` with the bytes read.
 * Calls `onUndecided` instead if the socket closes or fails, or if `timeoutMs` elapses.
 */
export function sniffProtocol(
  socket: Socket,
  options: { readonly clock: Clock; readonly timeoutMs: number },
  onDecided: (protocol: Protocol, received: Buffer) => void,
  onUndecided: (reason: string) => void,
): void {
  let received: Buffer | undefined;
  const stop = (): void => {
    timer.cancel();
    socket.off("data", onData);
    socket.off("end", onEnd);
    socket.off("error", onError);
    socket.off("close", onEnd);
  };
  const giveUp = (reason: string): void => {
    stop();
    onUndecided(reason);
  };
  const onData = (chunk: Buffer): void => {
    received = received === undefined ? chunk : Buffer.concat([received, chunk]);
    const protocol = protocolOf(received);
    if (protocol === undefined) return;
    stop();
    socket.pause();
    onDecided(protocol, received);
  };
  const onEnd = (): void => giveUp("connection closed before the protocol was detected");
  const onError = (error: Error): void => giveUp(error.message);
  const timer = options.clock.setTimer(options.timeoutMs, () =>
    giveUp("timed out waiting for the first request bytes"),
  );
  socket.on("data", onData);
  socket.on("end", onEnd);
  socket.on("error", onError);
  socket.on("close", onEnd);
}

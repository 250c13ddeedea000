// A peer connection after the handshake: checksummed frames in both directions.
//
//   frame := body length 4, body checksum 4, body
//   body  := kind 1, payload
import type { Socket } from "node:net";
import { crc32 } from "../../lib/bytes/crc32.ts";
import { ByteWriter, PeerProtocolError } from "./byte-buffer.ts";

/** Frame types: a batch of Raft messages, a request, its response, a keepalive ping, and its pong with the wall clock. */
export const frameKinds = { messages: 1, request: 2, response: 3, ping: 4, pong: 5 } as const;
export type FrameKind = keyof typeof frameKinds;

const kindNames = new Map<number, FrameKind>(
  Object.entries(frameKinds).map(([name, code]) => [code, name as FrameKind]),
);
const headerBytes = 8;
/** A larger frame closes the connection. Appends are at most 1 MiB, or one entry of up to the maximum request size. */
const maxFrameBytes = 64 * 1024 * 1024;
/** Maximum unsent bytes. Further frames are dropped, which Raft tolerates. */
const maxBacklogBytes = 64 * 1024 * 1024;

export interface FramedSocketHandler {
  /**
   * `payload` is a view that is not written to again. A `PeerProtocolError` closes the connection. Any other error is a
   * local failure, and becomes an uncaught exception.
   */
  onFrame(kind: FrameKind, payload: Buffer): void;
  /** Called once. */
  onClosed(reason: Error | undefined): void;
}

// Captured at load time, so that fake timers do not affect the server; see lib/microtask.ts.
const { nextTick } = process;

export class FramedSocket {
  readonly #socket: Socket;
  readonly #handler: FramedSocketHandler;
  readonly #writer = new ByteWriter();
  /** Received bytes that do not form a complete frame yet. */
  #parts: Buffer[] = [];
  #partBytes = 0;
  /** Bytes needed before the next attempt to parse a frame. */
  #wantedBytes = headerBytes;
  #isClosed = false;

  /** @param received Bytes that arrived after the handshake. */
  constructor(socket: Socket, received: Buffer, handler: FramedSocketHandler) {
    this.#socket = socket;
    this.#handler = handler;
    socket.on("data", (chunk: Buffer) => this.#onData(chunk));
    socket.on("error", (error) => this.close(error));
    socket.on("close", () => this.close());
    // The handler must not run before the constructor has returned.
    if (received.length > 0) socket.unshift(received);
    socket.resume();
  }

  /** Sends a frame and returns its size, or drops it and returns 0 if the connection is closed or the send buffer is full. */
  send(kind: FrameKind, writePayload: (writer: ByteWriter) => void): number {
    if (this.#isClosed || this.#socket.writableLength > maxBacklogBytes) return 0;
    const writer = this.#writer;
    writer.clear();
    writer.uint32(0);
    writer.uint32(0);
    writer.byte(frameKinds[kind]);
    writePayload(writer);
    writer.patchUint32(0, writer.length - headerBytes);
    writer.patchUint32(4, writer.checksum(headerBytes));
    if (kind === "request" || kind === "response") this.#corkForTick();
    const frame = writer.take();
    this.#socket.write(frame);
    return frame.length;
  }

  /** Forwarded lease renewals come in batches, and would otherwise cost a system call each. */
  #corkForTick(): void {
    if (this.#socket.writableCorked > 0) return;
    this.#socket.cork();
    nextTick(() => this.#socket.uncork());
  }

  #onData(chunk: Buffer): void {
    this.#parts.push(chunk);
    this.#partBytes += chunk.length;
    if (this.#partBytes < this.#wantedBytes) return;
    let bytes = this.#parts.length === 1 ? chunk : Buffer.concat(this.#parts);
    try {
      bytes = this.#takeFrames(bytes);
    } catch (error) {
      if (!(error instanceof PeerProtocolError)) throw error;
      this.close(error);
      return;
    }
    this.#parts = bytes.length === 0 ? [] : [bytes];
    this.#partBytes = bytes.length;
  }

  /** Dispatches all complete frames and returns the remaining bytes. */
  #takeFrames(bytes: Buffer): Buffer {
    let at = 0;
    while (!this.#isClosed && bytes.length - at >= headerBytes) {
      const length = bytes.readUInt32LE(at);
      if (length < 1 || length > maxFrameBytes) throw new PeerProtocolError(`invalid frame length ${length}`);
      const end = at + headerBytes + length;
      if (end > bytes.length) {
        this.#wantedBytes = end - at;
        return bytes.subarray(at);
      }
      if (crc32(bytes, at + headerBytes, end) !== bytes.readUInt32LE(at + 4)) {
        throw new PeerProtocolError("frame checksum mismatch");
      }
      const kind = kindNames.get(bytes[at + headerBytes] as number);
      // Ignore unknown frame types. They come from newer members, which do not depend on a response.
      if (kind !== undefined) this.#handler.onFrame(kind, bytes.subarray(at + headerBytes + 1, end));
      at = end;
    }
    this.#wantedBytes = headerBytes;
    return bytes.subarray(at);
  }

  /** Closes the connection. Idempotent. */
  close(reason?: Error): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#socket.destroy();
    this.#parts = [];
    this.#handler.onClosed(reason);
  }
}

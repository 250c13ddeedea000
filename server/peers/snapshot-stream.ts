// Transfers a snapshot over a dedicated connection, so that it never delays heartbeats.
//
//   after the handshake:  length 4, the snapshot message; then chunks, each length 4 + bytes; then length 0
//   response:             one line, "stored" or an error message

import type { Socket } from "node:net";
import type { Clock } from "../../lib/time/clock.ts";
import type { SnapshotMessage } from "../core/raft/message.ts";
import type { PeerHandler } from "../core/replica/transport.ts";
import type { OutgoingSnapshot, SnapshotWriter } from "../core/wal/snapshot-store.ts";
import { ByteReader, ByteWriter, PeerProtocolError } from "./byte-buffer.ts";
import type { Dialled } from "./dial.ts";
import { endWith, readLine } from "./line-reader.ts";
import { readMessage, writeMessage } from "./message-codec.ts";

const chunkBytes = 128 * 1024;
const maxMessageBytes = 1024 * 1024;
/** A transfer that makes no progress for this long is aborted. */
const stallMs = 30_000;
/** Timeout for the response. The receiver fsyncs the whole file first. */
const responseTimeoutMs = 120_000;

/** @throws PeerProtocolError if the peer did not store the snapshot. */
export async function sendSnapshot(
  { socket, response: answer }: Dialled,
  message: SnapshotMessage,
  snapshot: OutgoingSnapshot,
  clock: Clock,
): Promise<void> {
  try {
    if (answer.kind !== "welcome") throw new PeerProtocolError(`snapshot rejected: ${JSON.stringify(answer)}`);
    const writer = new ByteWriter();
    writer.uint32(0);
    writeMessage(writer, message);
    writer.patchUint32(0, writer.length - 4);
    await write(socket, [writer.take()], clock);
    for await (const chunk of snapshot.raw(chunkBytes)) await write(socket, [lengthOf(chunk.length), chunk], clock);
    await write(socket, [lengthOf(0)], clock);
    const { text } = await readLine(socket, clock, 4096, responseTimeoutMs);
    if (text !== "stored") throw new PeerProtocolError(`snapshot rejected: ${text}`);
  } finally {
    socket.destroy();
  }
}

/** Resolves when the bytes have been flushed to the kernel. This backpressure keeps only one chunk in memory. */
function write(socket: Socket, parts: readonly Uint8Array[], clock: Clock): Promise<void> {
  return new Promise((resolve, reject) => {
    const timer = clock.setTimer(stallMs, () => reject(new PeerProtocolError("snapshot transfer stalled")));
    socket.cork();
    for (const part of parts.slice(0, -1)) socket.write(part);
    socket.write(parts.at(-1) as Uint8Array, (error) => {
      timer.cancel();
      if (error) reject(new PeerProtocolError(`snapshot transfer failed: ${error.message}`, { cause: error }));
      else resolve();
    });
    socket.uncork();
  });
}

function lengthOf(length: number): Buffer {
  const bytes = Buffer.allocUnsafe(4);
  bytes.writeUInt32LE(length);
  return bytes;
}

/** Receives a snapshot after the handshake. Always closes the connection. */
export async function receiveSnapshot(
  socket: Socket,
  received: Buffer,
  clock: Clock,
  receiver: Pick<PeerHandler, "openSnapshot" | "onSnapshot">,
): Promise<void> {
  const reader = new StreamReader(socket, received, clock);
  let writer: SnapshotWriter | undefined;
  try {
    const message = readMessage(new ByteReader(await reader.take(await reader.takeLength(maxMessageBytes))));
    if (message.type !== "snapshot") throw new PeerProtocolError(`expected a snapshot message, got ${message.type}`);
    writer = receiver.openSnapshot(message);
    if (writer === undefined) throw new PeerProtocolError("busy");
    for (;;) {
      const length = await reader.takeLength(chunkBytes);
      if (length === 0) break;
      for (let rest = length; rest > 0;) {
        const bytes = await reader.takeSome(rest);
        rest -= bytes.length;
        await writer.addRaw(bytes);
      }
    }
    const finishing = writer;
    writer = undefined;
    const file = await finishing.finishRaw();
    endWith(socket, "stored\n", clock);
    receiver.onSnapshot(message, file);
  } catch (error) {
    await writer?.abort();
    endWith(socket, `${String((error as Error).message).replaceAll("\n", " ")}\n`, clock);
    throw error;
  }
}

/** Reads exact byte counts from a socket, with backpressure. */
class StreamReader {
  readonly #socket: Socket;
  readonly #clock: Clock;
  /** Unread bytes, oldest first. No buffer is empty. */
  readonly #buffered: Buffer[];
  #onProgress: () => void = () => undefined;
  #failure: Error | undefined;

  constructor(socket: Socket, received: Buffer, clock: Clock) {
    this.#socket = socket;
    this.#clock = clock;
    this.#buffered = received.length === 0 ? [] : [received];
    socket.on("data", (chunk: Buffer) => {
      // Pausing takes system calls, so do it only when the reader is behind.
      if (this.#buffered.push(chunk) > 1) socket.pause();
      this.#onProgress();
    });
    const onEnd = (error?: Error): void => {
      this.#failure ??= new PeerProtocolError("connection closed during the snapshot transfer", { cause: error });
      this.#onProgress();
    };
    socket.on("error", onEnd);
    socket.on("end", () => onEnd());
    socket.on("close", () => onEnd());
  }

  async takeLength(max: number): Promise<number> {
    const length = (await this.take(4)).readUInt32LE(0);
    if (length > max) throw new PeerProtocolError(`invalid chunk length ${length}`);
    return length;
  }

  async take(count: number): Promise<Buffer> {
    const bytes = Buffer.allocUnsafe(count);
    for (let at = 0; at < count;) at += (await this.takeSome(count - at)).copy(bytes, at);
    return bytes;
  }

  /** Returns at least one byte and at most `maxBytes`, without copying them. */
  async takeSome(maxBytes: number): Promise<Buffer> {
    while (this.#buffered.length === 0) {
      if (this.#failure !== undefined) throw this.#failure;
      await this.#more();
    }
    const first = this.#buffered[0] as Buffer;
    if (first.length <= maxBytes) return this.#buffered.shift() as Buffer;
    this.#buffered[0] = first.subarray(maxBytes);
    return first.subarray(0, maxBytes);
  }

  #more(): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.#clock.setTimer(stallMs, () => {
        this.#failure ??= new PeerProtocolError("snapshot transfer stalled");
        this.#onProgress();
      });
      this.#onProgress = () => {
        timer.cancel();
        resolve();
      };
      this.#socket.resume();
    });
  }
}

// Splits a connection's byte stream into HTTP/2 frames (RFC 9113 section 4.1). Only frames that span socket reads are
// copied.
import { errorCode, frameBytesDefault, frameHeaderBytes } from "../http2-constants.ts";
import { ConnectionError } from "../http2-error.ts";

export interface FrameSink {
  /**
   * Receives a frame with the payload `bytes[start..end)`. The buffer is never overwritten, but keeping a view of it
   * retains the whole socket read.
   */
  onFrame(type: number, flags: number, streamId: number, bytes: Buffer, start: number, end: number): void;
}

export class FrameReader {
  readonly #sink: FrameSink;
  /** Buffer for a partially received frame. */
  #held: Buffer | undefined;
  #heldBytes = 0;
  /** Number of frames dispatched so far. */
  frameCount = 0;

  constructor(sink: FrameSink) {
    this.#sink = sink;
  }

  /** Whether a frame has been partially received. */
  get isMidFrame(): boolean {
    return this.#held !== undefined;
  }

  /** Parses `chunk` from `position`. If it throws a {@link ConnectionError}, the reader must not be used again. */
  feed(chunk: Buffer, position: number): void {
    let at = this.#held === undefined ? position : this.#completeHeld(chunk, position);
    const end = chunk.length;
    while (end - at >= frameHeaderBytes) {
      const next = at + frameHeaderBytes + frameLength(chunk, at);
      if (next > end) break;
      this.#dispatch(chunk, at, next);
      at = next;
    }
    if (at < end) this.#hold(chunk, at);
  }

  #dispatch(bytes: Buffer, at: number, next: number): void {
    this.frameCount += 1;
    const streamId = ((bytes[at + 5]! & 0x7f) << 24) | (bytes[at + 6]! << 16) | (bytes[at + 7]! << 8) | bytes[at + 8]!;
    this.#sink.onFrame(bytes[at + 3]!, bytes[at + 4]!, streamId, bytes, at + frameHeaderBytes, next);
  }

  #hold(chunk: Buffer, at: number): void {
    const available = chunk.length - at;
    const wanted = available < frameHeaderBytes ? frameHeaderBytes : frameHeaderBytes + frameLength(chunk, at);
    // Allocate a new buffer for each frame, because the sink may keep the payload.
    this.#held = Buffer.allocUnsafe(wanted);
    this.#heldBytes = chunk.copy(this.#held, 0, at);
  }

  /** Appends to the partial frame and dispatches it if complete. Returns the offset of the next frame in `chunk`. */
  #completeHeld(chunk: Buffer, position: number): number {
    let at = position;
    let held = this.#held!;
    at += this.#fill(chunk, at, held.length);
    if (this.#heldBytes < held.length) return at;
    const wanted = frameHeaderBytes + frameLength(held, 0);
    if (held.length < wanted) {
      held = Buffer.allocUnsafe(wanted);
      this.#held!.copy(held, 0, 0, this.#heldBytes);
      this.#held = held;
      at += this.#fill(chunk, at, wanted);
      if (this.#heldBytes < wanted) return at;
    }
    this.#held = undefined;
    this.#heldBytes = 0;
    this.#dispatch(held, 0, held.length);
    return at;
  }

  /** Copies from `chunk` until the partial frame has `wanted` bytes. Returns the number of bytes copied. */
  #fill(chunk: Buffer, at: number, wanted: number): number {
    const copied = chunk.copy(this.#held!, this.#heldBytes, at, Math.min(chunk.length, at + wanted - this.#heldBytes));
    this.#heldBytes += copied;
    return copied;
  }
}

/** Reads a frame's payload length. Throws a connection error if it exceeds SETTINGS_MAX_FRAME_SIZE. */
function frameLength(bytes: Buffer, at: number): number {
  const length = (bytes[at]! << 16) | (bytes[at + 1]! << 8) | bytes[at + 2]!;
  if (length > frameBytesDefault) {
    throw new ConnectionError(
      errorCode.frameSizeError,
      `frame size ${length} exceeds the limit of ${frameBytesDefault}`,
    );
  }
  return length;
}

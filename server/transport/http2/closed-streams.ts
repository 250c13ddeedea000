// Records how the most recent streams were closed. This determines whether a frame on a closed stream was already in
// flight and can be ignored, or is a protocol error.

/** How a stream was closed. */
export type CloseReason =
  /** The server closed the stream while the client could still send. Frames in flight are ignored. */
  | "by-us"
  /** The client sent RST_STREAM. */
  | "reset-by-client"
  /** Both sides sent END_STREAM. */
  | "complete";

const reasons: readonly CloseReason[] = ["by-us", "reset-by-client", "complete"];
const capacity = 128;

export class ClosedStreams {
  readonly #ids = new Uint32Array(capacity);
  readonly #reasons = new Uint8Array(capacity);
  #next = 0;

  add(streamId: number, reason: CloseReason): void {
    this.#ids[this.#next] = streamId;
    this.#reasons[this.#next] = reason === "complete" ? 2 : reason === "by-us" ? 0 : 1;
    this.#next = (this.#next + 1) % capacity;
  }

  /** Returns undefined if the stream was never opened or its record has been evicted. */
  closeReasonOf(streamId: number): CloseReason | undefined {
    const slot = this.#ids.indexOf(streamId);
    return slot === -1 ? undefined : reasons[this.#reasons[slot]!];
  }
}

// What is remembered of streams that are closed, so that a late frame can be judged: harmless because it was under way
// when we ended the stream, or an error of the client. Only the latest are remembered.

/** How a stream ended, as far as late frames are concerned. */
export type CloseReason =
  /** We ended it while the client could still send: its frames may be under way and are ignored. */
  | "by-us"
  /** The client reset it. */
  | "reset-by-client"
  /** Both sides said that they were done. */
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

  /** Undefined for a stream that was never open, or was so long ago. */
  closeReasonOf(streamId: number): CloseReason | undefined {
    const slot = this.#ids.indexOf(streamId);
    return slot === -1 ? undefined : reasons[this.#reasons[slot]!];
  }
}

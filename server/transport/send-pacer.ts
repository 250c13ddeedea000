// Paces fan-out. One watch event can wake thousands of streams in the same event loop iteration, and each would copy it
// into its own output buffer long before the last socket is written. Streams therefore wait here, in FIFO order, while
// too much output is unwritten. Their events stay in the watch queues meanwhile, where they are shared.
//
// The wait never depends on a client: output leaves the buffers whether or not the socket's peer reads.
import type { Clock } from "../lib/clock.ts";

/** Limits both the unwritten output and the bytes admitted per iteration. The slab pool retains the same amount. */
const maxOutputBytes = 4 * 1024 * 1024;
/** Bytes that a waiting connection may send per turn (one slab), or one message if that is larger. */
export const turnBytes = 32 * 1024;

export class SendPacer {
  /** Counts the iterations in which waiting streams were admitted. A turn is valid only in its own round. */
  round = 0;
  readonly #clock: Clock;
  readonly #unwrittenBytes: () => number;
  readonly #waiting: { readonly bytes: number; readonly onTurn: () => void }[] = [];
  /** Reset only after a wait, not in every iteration. An unnecessary wait is cheap. */
  #admittedBytes = 0;

  /** @param unwrittenBytes Returns the memory of all output buffers. Default: output is written immediately. */
  constructor(clock: Clock, unwrittenBytes: () => number = () => 0) {
    this.#clock = clock;
    this.#unwrittenBytes = unwrittenBytes;
  }

  /** Returns whether a message may be sent now. If not, the caller must {@link wait}. */
  tryAdmit(bytes: number): boolean {
    if (this.#waiting.length > 0 || Math.max(this.#admittedBytes, this.#unwrittenBytes()) >= maxOutputBytes)
      return false;
    this.#admittedBytes += bytes;
    return true;
  }

  /** Calls `onTurn` once, in a later iteration, when the message may be sent. */
  wait(bytes: number, onTurn: () => void): void {
    if (this.#waiting.push({ bytes, onTurn }) === 1) this.#clock.nextTurn(this.#admit);
  }

  readonly #admit = (): void => {
    const freeBytes = maxOutputBytes - this.#unwrittenBytes();
    let count = 0;
    this.round++;
    this.#admittedBytes = 0;
    for (const { bytes } of this.#waiting) {
      if (this.#admittedBytes >= freeBytes) break;
      this.#admittedBytes += Math.max(bytes, turnBytes);
      count++;
    }
    const admitted = this.#waiting.splice(0, count);
    if (this.#waiting.length > 0) this.#clock.nextTurn(this.#admit);
    for (const { onTurn } of admitted) onTurn();
  };
}

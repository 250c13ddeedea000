// Limits a member's large proposals in flight to what the cluster has recently committed of them. The log is replicated
// in order, so every write waits for those ahead of it. A fixed limit that suits a fast link lets one client's bulk
// writes fill a slow link for longer than the request timeout.
import type { Clock } from "../../../../lib/time/clock.ts";

/** The limit after an idle period. While the link keeps up, it doubles with every round trip. */
const minWindowBytes = 512 * 1024;
/** A proposal that has not been applied after this long is taken as lost. */
const maxInFlightMs = 60_000;

interface Sample {
  readonly atMs: number;
  readonly sizeBytes: number;
}

export class BulkWindow {
  readonly #clock: Pick<Clock, "nowMs">;
  readonly #delayMs: number;
  /**
   * By sequence number, oldest first. A proposal stays here after its request has timed out, because it still occupies
   * the link. Otherwise an overloaded link would be given proposals faster than it delivers them.
   */
  readonly #inFlight = new Map<number, Sample>();
  #inFlightBytes = 0;
  /** The proposals that were applied in time within the last `#delayMs`, oldest first. */
  readonly #applied: Sample[] = [];
  #appliedBytes = 0;

  /** @param delayMs How long a full window may delay other writes. Must be longer than a write takes on an idle link. */
  constructor(clock: Pick<Clock, "nowMs">, delayMs: number) {
    this.#clock = clock;
    this.#delayMs = delayMs;
  }

  /** Whether another proposal, of any size, may be sent. */
  get isOpen(): boolean {
    this.#expire();
    return this.#inFlightBytes < Math.max(minWindowBytes, this.#appliedBytes);
  }

  onSent(sequence: number, sizeBytes: number): void {
    this.forget(sequence);
    this.#inFlight.set(sequence, { atMs: this.#clock.nowMs(), sizeBytes });
    this.#inFlightBytes += sizeBytes;
  }

  /** Call for a proposal that is no longer in flight. */
  forget(sequence: number): void {
    this.#inFlightBytes -= this.#inFlight.get(sequence)?.sizeBytes ?? 0;
    this.#inFlight.delete(sequence);
  }

  /** Call when the proposals in flight may have been lost, or applied unnoticed. */
  forgetAll(): void {
    this.#inFlight.clear();
    this.#inFlightBytes = 0;
  }

  /** A late proposal does not widen the window: the link is shared, and other members' proposals have filled it. */
  onApplied(sequence: number): void {
    const sent = this.#inFlight.get(sequence);
    this.forget(sequence);
    this.#expire();
    if (sent === undefined || this.#clock.nowMs() - sent.atMs > this.#delayMs) return;
    const { sizeBytes } = sent;
    this.#applied.push({ atMs: this.#clock.nowMs(), sizeBytes });
    this.#appliedBytes += sizeBytes;
  }

  #expire(): void {
    const nowMs = this.#clock.nowMs();
    for (const [sequence, { atMs }] of this.#inFlight) {
      if (nowMs - atMs < maxInFlightMs) break;
      this.forget(sequence);
    }
    const oldestMs = nowMs - this.#delayMs;
    while ((this.#applied[0]?.atMs ?? oldestMs) < oldestMs) this.#appliedBytes -= this.#applied.shift()?.sizeBytes ?? 0;
  }
}

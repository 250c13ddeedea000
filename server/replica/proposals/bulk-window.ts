// Limits a member's large proposals in flight to what the cluster has recently committed of them. The log is replicated
// in order, so every write waits for those ahead of it. A fixed limit that suits a fast link lets one client's bulk
// writes fill a slow link for longer than the request timeout.
import type { Clock } from "../../lib/clock.ts";

/** The limit after an idle period. While the link keeps up, it doubles with every round trip. */
const minWindowBytes = 4 * 1024 * 1024;

export class BulkWindow {
  readonly #clock: Pick<Clock, "nowMs">;
  readonly #delayMs: number;
  /** The proposals that were applied within `#delayMs`, oldest first. */
  readonly #applied: { readonly atMs: number; readonly sizeBytes: number }[] = [];
  #appliedBytes = 0;

  /** @param delayMs How long a full window may delay other writes. Must be longer than a write takes on an idle link. */
  constructor(clock: Pick<Clock, "nowMs">, delayMs: number) {
    this.#clock = clock;
    this.#delayMs = delayMs;
  }

  get maxBytes(): number {
    this.#expire();
    return Math.max(minWindowBytes, this.#appliedBytes);
  }

  onApplied(sizeBytes: number): void {
    this.#expire();
    this.#applied.push({ atMs: this.#clock.nowMs(), sizeBytes });
    this.#appliedBytes += sizeBytes;
  }

  #expire(): void {
    const oldestMs = this.#clock.nowMs() - this.#delayMs;
    while ((this.#applied[0]?.atMs ?? oldestMs) < oldestMs) this.#appliedBytes -= this.#applied.shift()?.sizeBytes ?? 0;
  }
}

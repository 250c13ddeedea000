// The wall clock that proposals are stamped with. It is this member's own, unless the other members outvote it, so in a
// cluster of three or more one wrong clock does not affect the recorded times.

import type { StructuredLogger } from "../../../lib/log/logger.ts";
import type { Clock } from "../../../lib/time/clock.ts";

export interface ClusterClockOptions {
  readonly clock: Pick<Clock, "nowMs" | "wallMs">;
  /** For each peer that has reported its wall clock: that time minus this member's monotonic time. */
  readonly peerOffsetsMs: () => readonly number[];
  readonly logger: StructuredLogger;
}

const refreshMs = 100;
/** Covers the error of the peers' samples, which is at most half a round trip. */
const toleranceMs = 1000;
const maxTimeMs = 2 ** 48 - 1;

export class ClusterClock {
  readonly #options: ClusterClockOptions;
  /** The peer offsets on either side of the median; infinite if there are too few peers for a majority. */
  #minOffsetMs = Number.NEGATIVE_INFINITY;
  #maxOffsetMs = Number.POSITIVE_INFINITY;
  #refreshAtMs = Number.NEGATIVE_INFINITY;
  #isOutvoted = false;
  /** The last reading and its result. Under load, a hundred proposals share one millisecond. */
  readonly #last = { ownMs: Number.NaN, timeMs: 0 };

  constructor(options: ClusterClockOptions) {
    this.#options = options;
  }

  /** Returns Unix time in milliseconds, as an integer that fits in 48 bits. */
  wallMs(): number {
    const ownMs = this.#options.clock.wallMs();
    if (ownMs !== this.#last.ownMs) {
      this.#last.ownMs = ownMs;
      this.#last.timeMs = this.#correct(ownMs);
    }
    return this.#last.timeMs;
  }

  #correct(ownMs: number): number {
    const { clock, logger } = this.#options;
    const nowMs = clock.nowMs();
    if (nowMs >= this.#refreshAtMs) this.#refresh(nowMs);
    const medianMs = Math.min(Math.max(ownMs, nowMs + this.#minOffsetMs), nowMs + this.#maxOffsetMs);
    const isOutvoted = Math.abs(ownMs - medianMs) > toleranceMs;
    if (isOutvoted && !this.#isOutvoted) {
      const fields = { "clock-drift": `${Math.round(ownMs - medianMs)}ms` };
      logger.log("warn", "the clock differs from the other members'; recording their time instead. Check NTP", fields);
    }
    this.#isOutvoted = isOutvoted;
    return Math.min(Math.max(0, Math.floor(isOutvoted ? medianMs : ownMs)), maxTimeMs);
  }

  #refresh(nowMs: number): void {
    const offsets = [...this.#options.peerOffsetsMs()].sort((a, b) => a - b);
    this.#minOffsetMs = offsets[Math.floor(offsets.length / 2) - 1] ?? Number.NEGATIVE_INFINITY;
    this.#maxOffsetMs = offsets[Math.ceil(offsets.length / 2)] ?? Number.POSITIVE_INFINITY;
    this.#refreshAtMs = nowMs + refreshMs;
  }
}

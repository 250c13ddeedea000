// A time on both clocks, for ages that must not be underestimated. The monotonic clock may stop while a machine is
// suspended, and the wall clock may be set back.
import type { Clock } from "./clock.ts";

export interface Instant {
  readonly monotonicMs: number;
  readonly wallMs: number;
}

/** Returns the current time, or the time `agoMs` earlier. */
export const instantOf = (clock: Clock, agoMs = 0): Instant => ({
  monotonicMs: clock.nowMs() - agoMs,
  wallMs: clock.wallMs() - agoMs,
});

/** Returns the time since `instant`, by the clock that has advanced more. */
export const ageMsOf = (clock: Clock, instant: Instant): number =>
  Math.max(clock.nowMs() - instant.monotonicMs, clock.wallMs() - instant.wallMs);

export const laterOf = (known: Instant | undefined, next: Instant): Instant =>
  known !== undefined && known.monotonicMs > next.monotonicMs ? known : next;

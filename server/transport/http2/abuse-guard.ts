// A token bucket that rate-limits frames that cost the server work but are rarely needed by a well-behaved client.
// Callers choose what to charge; see `abuseBurst` in limits.ts.
import type { Clock } from "../../../lib/time/clock.ts";

export class AbuseGuard {
  readonly #clock: Clock;
  readonly #burst: number;
  readonly #perMs: number;
  #level = 0;
  #levelAtMs = 0;

  constructor(clock: Clock, burst: number, perSecond: number) {
    this.#clock = clock;
    this.#burst = burst;
    this.#perMs = perSecond / 1000;
  }

  /** Charges `weight` tokens. Returns false if the limit is exceeded. */
  charge(weight: number): boolean {
    const nowMs = this.#clock.nowMs();
    this.#level = Math.max(0, this.#level - (nowMs - this.#levelAtMs) * this.#perMs) + weight;
    this.#levelAtMs = nowMs;
    return this.#level <= this.#burst;
  }
}

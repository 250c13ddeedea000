// Tracks when a watch was last known to be current, and when the cause of a gap was last an outage of the cluster.
//
// Staleness is computed from the age of that evidence whenever it is read. It therefore needs no timer or callback to have
// run, and is correct in the first statement after a process was paused.
import type { Clock } from "../../lib/time/clock.ts";
import { ageMsOf, type Instant, instantOf, laterOf } from "../../lib/time/instant.ts";

/** A shorter interruption is a reconnect or a leader change, which no lease notices. */
const minOutageMs = 1000;

export class Staleness {
  readonly #clock: Clock;
  readonly #maxAgeMs: number;
  readonly #startedAt: Instant;
  /** The reader has every change that was made before this time. */
  #currentAt: Instant | undefined;
  #isAttached = false;
  /** When the stream failed. Pauses and listings do not count. */
  #interruptedSinceMs: number | undefined;
  #outageEndMs = Number.NEGATIVE_INFINITY;

  /** @param maxAgeMs For how long evidence keeps an attached watch current. */
  constructor(clock: Clock, maxAgeMs: number) {
    this.#clock = clock;
    this.#maxAgeMs = maxAgeMs;
    this.#startedAt = instantOf(clock);
  }

  get staleForMs(): number {
    return this.#staleForMsSince(this.#currentAt);
  }

  /** Returns a function that ignores later evidence. */
  hold(): () => number {
    const currentAt = this.#currentAt;
    return () => this.#staleForMsSince(currentAt);
  }

  #staleForMsSince(currentAt: Instant | undefined): number {
    const ageMs = ageMsOf(this.#clock, currentAt ?? this.#startedAt);
    const isCurrent = this.#isAttached && currentAt !== undefined && ageMs <= this.#maxAgeMs;
    return isCurrent ? 0 : Math.max(1, ageMs);
  }

  /** 0 during an outage, and `Infinity` if there has been none. */
  get sinceOutageMs(): number {
    const nowMs = this.#clock.nowMs();
    return nowMs - (this.#interruptedSinceMs ?? nowMs) >= minOutageMs ? 0 : nowMs - this.#outageEndMs;
  }

  /** @param at When the request that produced the evidence was sent. Its response may have waited for any time. */
  onCurrent(at: Instant): void {
    this.#currentAt = laterOf(this.#currentAt, at);
  }

  onAttached(): void {
    if (this.sinceOutageMs === 0) this.#outageEndMs = this.#clock.nowMs();
    this.#interruptedSinceMs = undefined;
    this.#isAttached = true;
  }

  onDetached(): void {
    this.#isAttached = false;
  }

  onInterrupted(): void {
    this.#interruptedSinceMs ??= this.#clock.nowMs();
    this.onDetached();
  }

  /** A replaced store has lost leases, however short the interruption was. */
  onStoreReplaced(): void {
    this.#outageEndMs = this.#clock.nowMs();
    this.onDetached();
  }
}

// Tracks for how long a watch has not been current, and when the cause was last an outage of the cluster.
import type { Clock } from "../internal/clock.ts";

/** A shorter interruption is a reconnect or a leader change, which no lease notices. */
const minOutageMs = 1000;

export class Staleness {
  readonly #clock: Clock;
  /** Undefined while the watch is connected. */
  #staleSinceMs: number | undefined;
  /** When the stream failed. Unlike `#staleSinceMs`, it ignores pauses and listings. */
  #interruptedSinceMs: number | undefined;
  #outageEndMs = Number.NEGATIVE_INFINITY;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#staleSinceMs = clock.nowMs();
  }

  get staleForMs(): number {
    return this.#staleSinceMs === undefined ? 0 : this.#clock.nowMs() - this.#staleSinceMs;
  }

  /** 0 during an outage, and `Infinity` if there has been none. */
  get sinceOutageMs(): number {
    const nowMs = this.#clock.nowMs();
    return nowMs - (this.#interruptedSinceMs ?? nowMs) >= minOutageMs ? 0 : nowMs - this.#outageEndMs;
  }

  onLive(): void {
    if (this.sinceOutageMs === 0) this.#outageEndMs = this.#clock.nowMs();
    this.#interruptedSinceMs = undefined;
    this.#staleSinceMs = undefined;
  }

  onDetached(): void {
    this.#staleSinceMs ??= this.#clock.nowMs();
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

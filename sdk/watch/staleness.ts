// Tracks for how long a watch has not been current, and when the cause was last an outage of the cluster.
import { monotonicMs } from "../internal/abort.ts";

/** A shorter interruption is a reconnect or a leader change, which no lease notices. */
const minOutageMs = 1000;

export class Staleness {
  /** Undefined while the watch is connected. */
  #staleSinceMs: number | undefined = monotonicMs();
  /** When the stream failed. Unlike `#staleSinceMs`, it ignores pauses and listings. */
  #interruptedSinceMs: number | undefined;
  #outageEndMs = Number.NEGATIVE_INFINITY;

  get staleForMs(): number {
    return this.#staleSinceMs === undefined ? 0 : monotonicMs() - this.#staleSinceMs;
  }

  /** 0 during an outage, and `Infinity` if there has been none. */
  get sinceOutageMs(): number {
    const nowMs = monotonicMs();
    return nowMs - (this.#interruptedSinceMs ?? nowMs) >= minOutageMs ? 0 : nowMs - this.#outageEndMs;
  }

  onLive(): void {
    if (this.sinceOutageMs === 0) this.#outageEndMs = monotonicMs();
    this.#interruptedSinceMs = undefined;
    this.#staleSinceMs = undefined;
  }

  onDetached(): void {
    this.#staleSinceMs ??= monotonicMs();
  }

  onInterrupted(): void {
    this.#interruptedSinceMs ??= monotonicMs();
    this.onDetached();
  }

  /** A replaced store has lost leases, however short the interruption was. */
  onStoreReplaced(): void {
    this.#outageEndMs = monotonicMs();
    this.onDetached();
  }
}

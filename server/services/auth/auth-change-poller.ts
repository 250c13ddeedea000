// Polls for auth changes, so that long-lived streams can be authorized again.

import type { Clock, Timer } from "../../../lib/time/clock.ts";
import type { AuthStore } from "../../core/state/auth/auth-store.ts";

/** Reauthorizes everything that a subscriber has open, yielding after each item. */
export type Recheck = () => Iterable<void>;

/** Poll interval. It only bounds when an idle watcher is cancelled: events are authorized again when they are sent. */
const pollIntervalMs = 250;
/** Maximum number of checks per event loop iteration. */
const maxChecksPerTurn = 2000;

export class AuthChangePoller {
  readonly #auth: AuthStore;
  readonly #clock: Clock;
  readonly #subscribers = new Set<Recheck>();
  #timer: Timer | undefined;
  /** Whether a pass over the subscribers is in progress. A pass can span several event loop iterations. */
  #isWalking = false;
  #seen: string;

  constructor(auth: AuthStore, clock: Clock) {
    this.#auth = auth;
    this.#clock = clock;
    this.#seen = this.#authState();
  }

  /** Calls `recheck` after auth changes. Returns a function that unsubscribes. */
  subscribe(recheck: Recheck): () => void {
    if (this.#subscribers.size === 0) this.#seen = this.#authState();
    this.#subscribers.add(recheck);
    this.#schedulePoll();
    return () => {
      this.#subscribers.delete(recheck);
      if (this.#subscribers.size > 0) return;
      this.#timer?.cancel();
      this.#timer = undefined;
    };
  }

  #schedulePoll(): void {
    if (this.#isWalking || this.#subscribers.size === 0) return;
    this.#timer ??= this.#clock.setTimer(pollIntervalMs, () => this.#poll());
  }

  #authState(): string {
    return `${this.#auth.isEnabled} ${this.#auth.revision}`;
  }

  #poll(): void {
    this.#timer = undefined;
    const now = this.#authState();
    if (now === this.#seen) {
      this.#schedulePoll();
      return;
    }
    this.#seen = now;
    this.#isWalking = true;
    this.#walk(this.#all());
  }

  *#all(): Generator<void> {
    for (const recheck of [...this.#subscribers]) if (this.#subscribers.has(recheck)) yield* recheck();
  }

  #walk(checks: Generator<void>): void {
    for (let count = 0; count < maxChecksPerTurn; count++) {
      if (checks.next().done !== true) continue;
      this.#isWalking = false;
      this.#schedulePoll();
      return;
    }
    this.#clock.nextTurn(() => this.#walk(checks));
  }
}

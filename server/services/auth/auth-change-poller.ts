// Tells whoever holds something open that accounts were changed, so that it looks again whether it still may.
import type { Clock, Timer } from "../../lib/clock.ts";
import type { AuthStore } from "../../state/auth/auth-store.ts";

/** Looks at all that it holds open, and yields after each. */
export type Recheck = () => Iterable<void>;

/** Poll interval. It only bounds when an idle watcher is cancelled: events are authorized again when they are sent. */
const pollIntervalMs = 250;
/** Looks in one turn of the event loop. */
const maxChecksPerTurn = 2000;

export class AuthChangePoller {
  readonly #auth: AuthStore;
  readonly #clock: Clock;
  readonly #subscribers = new Set<Recheck>();
  #timer: Timer | undefined;
  /** All who hold something are looked at, over several turns. */
  #isWalking = false;
  #seen: string;

  constructor(auth: AuthStore, clock: Clock) {
    this.#auth = auth;
    this.#clock = clock;
    this.#seen = this.#authState();
  }

  /** Calls `recheck` after every change of accounts, until the function that it returns is called. */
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

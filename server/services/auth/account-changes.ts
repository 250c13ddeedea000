// Tells whoever holds something open that accounts were changed, so that it looks again whether it still may.
import type { Clock, Timer } from "../../lib/clock.ts";
import type { AuthStore } from "../../state/auth/auth-store.ts";

/** Looks at all that it holds open, and yields after each. */
export type LookAgain = () => Iterable<void>;

/** Poll interval. It only bounds when an idle watcher is cancelled: events are authorized again when they are sent. */
const lookMs = 250;
/** Looks in one turn of the event loop. */
const looksMax = 2000;

export class AccountChanges {
  readonly #auth: AuthStore;
  readonly #clock: Clock;
  readonly #holders = new Set<LookAgain>();
  #timer: Timer | undefined;
  /** All who hold something are looked at, over several turns. */
  #isWalking = false;
  #seen: string;

  constructor(auth: AuthStore, clock: Clock) {
    this.#auth = auth;
    this.#clock = clock;
    this.#seen = this.#now();
  }

  /** Calls `lookAgain` after every change of accounts, until the function that it returns is called. */
  follow(lookAgain: LookAgain): () => void {
    if (this.#holders.size === 0) this.#seen = this.#now();
    this.#holders.add(lookAgain);
    this.#wait();
    return () => {
      this.#holders.delete(lookAgain);
      if (this.#holders.size > 0) return;
      this.#timer?.cancel();
      this.#timer = undefined;
    };
  }

  #wait(): void {
    if (this.#isWalking || this.#holders.size === 0) return;
    this.#timer ??= this.#clock.setTimer(lookMs, () => this.#look());
  }

  #now(): string {
    return `${this.#auth.isEnabled} ${this.#auth.revision}`;
  }

  #look(): void {
    this.#timer = undefined;
    const now = this.#now();
    if (now === this.#seen) {
      this.#wait();
      return;
    }
    this.#seen = now;
    this.#isWalking = true;
    this.#walk(this.#all());
  }

  *#all(): Generator<void> {
    for (const lookAgain of [...this.#holders]) if (this.#holders.has(lookAgain)) yield* lookAgain();
  }

  #walk(looks: Generator<void>): void {
    for (let count = 0; count < looksMax; count++) {
      if (looks.next().done !== true) continue;
      this.#isWalking = false;
      this.#wait();
      return;
    }
    this.#clock.nextTurn(() => this.#walk(looks));
  }
}

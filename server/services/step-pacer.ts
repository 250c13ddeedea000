// Spreads the steps of waiting calls over event loop iterations. The transport paces only the reading of requests, but one
// read, deletion or disconnect can make thousands of calls continue, and their promise callbacks would run without a break.

import type { Clock } from "../lib/clock.ts";
import { TenantQueue } from "../lib/collections/tenant-queue.ts";
import type { ConnectionInfo } from "../transport/call-context.ts";

export const maxStepsPerTurn = 16;

export class StepPacer {
  readonly #clock: Clock;
  readonly #isStopping: () => boolean;
  readonly #waiting = new TenantQueue<() => void>();
  #stepsInTurn = 0;

  /** @param isStopping Ends the pacing, because a shutdown has little time to delete the keys of waiters. */
  constructor(clock: Clock, isStopping: () => boolean) {
    this.#clock = clock;
    this.#isStopping = isStopping;
  }

  /** Resolves when a call may take its next step. Connections are served round-robin, each in FIFO order. */
  wait({ account }: ConnectionInfo): Promise<void> {
    return new Promise((resume) => {
      // The account identifies the connection, because each HTTP request has its own copy of the ConnectionInfo.
      this.#waiting.push(account, resume);
      this.#resumeSome();
    });
  }

  #resumeSome(): void {
    while (this.#stepsInTurn < maxStepsPerTurn || this.#isStopping()) {
      const resume = this.#waiting.shift();
      if (resume === undefined) return;
      if (this.#stepsInTurn === 0) this.#clock.nextTurn(() => this.#beginTurn());
      this.#stepsInTurn += 1;
      resume();
    }
  }

  #beginTurn(): void {
    this.#stepsInTurn = 0;
    this.#resumeSome();
  }
}

// Postpones responses that only lead to further requests, while the requests of other clients are queued.
//
// When a fleet connects, each process grants or renews its lease and creates its watches, and etcd's client creates them
// one at a time. Holding back a confirmation therefore holds back that client's next request, which keeps the input queue short.
import type { Clock } from "../lib/clock.ts";

/** The responses that pass in one event loop iteration. At least one does, so that none waits forever. */
const perTurn = { backlogged: 1, idle: 8 } as const;

export class BacklogGate {
  readonly #clock: Clock;
  readonly #isBacklogged: () => boolean;
  readonly #waiting: (() => void)[] = [];

  /** @param isBacklogged Returns whether input or output has exceeded its time slice. */
  constructor(clock: Clock, isBacklogged: () => boolean) {
    this.#clock = clock;
    this.#isBacklogged = isBacklogged;
  }

  /** Returns whether a response must wait. If so, calls `onTurn` once, in FIFO order, when it may be sent. */
  shouldPostpone(onTurn: () => void): boolean {
    if (this.#waiting.length === 0 && !this.#isBacklogged()) return false;
    if (this.#waiting.push(onTurn) === 1) this.#clock.nextTurn(this.#admit);
    return true;
  }

  readonly #admit = (): void => {
    const admitted = this.#waiting.splice(0, this.#isBacklogged() ? perTurn.backlogged : perTurn.idle);
    if (this.#waiting.length > 0) this.#clock.nextTurn(this.#admit);
    for (const onTurn of admitted) onTurn();
  };
}

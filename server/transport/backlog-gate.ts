// Postpones responses that only lead to further requests, while the requests of other clients are queued.
//
// When a fleet connects, each process grants or renews its lease and creates its watches, and etcd's client creates them
// one at a time. Holding back a confirmation therefore holds back that client's next request, which keeps the input queue short.
import type { Clock } from "../lib/clock.ts";
import { type Tenant, TenantQueue } from "../lib/collections/tenant-queue.ts";

/** The responses that pass in one event loop iteration. At least one does, so that none waits forever. */
const perTurn = { backlogged: 1, idle: 8 } as const;

export class BacklogGate {
  readonly #clock: Clock;
  readonly #isBacklogged: () => boolean;
  readonly #waiting = new TenantQueue<() => void>();

  /** @param isBacklogged Returns whether input or output has exceeded its time slice. */
  constructor(clock: Clock, isBacklogged: () => boolean) {
    this.#clock = clock;
    this.#isBacklogged = isBacklogged;
  }

  /** Returns whether a response must wait. If so, calls `onTurn` once, when it may be sent. */
  shouldPostpone(onTurn: () => void, tenant?: Tenant): boolean {
    if (this.#waiting.isEmpty && !this.#isBacklogged()) return false;
    if (this.#waiting.isEmpty) this.#clock.nextTurn(this.#admit);
    this.#waiting.push(tenant, onTurn);
    return true;
  }

  readonly #admit = (): void => {
    const count = this.#isBacklogged() ? perTurn.backlogged : perTurn.idle;
    const admitted: (() => void)[] = [];
    while (admitted.length < count && !this.#waiting.isEmpty) admitted.push(this.#waiting.shift()!);
    if (!this.#waiting.isEmpty) this.#clock.nextTurn(this.#admit);
    for (const onTurn of admitted) onTurn();
  };
}

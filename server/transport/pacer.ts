// Spreads work that becomes ready all at once over event loop iterations, so that requests, lease renewals and Raft messages
// are served in between. Tenants take turns, each in FIFO order. An idle member adds no delay.

import { type Tenant, TenantQueue } from "../../lib/collections/tenant-queue.ts";
import type { Clock } from "../../lib/time/clock.ts";

/** How many turns a {@link Pacer} gives. */
interface Allowance {
  /** Returns the turns that may be taken without waiting, while the queue is empty. */
  immediate(): number;
  /** Returns the turns for the queue in this iteration, given the duration of the previous one. */
  queued(elapsedMs: number): number;
  /** Whether the count of turns restarts in every iteration. Default: only after a wait, which saves a callback. */
  readonly resetsEachIteration?: boolean;
}

export class Pacer {
  /** Counts the iterations in which the queue was served. A turn is valid only in its own round. */
  round = 0;
  readonly #clock: Clock;
  readonly #allowance: Allowance;
  readonly #waiting = new TenantQueue<{ readonly turns: number; readonly onTurn: () => void }>();
  #usedTurns = 0;
  /** Set while the next round is scheduled. */
  #scheduledMs: number | undefined;

  constructor(clock: Clock, allowance: Allowance) {
    this.#clock = clock;
    this.#allowance = allowance;
  }

  /** Whether work would have to wait even if there were no other. */
  get isBlocked(): boolean {
    return this.#allowance.immediate() === 0;
  }

  /** Returns whether the caller gets its turn now. If not, it must {@link enqueue}. */
  tryAdmit(turns = 1): boolean {
    if (!this.#waiting.isEmpty || this.#usedTurns >= this.#allowance.immediate()) return false;
    this.#use(turns);
    return true;
  }

  /** Calls `onTurn` once, in a later iteration. */
  enqueue(tenant: Tenant, onTurn: () => void, turns = 1): void {
    this.#schedule();
    this.#waiting.push(tenant, { turns, onTurn });
  }

  /** Resolves when the caller has its turn. */
  wait(tenant: Tenant): Promise<void> {
    return this.tryAdmit() ? Promise.resolve() : new Promise((resolve) => this.enqueue(tenant, resolve));
  }

  #use(turns: number): void {
    this.#usedTurns += turns;
    if (this.#allowance.resetsEachIteration) this.#schedule();
  }

  #schedule(): void {
    if (this.#scheduledMs !== undefined) return;
    this.#scheduledMs = this.#clock.nowMs();
    this.#clock.nextTurn(this.#admit);
  }

  readonly #admit = (): void => {
    const maxTurns = this.#allowance.queued(this.#clock.nowMs() - this.#scheduledMs!);
    const admitted: (() => void)[] = [];
    this.round++;
    this.#scheduledMs = undefined;
    this.#usedTurns = 0;
    while (this.#usedTurns < maxTurns && !this.#waiting.isEmpty) {
      const { turns, onTurn } = this.#waiting.shift()!;
      this.#use(turns);
      admitted.push(onTurn);
    }
    if (!this.#waiting.isEmpty) this.#schedule();
    for (const onTurn of admitted) onTurn();
  };
}

/** Limits the unwritten output. The slab pool retains the same amount. */
const maxOutputBytes = 4 * 1024 * 1024;
/** Bytes that a connection may send per turn (one slab). A larger message counts as several turns. */
export const turnBytes = 32 * 1024;
/** A turn takes about 0.1 ms, so `perMs` of the previous iteration leaves fan-out a share of a saturated event loop. */
const fanOutTurns = { min: 8, perMs: 2 } as const;

/**
 * One watch event can wake thousands of connections, and each costs a socket write and an output buffer. While they wait, events
 * stay in the watch queues, where they are shared, and where later events join them: the busier the member is, the more events
 * each write carries. The wait never depends on a client: output leaves the buffers whether or not the socket's peer reads.
 *
 * @param unwrittenBytes Returns the memory of all output buffers. Default: output is written immediately.
 */
export const fanOutAllowance = (unwrittenBytes = () => 0): Allowance => ({
  immediate: () => (unwrittenBytes() < maxOutputBytes ? fanOutTurns.min : 0),
  queued: (elapsedMs) =>
    Math.min(Math.max(fanOutTurns.min, elapsedMs * fanOutTurns.perMs), (maxOutputBytes - unwrittenBytes()) / turnBytes),
});

/**
 * When a fleet connects, each process creates its watches, and etcd's client creates them one at a time. Holding back a
 * confirmation therefore holds back that client's next request, which keeps the input queue short. At least one passes in each
 * iteration, so that none waits forever.
 *
 * @param isBacklogged Returns whether input or output has exceeded its time slice.
 */
export const confirmationAllowance = (isBacklogged: () => boolean): Allowance => ({
  immediate: () => (isBacklogged() ? 0 : Infinity),
  queued: () => (isBacklogged() ? 1 : 8),
});

export const maxStepsPerTurn = 16;

/**
 * One read, deletion or disconnect can make thousands of waiting calls continue, and their promise callbacks would run without a
 * break. Their tenant is the connection's account, because each HTTP request has its own copy of the ConnectionInfo.
 *
 * @param isStopping Ends the pacing, because a shutdown has little time to delete the keys of waiters.
 */
export function stepAllowance(isStopping = () => false): Allowance {
  const steps = (): number => (isStopping() ? Infinity : maxStepsPerTurn);
  return { immediate: steps, queued: steps, resetsEachIteration: true };
}

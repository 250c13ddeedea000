// A distributed FIFO mutex. The key layout matches `etcdctl lock` and etcd's Go and Java clients, so they interoperate.

import type { CallOptions, Client } from "../../sdk/index.ts";
import { checkOptions } from "../../sdk/internal/options.ts";
import { noteUse } from "../internal/denial-advice.ts";
import type { RecipeOptions } from "../options.ts";
import type { Claim } from "../ownership/acquire.ts";
import { describeHolder, type LockContender, toLockContender } from "../ownership/contenders.ts";
import { waiterSpecOf } from "../ownership/lock-kinds.ts";
import { readLockState } from "../ownership/lock-state.ts";
import { type Sessions, sessionsOf } from "../session/session-source.ts";
import { Lockable } from "./lockable.ts";

/** Options of {@link Mutex}, {@link ReadWriteLock} and the recipes that are built on locks. */
export interface LockOptions extends RecipeOptions {
  /** A label stored with the holder's host name and process ID, returned by {@link Mutex.inspect}. */
  readonly label?: string | undefined;
}

/**
 * A distributed mutex.
 *
 * The lock is backed by a lease. If the lease expires, it cannot stop a paused holder or a request already in flight.
 * For strict mutual exclusion, write to this store through {@link HeldLock.commit}, and pass
 * the fencing `token` to external resources, which must reject tokens lower than the highest they have seen.
 * A read-modify-write must also store its token when it reads, or an earlier holder can still write in between.
 *
 * The wait queue is stored under `<name>/`. Do not store data there: etcdctl and Go clients would wait on it forever.
 *
 * @example
 * const mutex = new Mutex(client, "locks/orders/42");
 * await using lock = await mutex.acquire({ timeout: "5s" });
 * await lock.commit(client.txn().then(op.put("orders/42/state", "shipped")));
 *
 * @example Fencing an external write that depends on no read
 * await new Mutex(client, "locks/report").runExclusive(async ({ token, signal }) => {
 *   await fetch("https://storage.example/report", { method: "PUT", headers: { fence: `${token}` }, signal });
 * });
 */
export class Mutex extends Lockable {
  readonly #sessions: Sessions;
  readonly #label: string | undefined;

  /** Sends no requests. `name` must not be empty. */
  constructor(client: Client, name: string, options: LockOptions = {}) {
    super(name);
    checkOptions(options, ["session", "label"], "Mutex");
    this.#sessions = sessionsOf(client, options.session);
    noteUse(client, "locks", name);
    this.#label = options.label;
  }

  /** Returns the holder and the waiters without joining the queue. */
  async inspect(options: CallOptions = {}): Promise<{
    /** The store revision that this reflects. */
    readonly revision: bigint;
    /** The current holder, or the first of those who share the name as another kind of lock; `undefined` if it is free. */
    readonly holder: LockContender | undefined;
    /** The waiters, in acquisition order. */
    readonly waiters: readonly LockContender[];
  }> {
    const { revision, holders, waiters } = await readLockState(this.#sessions.client, this.name, options);
    return { revision, holder: holders[0] && toLockContender(holders[0]), waiters: waiters.map(toLockContender) };
  }

  /** @internal */
  protected claim(): Claim {
    return {
      kind: "lock",
      name: this.name,
      sessions: this.#sessions,
      // The key shows the label of its holder.
      batchGroup: this.#label ?? "",
      place: (leaseId) => waiterSpecOf(this.name, leaseId),
      value: () => describeHolder(this.#sessions.client, this.#label),
    };
  }
}

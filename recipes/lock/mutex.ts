// A lock: one holder at a time in the whole cluster, in the order in which they asked. Interoperates with etcdctl and
// with Go's and Java's clients, whose layout it uses.
import type { Client } from "../../sdk/index.ts";
import type { Claim } from "../internal/ownership/acquire.ts";
import {
  describeHolder,
  type LockContender,
  listContenders,
  placeOf,
  toLockContender,
} from "../internal/ownership/contenders.ts";
import { type SessionInit, type Sessions, sessionsOf } from "../session/session-source.ts";
import { Lockable } from "./lockable.ts";

export interface MutexOptions {
  /** The session to hold it under. Default: the one that the recipes of the client share. */
  readonly session?: SessionInit | undefined;
  /** What {@link Mutex.inspect} says about the holder beside host and process. */
  readonly label?: string | undefined;
}

export interface LockInspection {
  readonly revision: bigint;
  readonly holder: LockContender | undefined;
  /** Those who wait, in the order in which they will get it. */
  readonly waiters: readonly LockContender[];
}

/**
 * A lock by name.
 *
 * It is a lease with a queue: it keeps programs from doing something at the same time as long as they run and can talk
 * to the cluster, and it does not stop a program that was paused, or a request that is still on its way, when the lease
 * ends meanwhile. So write with it: to this store through {@link HeldLock.commit} or {@link HeldLock.guard}, elsewhere
 * with the `token`, to something that refuses smaller tokens than it has seen.
 *
 * Its queue lies below `<name>/`. Keep data elsewhere: etcdctl and clients in Go would wait behind it for ever.
 *
 * @example
 * const mutex = new Mutex(client, "locks/orders/42");
 * await using lock = await mutex.acquire({ timeout: "5s" });
 * await lock.commit(client.txn().then(op.put("orders/42/state", "shipped")));
 *
 * @example A resource elsewhere, which must refuse tokens that are smaller than the greatest it has seen
 * await new Mutex(client, "locks/report").runExclusive(async ({ token, signal }) => {
 *   await fetch("https://storage.example/report", { method: "PUT", headers: { fence: `${token}` }, signal });
 * });
 */
export class Mutex extends Lockable {
  readonly #client: Client;
  readonly #sessions: Sessions;
  readonly #label: string | undefined;

  /** Nothing is sent before the first call. */
  constructor(client: Client, name: string, options: MutexOptions = {}) {
    super(name);
    this.#client = client;
    this.#sessions = sessionsOf(client, options.session);
    this.#label = options.label;
  }

  /** Who holds the lock and who waits for it, without taking part. */
  async inspect(options: { readonly signal?: AbortSignal } = {}): Promise<LockInspection> {
    const { revision, contenders } = await listContenders(this.#client, this.name, options);
    const [holder, ...waiters] = contenders.map(toLockContender);
    return { revision, holder, waiters };
  }

  protected claim(): Claim {
    return {
      kind: "lock",
      name: this.name,
      sessions: this.#sessions,
      place: (leaseId) => placeOf(this.name, leaseId),
      value: () => describeHolder(this.#label),
    };
  }
}

// A distributed read-write lock that interoperates with the `RWMutex` of etcd's Go recipes.
//   readers   <name>/read/read-<lease>-<random>
//   writers   <name>/write/write-<lease>-<random>
// Other client libraries recognize these keys by their prefixes, and we recognize theirs the same way.

import type { CallOptions, Client } from "../../sdk/index.ts";
import { checkOptions } from "../../sdk/internal/options.ts";
import { noteUse } from "../internal/denial-advice.ts";
import type { Claim } from "../ownership/acquire.ts";
import {
  checkedName,
  describeHolder,
  type LockContender,
  toLockContender,
  uniquePart,
} from "../ownership/contenders.ts";
import { exclusiveQueue, otherKindsOf, type Side } from "../ownership/lock-kinds.ts";
import { readLockState } from "../ownership/lock-state.ts";
import type { WaiterSpec } from "../ownership/waiter-spec.ts";
import { type Sessions, sessionsOf } from "../session/session-source.ts";
import { Lockable } from "./lockable.ts";
import type { LockOptions } from "./mutex.ts";

/**
 * A distributed read-write lock: any number of readers, or one writer.
 *
 * The lock is fair: a reader waits for writers that arrived earlier, so writers are not starved. It cannot be upgraded:
 * acquiring the write lock while holding the read lock deadlocks. As with {@link Mutex}, protect writes with
 * {@link HeldLock.commit} or the fencing token.
 *
 * @example
 * const catalog = new ReadWriteLock(client, "locks/catalog");
 * const price = await catalog.read.runExclusive(() => client.kv.get("catalog/price"));
 * await catalog.write.runExclusive((lock) => lock.commit(client.txn().then(op.put("catalog/price", "12"))));
 */
export class ReadWriteLock {
  /** The name given at creation, from which the keys in the store are derived. */
  readonly name: string;
  /** The shared side of the lock. */
  readonly read: Lockable;
  /** The exclusive side of the lock. */
  readonly write: Lockable;
  readonly #client: Client;

  /** Sends no requests. `name` must not be empty. */
  constructor(client: Client, name: string, options: LockOptions = {}) {
    checkOptions(options, ["session", "label"], "ReadWriteLock");
    this.name = checkedName(name);
    this.#client = client;
    const sessions = sessionsOf(client, options.session);
    noteUse(client, "locks", name);
    this.read = new LockSide(sessions, name, "read", options.label);
    this.write = new LockSide(sessions, name, "write", options.label);
  }

  /** Returns the holders and the waiters without joining the queue. */
  async inspect(options: CallOptions = {}): Promise<{
    /** The store revision that this reflects. */
    readonly revision: bigint;
    /** The current readers. */
    readonly readers: readonly LockContender[];
    /** The current writer, if any. A contender of another kind of lock counts as a writer. */
    readonly writer: LockContender | undefined;
    /** The waiters, in arrival order. A session's second writer and the calls after it wait in-process, unlisted. */
    readonly waiters: readonly (LockContender & { readonly mode: "read" | "write" })[];
  }> {
    const { revision, holders, waiters } = await readLockState(this.#client, this.name, options);
    const withMode = (entry: (typeof waiters)[number]) =>
      ({ ...toLockContender(entry), mode: entry.kind === "read" ? "read" : "write" }) as const;
    const held = holders.map(withMode);
    const readers = held.filter(({ mode }) => mode === "read");
    return { revision, readers, writer: held.find(({ mode }) => mode === "write"), waiters: waiters.map(withMode) };
  }
}

/** One side of a read-write lock. */
class LockSide extends Lockable {
  readonly #sessions: Sessions;
  readonly #side: Side;
  readonly #label: string | undefined;

  constructor(sessions: Sessions, name: string, side: Side, label: string | undefined) {
    super(name);
    this.#sessions = sessions;
    this.#side = side;
    this.#label = label;
  }

  protected claim(): Claim {
    const { name } = this;
    const side = this.#side;
    const writers = `${name}/write/`;
    return {
      kind: `${side} lock`,
      name,
      sessions: this.#sessions,
      ...(side === "write"
        ? { localLimit: { name: writers, count: 1 }, batchGroup: this.#label ?? "" }
        : { yieldsTo: writers }),
      place: (leaseId): WaiterSpec => ({
        name,
        key: `${name}/${side}/${side}-${uniquePart(this.#sessions.client, leaseId)}`,
        // Readers wait for all earlier keys but those of readers; writers wait for all earlier keys.
        queue: exclusiveQueue(name, { prefix: side === "read" ? `${name}/write` : `${name}/` }),
        otherKinds: side === "read" ? otherKindsOf(name, side) : [],
      }),
      value: () => describeHolder(this.#sessions.client, this.#label),
    };
  }
}

// A lock that many may hold for reading or one for writing. Interoperates with the read-write locks of etcd's Go recipes.
//   readers   <name>/read/read-<lease>-<random>
//   writers   <name>/write/write-<lease>-<random>
// The names begin the way that other languages' clients look for; theirs are recognised by the same beginning.
import type { Client } from "../../sdk/index.ts";
import type { Claim } from "../internal/ownership/acquire.ts";
import {
  checkedName,
  describeHolder,
  isSessionKey,
  type LockContender,
  listKeys,
  uniquePart,
} from "../internal/ownership/contenders.ts";
import type { KeyWithLease, Place } from "../internal/ownership/waiter-spec.ts";
import { type Sessions, sessionsOf } from "../session/session-source.ts";
import { Lockable } from "./lockable.ts";
import type { MutexOptions } from "./mutex.ts";

type Side = "read" | "write";

export interface ReadWriteLockInspection {
  readonly revision: bigint;
  /** Those who read now. */
  readonly readers: readonly LockContender[];
  /** Who writes now. */
  readonly writer: LockContender | undefined;
  /** Those who wait, in the order in which they came. */
  readonly waiters: readonly (LockContender & { readonly mode: Side })[];
}

/**
 * A read-write lock by name: any number of readers at a time, or one writer.
 *
 * It is fair: whoever wants to read waits for writers that came before, so writers are not starved. A reader that wants to
 * write has to release first; asking for both at once waits for itself for ever. What holds for {@link Mutex} holds here:
 * write with {@link HeldLock.commit}, or with the token.
 *
 * @example
 * const catalogue = new ReadWriteLock(client, "locks/catalogue");
 * const price = await catalogue.read.runExclusive(() => client.kv.get("catalogue/price"));
 * await catalogue.write.runExclusive((lock) => lock.commit(client.txn().then(op.put("catalogue/price", "12"))));
 */
export class ReadWriteLock {
  readonly name: string;
  /** To hold it together with other readers. */
  readonly read: Lockable;
  /** To hold it alone. */
  readonly write: Lockable;
  readonly #client: Client;

  /** Nothing is sent before the first call. */
  constructor(client: Client, name: string, options: MutexOptions = {}) {
    this.name = checkedName(name);
    this.#client = client;
    const sessions = sessionsOf(client, options.session);
    this.read = new LockSide(sessions, name, "read", options.label);
    this.write = new LockSide(sessions, name, "write", options.label);
  }

  /** Who holds the lock and who waits for it, without taking part. */
  async inspect(options: { readonly signal?: AbortSignal } = {}): Promise<ReadWriteLockInspection> {
    const { revision, keys } = await listKeys(this.#client, `${this.name}/`, options);
    const contenders = keys.flatMap(({ info, contender }) => {
      const side = sideOf(this.name, info);
      return side === undefined ? [] : [{ ...contender, mode: side }];
    });
    const first = contenders.findIndex(({ mode }) => mode === "write");
    const readers = first === -1 ? contenders : contenders.slice(0, first);
    const [next, ...others] = contenders.slice(readers.length);
    const writer = readers.length === 0 ? next : undefined;
    const waiters = writer === undefined && next !== undefined ? [next, ...others] : others;
    return { revision, readers, writer, waiters };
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
    return {
      kind: `${side} lock`,
      name,
      sessions: this.#sessions,
      place: (leaseId): Place => ({
        name,
        key: `${name}/${side}/${side}-${uniquePart(leaseId)}`,
        // Readers wait for writers, writers for everybody.
        rivals: { prefix: side === "read" ? `${name}/write` : `${name}/` },
        isRival: (info) => sideOf(name, info) !== undefined,
        capacity: 1,
      }),
      value: () => describeHolder(this.#label),
    };
  }
}

/** Our keys, Go's, and those of others that have no folders. Not `writers/...`, nor a lock that is called `write`. */
const contenderForm = /^(read|write)(?:-|\/\1-|\/\d+$)/;

/** What a key of the lock stands for; `undefined` if it is none of its keys. */
function sideOf(name: string, info: KeyWithLease): Side | undefined {
  const [, side] = (isSessionKey(info) && contenderForm.exec(info.key.slice(name.length + 1))) || [];
  return side as Side | undefined;
}

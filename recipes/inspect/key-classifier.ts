// Infers the recipe that a key belongs to from the key layouts of the recipes and of etcd's other clients. The store has
// no index of them. This is a heuristic for tools: any application can use the same layouts.

import { formatLeaseId } from "../../sdk/for-recipes.ts";

export interface RecipeKey {
  /**
   * - `lock`: also an election, which differs only in its values.
   * - `flatLock`: a lock that is a single key.
   * - `queue`: the state of a queue, which excludes each `readyItem`.
   * - `job`: a record of a schedule or singleton.
   * - `receipt`: an idempotency key.
   */
  readonly kind:
    | "lock"
    | "flatLock"
    | "readWriteLock"
    | "semaphore"
    | "barrier"
    | "message"
    | "queue"
    | "readyItem"
    | "shards"
    | "job"
    | "receipt";
  readonly name: string;
  /** The side of a read-write lock. */
  readonly wants: "read" | "write" | undefined;
}

/**
 * The first match counts, and the group `lease` must be the key's lease ID. Keys are untrusted and can be as long as a
 * request, so the patterns must not backtrack excessively.
 */
type Forms = readonly (readonly [RecipeKey["kind"], RegExp])[];

/** Must precede the other forms, because the ID of a shard can be any text. */
const shards = /^(?<name>.+?)\/\/shards\//s;
const queueState =
  /^(?:__)?(?<name>.+?)\/\/(?:queue$|claiming\/pause$|(?:delayed|claimed|claims|poison|reasons|ids|tail)\/)/s;
/** The locks of Python clients. Those of Node.js clients have arbitrary keys, like application data. */
const flatLock = /^(?<name>(?:\/locks\/|\/tooz\/locks).+)$/s;

const leasedForms: Forms = [
  ["shards", shards],
  ["lock", /^(?<name>.+)\/(?<lease>[^/]+)$/s],
  ["queue", queueState],
  ["job", /^(?<name>.+)\/\/job\/instances\/i-\w+$/s],
  ["readWriteLock", /^(?<name>.+)\/(?<wants>read|write)\/(?:\k<wants>-[^/]*|\d+)$/s],
  // One Kotlin library omits the subprefixes.
  ["readWriteLock", /^(?<name>.+)\/(?<wants>read|write)-[^/]*$/s],
  ["semaphore", /^(?<name>.+)\/holders\/[^/]+$/s],
  ["barrier", /^(?<name>.+)\/waiters\/(?<lease>\w+)-[^/]+$/s],
  ["message", /^(?<name>.+)\/messages\/n-(?<lease>\w+)-[^/]+$/s],
  ["receipt", /^(?<name>.+)\/receipts\/(?:turns\/)?(?<lease>\w+)-[^/]+$/s],
  ["receipt", /^(?:__)?(?<name>.+)\/\/writers\/(?<lease>\w+)-[^/]+$/s],
  ["flatLock", flatLock],
];

const unleasedForms: Forms = [
  ["shards", shards],
  ["job", /^(?<name>.+)\/\/job\/(?:history|control\/(?:pause|request|resumed|slots\/\d+-\d+))$/s],
  ["readyItem", /^(?<name>.+)\/\d{5}\/\d{16}(?:[-=][^/]+)?$/s],
  ["queue", queueState],
  // Go's producers write only a key per priority.
  ["queue", /^__(?<name>.+)\/\d{5}$/s],
];

/** Returns `undefined` for plain data, and for keys that only their value identifies, such as service instances. */
export function classifyKey(key: string, leaseId: bigint): RecipeKey | undefined {
  for (const [kind, form] of leaseId === 0n ? unleasedForms : leasedForms) {
    const { name, lease, wants } = form.exec(key)?.groups ?? {};
    // Go, etcdctl, Java, Rust and the recipes write the lease ID in hex. Node.js elections use decimal.
    if (lease !== undefined && lease !== formatLeaseId(leaseId) && lease !== String(leaseId)) continue;
    if (name !== undefined) return { kind, name, wants: wants as RecipeKey["wants"] };
  }
  return undefined;
}

/** Reports whether a lock with this name is stored as a single key. */
export const isFlatLock = (name: string): boolean => flatLock.test(name);

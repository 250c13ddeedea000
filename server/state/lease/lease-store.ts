// The replicated half of leases: which exist, how long they live, which keys hang on them. It has no clock: when a
// lease ends is the leader's business (replica/lessor.ts), and reaches this store as a command like any other.
//
//   lease row (table leases):  granted seconds 8, remaining seconds at the last checkpoint 8, crc 4
//   key row (table leaseKeys): the row's key says it all
import { assert } from "../../lib/assert.ts";
import { type ByteString, uint48FromByteString, uint48ToByteString } from "../../lib/byte-string.ts";
import { crc32, crc32OfByteString } from "../../lib/crc32.ts";
import type { Backend } from "../../storage/backend.ts";
import { CorruptRecordError } from "../errors.ts";
import type { KeyInterval } from "../key-range.ts";
import { checkKeyRow, encodeKeyRow } from "../key-row.ts";
import { clamp, type KeySpace, segmentBytes } from "../mvcc/key-space.ts";
import { sortInSteps } from "../sort-in-steps.ts";
import type { Steps, WorkBudget } from "../work-budget.ts";

/** Longest TTL that may be granted, as in etcd. */
export const leaseTtlSecondsMax = 9_000_000_000;

export interface Lease {
  readonly id: bigint;
  readonly ttlSeconds: number;
  /** What was left when the leader last said so; the full TTL until it does. A new leader counts from here. */
  readonly remainingTtlSeconds: number;
}

const leaseRowBytes = 20;
const leaseRowCrcAt = 16;

export class LeaseStore {
  readonly #backend: Backend;
  readonly #keySpace: KeySpace;
  readonly #leases = new Map<bigint, Lease>();
  readonly #trackers = new Set<{ readonly id: bigint; readonly keys: Set<ByteString> }>();

  constructor(backend: Backend, keySpace: KeySpace) {
    this.#backend = backend;
    this.#keySpace = keySpace;
    this.reload();
  }

  /** Takes up what the table holds: at the start, and when a snapshot has replaced it. */
  reload(): void {
    this.#leases.clear();
    for (const { key, value } of this.#backend.scan("leases", "", undefined)) {
      const lease = decodeLeaseRow(key, value);
      this.#leases.set(lease.id, lease);
    }
  }

  get(id: bigint): Lease | undefined {
    return this.#leases.get(id);
  }

  has(id: bigint): boolean {
    return this.#leases.has(id);
  }

  /** All leases, in the order they were granted or loaded. */
  list(): IterableIterator<Lease> {
    return this.#leases.values();
  }

  get size(): number {
    return this.#leases.size;
  }

  grant(id: bigint, ttlSeconds: number): Lease {
    assert(!this.#leases.has(id), () => `lease ${id} was granted twice`);
    const lease = { id, ttlSeconds, remainingTtlSeconds: ttlSeconds };
    this.#leases.set(id, lease);
    this.#backend.insert("leases", leaseKeyOf(id), encodeLeaseRow(lease));
    return lease;
  }

  /** Forgets a lease. Its keys must be detached before the next flush. */
  remove(id: bigint): void {
    assert(this.#leases.delete(id), () => `lease ${id} does not exist`);
    this.#backend.remove("leases", leaseKeyOf(id));
  }

  checkpoint(id: bigint, remainingTtlSeconds: number): void {
    const lease = this.#leases.get(id);
    // The lease may have gone between the leader's proposal and now.
    if (lease === undefined) return;
    const updated = { ...lease, remainingTtlSeconds };
    this.#leases.set(id, updated);
    this.#backend.replace("leases", leaseKeyOf(id), encodeLeaseRow(updated));
  }

  /** Attaches a key that is attached to no lease now. */
  attach(id: bigint, key: ByteString): void {
    const rowKey = this.#keyRowOf(id, key);
    this.#backend.insert("leaseKeys", rowKey, encodeKeyRow(rowKey));
  }

  /** Detaches a key that is attached to this lease. */
  detach(id: bigint, key: ByteString): void {
    this.#backend.remove("leaseKeys", this.#keyRowOf(id, key));
    for (const tracker of this.#trackers) if (tracker.id === id) tracker.keys.add(key);
  }

  /** Notes the keys that are detached from a lease from now on, for whoever reads its keys in steps, until `stop`. */
  trackDetached(id: bigint): { readonly keys: ReadonlySet<ByteString>; stop(): void } {
    const tracker = { id, keys: new Set<ByteString>() };
    this.#trackers.add(tracker);
    return { keys: tracker.keys, stop: () => void this.#trackers.delete(tracker) };
  }

  /** Keys attached to a lease, in byte order. */
  *keysOf(id: bigint, budget: WorkBudget): Steps<readonly ByteString[]> {
    const keys: ByteString[] = [];
    let from: ByteString | undefined = leaseKeyOf(id);
    while (from !== undefined) {
      const chunk = this.#readKeys(id, from, budget.rowsLeft);
      for (const key of chunk.keys) keys.push(key);
      from = chunk.next;
      if (budget.spend(chunk.keys.length)) yield;
    }
    return hasLongKey(keys) ? yield* sortInSteps(keys, compareKeys, budget) : keys;
  }

  /** The same where there are at most `keysMax`; undefined where there are more. */
  fewKeysOf(id: bigint, keysMax: number): readonly ByteString[] | undefined {
    const { keys, next } = this.#readKeys(id, leaseKeyOf(id), keysMax);
    if (next !== undefined) return undefined;
    return hasLongKey(keys) ? keys.sort(compareKeys) : keys;
  }

  /** Whether a lease has a key in one of these intervals: some look-ups for each, however many keys it has. */
  hasKeyIn(id: bigint, intervals: readonly KeyInterval[]): boolean {
    const lease = leaseKeyOf(id);
    let prefix = 0;
    for (;;) {
      const location = lease + uint48ToByteString(prefix);
      const end = lease + uint48ToByteString(prefix + 1);
      const start = prefix === 0 ? "" : this.#keySpace.expand(prefix);
      for (const interval of intervals) {
        const rest = restOf(interval, start);
        if (rest === undefined) continue;
        const to = rest.to === undefined ? end : location + clamp(rest.to);
        if (this.#backend.first("leaseKeys", location + clamp(rest.from), to) !== undefined) return true;
      }
      // Long keys stand behind the short ones, by the number of what they begin with.
      const next = this.#backend.first("leaseKeys", end, `${lease}\xff\xff\xff\xff\xff\xff\xff`);
      if (next === undefined) return false;
      prefix = uint48FromByteString(next.key, 8);
    }
  }

  /** Keys of a lease in the order of their rows, and the row to go on from, if there are more. */
  #readKeys(
    id: bigint,
    from: ByteString,
    keysMax: number,
  ): { readonly keys: ByteString[]; readonly next: ByteString | undefined } {
    const keys: ByteString[] = [];
    for (const row of this.#backend.scan("leaseKeys", from, `${leaseKeyOf(id)}\xff\xff\xff\xff\xff\xff\xff`)) {
      if (keys.length >= keysMax) return { keys, next: row.key };
      checkKeyRow("leaseKeys", row.key, row.value);
      const prefix = uint48FromByteString(row.key, 8);
      keys.push((prefix === 0 ? "" : this.#keySpace.expand(prefix)) + row.key.slice(14));
    }
    return { keys, next: undefined };
  }

  #keyRowOf(id: bigint, key: ByteString): ByteString {
    const location = this.#keySpace.find(key);
    assert(location !== undefined, () => `a key attached to lease ${id} has no place in the tables`);
    return leaseKeyOf(id) + uint48ToByteString(location.prefix) + location.rest;
  }
}

/** Where an interval begins and ends among keys that start with `start`, without it; undefined where it has none of them. */
function restOf(
  { from, to }: KeyInterval,
  start: ByteString,
): { readonly from: ByteString; readonly to: ByteString | undefined } | undefined {
  // A key that does not begin with `start` lies before or behind all that do.
  if (from > start && !from.startsWith(start)) return undefined;
  if (to !== undefined && to <= start) return undefined;
  return {
    from: from > start ? from.slice(start.length) : "",
    to: to?.startsWith(start) ? to.slice(start.length) : undefined,
  };
}

/** Rows are ordered by the number of a long key's prefix first, which is the keys' order only while there is none. */
function hasLongKey(keys: readonly ByteString[]): boolean {
  return keys.some(({ length }) => length > segmentBytes);
}

/** In byte order. */
export function compareKeys(a: ByteString, b: ByteString): number {
  return a < b ? -1 : a > b ? 1 : 0;
}

function leaseKeyOf(id: bigint): ByteString {
  const bytes = Buffer.allocUnsafe(8);
  bytes.writeBigInt64BE(id);
  return bytes.toString("latin1");
}

function encodeLeaseRow(lease: Lease): Uint8Array {
  const row = Buffer.allocUnsafe(leaseRowBytes);
  row.writeBigUInt64BE(BigInt(lease.ttlSeconds), 0);
  row.writeBigUInt64BE(BigInt(lease.remainingTtlSeconds), 8);
  row.writeUInt32BE(crc32(row, 0, leaseRowCrcAt, crc32OfByteString(leaseKeyOf(lease.id))), leaseRowCrcAt);
  return row;
}

/** @throws CorruptRecordError */
export function decodeLeaseRow(key: ByteString, bytes: Uint8Array): Lease {
  const row = Buffer.from(bytes);
  if (row.length !== leaseRowBytes) throw new CorruptRecordError("leases", key);
  if (row.readUInt32BE(leaseRowCrcAt) !== crc32(row, 0, leaseRowCrcAt, crc32OfByteString(key))) {
    throw new CorruptRecordError("leases", key);
  }
  return {
    id: Buffer.from(key, "latin1").readBigInt64BE(),
    ttlSeconds: Number(row.readBigUInt64BE(0)),
    remainingTtlSeconds: Number(row.readBigUInt64BE(8)),
  };
}

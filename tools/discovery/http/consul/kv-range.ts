// The keys of one Consul KV query, read as its caller, and whether they have changed since an index.
//
// The step of an index shows which revision it has, and is a checksum that survives a compaction:
//   0        The revision of a key: a ModifyIndex, or the index of a query for one key.
//   1 to 31  The revision of the newest key of a prefix, with a checksum of the number of keys.
//   32 to 63 The store's revision, as after a delete, with a checksum of the number of keys and their newest revision.

import { asBuffer } from "../../../../lib/bytes/byte-string.ts";
import type { Clock } from "../../../../lib/time/clock.ts";
import { waitAtMost } from "../../../../lib/time/time-limit.ts";
import {
  bytesCodec,
  type Client,
  type Codec,
  CompactedError,
  type KeyInfo,
  type KeyOrRange,
  QuorateError,
} from "../../../../sdk/index.ts";
import type { HttpRequest } from "../request.ts";
import { parseMaxStaleMs } from "./blocking.ts";
import { indexFactor, indexOfRevision, unwrap, wrap } from "./indexes.ts";

/** Sorted, and without overlap. */
export type Ranges = readonly KeyOrRange[];

export interface Snapshot {
  readonly revision: bigint;
  /** At most {@link maxKeys} keys, with their values in base64. A keys-only read has no values. */
  readonly items: readonly (KeyInfo & { readonly value?: string })[];
  /** The highest mod revision of `items`, or 0. */
  readonly newestRevision: bigint;
  readonly count: number;
  /** Whether a member served the read without a quorum. */
  readonly isStale: boolean;
}

export const maxKeys = 10_000;
/** Covers a leader election. */
const readTimeoutMs = 3_000;
const firstStoreStep = Number(indexFactor) / 2;

/** Responses have values in base64, and `bytesCodec` would first copy each. */
const base64Codec: Codec<string> = {
  name: "base64",
  encode: (text) => Buffer.from(text, "base64"),
  decode: (bytes) => asBuffer(bytes).toString("base64"),
};

/** Returns the last revision up to the snapshot's that can have this index, or a later one if there is none. */
export const revisionOf = (index: bigint, { revision }: Snapshot): bigint =>
  unwrap(index, (revision + 1n) * indexFactor - 1n) / indexFactor;

const storeStepOf = (snapshot: Snapshot): number =>
  firstStoreStep + Number((snapshot.newestRevision + BigInt(snapshot.count)) % BigInt(firstStoreStep));

export const storeIndexOf = (snapshot: Snapshot): bigint => indexOfRevision(snapshot.revision, storeStepOf(snapshot));

/** Whether `index` is the ModifyIndex of the newest key, wrapped or not. */
export function isNewestModifyIndex(snapshot: Snapshot, index: bigint): boolean {
  const newest = indexOfRevision(snapshot.newestRevision);
  return snapshot.count > 0 && (index === newest || index === wrap(newest));
}

export class KvRange {
  readonly client: Client;
  readonly ranges: Ranges;
  readonly #request: HttpRequest;
  readonly #clock: Clock;
  readonly #isOneKey: boolean;

  constructor(client: Client, ranges: Ranges, request: HttpRequest, clock: Clock) {
    this.client = client;
    this.ranges = ranges;
    this.#request = request;
    this.#clock = clock;
    this.#isOneKey = typeof ranges[0] === "string";
  }

  /** Without a quorum, falls back to one member's state, whose age is unknown, unless the query limits the age. */
  async read(keysOnly: boolean): Promise<Snapshot> {
    const mayBeStale = parseMaxStaleMs(this.#request.query) === Number.POSITIVE_INFINITY;
    try {
      return await this.#list(keysOnly, false);
    } catch (error) {
      const isOutage = error instanceof QuorateError && ["UNAVAILABLE", "TIMEOUT"].includes(error.code);
      if (!isOutage || !mayBeStale) throw error;
      return this.#list(keysOnly, true);
    }
  }

  /** The index of a range whose last change was a put. */
  newestIndexOf(snapshot: Snapshot): bigint {
    const step = this.#isOneKey ? 0 : 1 + (snapshot.count % (firstStoreStep - 1));
    return indexOfRevision(snapshot.newestRevision, step);
  }

  /**
   * Whether the range is as it was at `index`. If no key was written since the index's revision, keys can only have been
   * deleted, which changes their number. The revision of a key must match exactly, because a restore can roll it back.
   */
  async isUnchanged(snapshot: Snapshot, index: bigint): Promise<boolean> {
    const newest = snapshot.newestRevision;
    if (snapshot.count > 0 && index === this.newestIndexOf(snapshot)) return this.#hasSameCount(snapshot, newest);
    if (isNewestModifyIndex(snapshot, index))
      return this.#isOneKey || this.#hasSameCountWithoutChecksum(snapshot, newest);
    const revision = index / indexFactor;
    if (index !== indexOfRevision(revision, storeStepOf(snapshot))) return false;
    return newest <= revision && revision <= snapshot.revision && this.#hasSameCount(snapshot, revision);
  }

  /** The checksum has matched. The history also shows the deletions that a checksum can miss. */
  async #hasSameCount(snapshot: Snapshot, revision: bigint): Promise<boolean> {
    if (this.#isOneKey || revision === snapshot.revision) return true;
    return ((await this.#countAt(revision)) ?? snapshot.count) === snapshot.count;
  }

  /** Only the history shows deletions, like Consul's tombstones. If `revision` is compacted, the rest of it is used. */
  async #hasSameCountWithoutChecksum(snapshot: Snapshot, revision: bigint): Promise<boolean> {
    const count = await this.#countAt(revision);
    if (count !== undefined) return count === snapshot.count;
    const oldest = await this.#oldestRevision(snapshot, revision);
    return oldest !== undefined && (await this.#countAt(oldest)) === snapshot.count;
  }

  /** Returns `undefined` if the revision is compacted. */
  async #countAt(revision: bigint): Promise<number | undefined> {
    const options = { signal: this.#request.signal, timeout: readTimeoutMs, serializable: true, revision };
    let count = 0;
    try {
      for (const range of this.ranges) count += await this.client.kv.count(range, options);
      return count;
    } catch (error) {
      if (error instanceof CompactedError) return undefined;
      throw error;
    }
  }

  /**
   * Only a watch that has missed an event reports the compaction revision, so this one starts before a compacted put of its key.
   * Returns `undefined` if it does not do so in time.
   */
  async #oldestRevision({ items }: Snapshot, compacted: bigint): Promise<bigint | undefined> {
    const { keyBytes } = items.find(({ modRevision }) => modRevision === compacted)!;
    const options = { codec: bytesCodec, startRevision: compacted - 1n, resync: "error" } as const;
    await using watch = this.client.watch(keyBytes, options);
    try {
      await waitAtMost(this.#clock, watch[Symbol.asyncIterator]().next(), readTimeoutMs);
      return undefined;
    } catch (error) {
      if (error instanceof CompactedError) return error.compactRevision;
      throw error;
    }
  }

  async #list(keysOnly: boolean, serializable: boolean): Promise<Snapshot> {
    const { kv } = this.client;
    const options = { signal: this.#request.signal, timeout: readTimeoutMs, serializable };
    let snapshot: Snapshot | undefined;
    for (const range of this.ranges) {
      const at = snapshot === undefined ? {} : { revision: snapshot.revision };
      const page = await kv.list(range, { ...options, ...at, codec: base64Codec, limit: keysOnly ? 1 : maxKeys });
      const { revision } = snapshot ?? page;
      const count = (snapshot?.count ?? 0) + page.count;
      const isComplete = !keysOnly || page.count <= 1 || count > maxKeys;
      const items = isComplete ? page.items : await kv.keys(range, { ...options, revision, serializable: true });
      const newestRevision = items.reduce(
        (max, { modRevision }) => (modRevision > max ? modRevision : max),
        snapshot?.newestRevision ?? 0n,
      );
      snapshot = {
        revision,
        count,
        items: snapshot?.items.concat(items) ?? items,
        newestRevision,
        isStale: serializable,
      };
      if (count > maxKeys) break;
    }
    return snapshot!;
  }
}

// A write-through cache of range results at the latest revision. Service discovery and controllers read the same
// prefixes repeatedly, and a cache hit avoids a lookup and a checksum per key. Every write updates the cached ranges
// that contain its key.
//
// A range is admitted on its second read. It is evicted when it grows too large, when it is the least recently used, or
// after too many writes without a read.
import type { ByteString } from "../../lib/byte-string.ts";
import { IntervalTree } from "../../lib/interval-tree.ts";
import { lowerBound } from "../../lib/lower-bound.ts";
import { type KeyRange, rangeIncludes } from "../key-range.ts";
import type { KeyValueBlocks } from "./key-value-blocks.ts";

const bytesMaxDefault = 32 * 1024 * 1024;
const maxRanges = 256;
/** Memory limit for remembering the ranges that were read once. */
const maxSeenBytes = 256 * 1024;
/** Updating an entry slows down writes, so it is evicted after this many writes without a read. */
const maxWritesPerRead = 256;
/** Estimated overhead per key: two references, a string and a view. Also used per remembered range. */
const keyOverheadBytes = 160;

interface Entry {
  readonly from: ByteString;
  readonly to: ByteString | undefined;
  keys: ByteString[];
  keyValues: Uint8Array[];
  bytes: number;
  /** Whether a reader may still reference the arrays. If so, they are copied before the next update. */
  isHandedOut: boolean;
  writesSinceRead: number;
}

export class RangeCache {
  readonly #ranges = new IntervalTree<Entry>();
  /** Entries in LRU order, least recently read first. */
  readonly #byUse = new Set<Entry>();
  /** Ranges that were read once, oldest first. */
  readonly #seen = new Set<string>();
  #seenBytes = 0;
  #bytes = 0;
  readonly #maxBytes: number;
  readonly #maxRangeBytes: number;

  /**
   * @param maxBytes Limit for the whole cache. Each result counts twice, since its encoded response may be cached too.
   */
  constructor(maxBytes = bytesMaxDefault) {
    this.#maxBytes = maxBytes;
    this.#maxRangeBytes = maxBytes / 4;
  }

  /** Whether a response is small enough to be cached. */
  fits({ length, sizeBytes }: KeyValueBlocks): boolean {
    return sizeBytes * 2 + length * keyOverheadBytes <= this.#maxRangeBytes;
  }

  /** Approximate memory usage in bytes. */
  get bytes(): number {
    return this.#bytes + this.#seenBytes;
  }

  get size(): number {
    return this.#byUse.size;
  }

  /**
   * Returns the cached contents of [from, to) as encoded mvccpb.KeyValue messages in key order, or undefined on a miss.
   * The returned array is never modified.
   */
  find(from: ByteString, to: ByteString | undefined): readonly Uint8Array[] | undefined {
    if (this.#byUse.size === 0) return undefined;
    const entry = this.#ranges.get(from, to);
    if (entry === undefined) return undefined;
    entry.isHandedOut = true;
    entry.writesSinceRead = 0;
    this.#byUse.delete(entry);
    this.#byUse.add(entry);
    return entry.keyValues;
  }

  /** Records a cache miss, and returns whether the result should be cached with {@link keep}. */
  isWanted(from: ByteString, to: ByteString | undefined): boolean {
    const name = `${from.length} ${from}${to ?? ""}`;
    if (this.#forget(name)) return true;
    this.#seen.add(name);
    this.#seenBytes += name.length + keyOverheadBytes;
    for (const oldest of this.#seen) {
      if (this.#seenBytes <= maxSeenBytes) break;
      this.#forget(oldest);
    }
    return false;
  }

  #forget(name: string): boolean {
    if (!this.#seen.delete(name)) return false;
    this.#seenBytes -= name.length + keyOverheadBytes;
    return true;
  }

  /** Caches the current contents of [from, to). */
  keep(from: ByteString, to: ByteString | undefined, keys: ByteString[], keyValues: readonly Uint8Array[]): void {
    const known = this.#ranges.get(from, to);
    if (known !== undefined) this.#drop(known);
    let bytes = from.length + (to?.length ?? 0) + keyOverheadBytes;
    for (let i = 0; i < keys.length; i++) bytes += costOf(keys[i] as ByteString, keyValues[i] as Uint8Array);
    if (bytes > this.#maxRangeBytes) return;
    const kept = keyValues.map(toOwnMemory);
    const entry: Entry = { from, to, keys, keyValues: kept, bytes, isHandedOut: false, writesSinceRead: 0 };
    this.#ranges.insert(from, to, entry);
    this.#byUse.add(entry);
    this.#bytes += bytes;
    this.#evict();
  }

  /** Enforces the cache's limits. Must follow every insertion, and every write that makes an entry grow. */
  #evict(): void {
    for (const oldest of this.#byUse) {
      if (this.#bytes <= this.#maxBytes && this.#byUse.size <= maxRanges) break;
      this.#drop(oldest);
    }
  }

  /** Applies a put, or a delete if `keyValue` is undefined. Must be called for every write, before the next read. */
  onChange(key: ByteString, keyValue: Uint8Array | undefined): void {
    if (this.#byUse.size === 0) return;
    let dropped: Entry[] | undefined;
    let own: Uint8Array | undefined;
    this.#ranges.visitContaining(key, (entry) => {
      const bytesBefore = entry.bytes;
      own ??= keyValue && toOwnMemory(keyValue);
      if (++entry.writesSinceRead <= maxWritesPerRead) patch(entry, key, own);
      this.#bytes += entry.bytes - bytesBefore;
      if (entry.writesSinceRead > maxWritesPerRead || entry.bytes > this.#maxRangeBytes) {
        dropped ??= [];
        dropped.push(entry);
      }
    });
    for (const entry of dropped ?? []) this.#drop(entry);
    if (this.#bytes > this.#maxBytes) this.#evict();
  }

  /** Evicts the entries that overlap `range`, or all entries if it is undefined. */
  dropWithin(range: KeyRange | undefined): void {
    for (const entry of [...this.#byUse]) if (range === undefined || overlaps(entry, range)) this.#drop(entry);
  }

  /** Empties the cache. Called when a snapshot replaces the tables. */
  clear(): void {
    for (const entry of [...this.#byUse]) this.#drop(entry);
    this.#seen.clear();
    this.#seenBytes = 0;
  }

  #drop(entry: Entry): void {
    this.#ranges.delete(entry.from, entry.to);
    this.#byUse.delete(entry);
    this.#bytes -= entry.bytes;
  }
}

function overlaps({ from, to }: Entry, range: KeyRange): boolean {
  if (range.kind === "key") return rangeIncludes({ kind: "interval", from, to }, range.key);
  return (range.to === undefined || from < range.to) && (to === undefined || range.from < to);
}

/** Copies a view of a larger buffer, so that the cache does not keep the whole buffer alive. */
function toOwnMemory(keyValue: Uint8Array): Uint8Array {
  return keyValue.buffer.byteLength <= keyValue.length + keyOverheadBytes ? keyValue : new Uint8Array(keyValue);
}

function costOf(key: ByteString, keyValue: Uint8Array): number {
  return key.length + keyValue.length * 2 + keyOverheadBytes;
}

function patch(entry: Entry, key: ByteString, keyValue: Uint8Array | undefined): void {
  const at = lowerBound(entry.keys, key);
  const isThere = entry.keys[at] === key;
  if (keyValue === undefined && !isThere) return;
  if (entry.isHandedOut) {
    entry.keys = entry.keys.slice();
    entry.keyValues = entry.keyValues.slice();
    entry.isHandedOut = false;
  }
  if (isThere) entry.bytes -= costOf(key, entry.keyValues[at] as Uint8Array);
  if (keyValue === undefined) {
    entry.keys.splice(at, 1);
    entry.keyValues.splice(at, 1);
    return;
  }
  entry.bytes += costOf(key, keyValue);
  if (isThere) entry.keyValues[at] = keyValue;
  else {
    entry.keys.splice(at, 0, key);
    entry.keyValues.splice(at, 0, keyValue);
  }
}

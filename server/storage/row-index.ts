// A hash index from keys to memtable row numbers. Keys stay in the arena, so the index consists only of typed arrays.
// It uses extendible hashing and splits one partition (`Part`) at a time, because rehashing a million rows at once
// would block the event loop for about 100 ms.
import type { ByteString } from "../lib/byte-string.ts";

/** Gives the index access to the keys of rows. */
export interface RowKeys {
  hasKey(row: number, key: ByteString): boolean;
}

const minSlots = 64;
const maxSlots = 32 * 1024;
/** The low bits of a hash select the slot within a partition; the bits from this one up select the partition. */
const partBitsFrom = 17;
const maxPartBits = 32 - partBitsFrom;
const emptySlot = 0;
const deletedSlot = -1;

class Part {
  /** The local depth: the number of partition bits that all hashes in this partition share. */
  readonly bits: number;
  /** Row number + 1 per slot. Collisions are resolved by linear probing. */
  slots: Int32Array;
  /** The hash of each slot's key, which avoids most key comparisons while probing. */
  hashes: Int32Array;
  /** The number of non-empty slots, including deleted ones. */
  #used = 0;

  constructor(bits: number, slotCount: number) {
    this.bits = bits;
    this.slots = new Int32Array(slotCount);
    this.hashes = new Int32Array(slotCount);
  }

  /** The load factor is limited to 0.5, which keeps probe sequences short. */
  get isFull(): boolean {
    return this.#used * 2 >= this.slots.length;
  }

  place(hash: number, entry: number): void {
    const mask = this.slots.length - 1;
    let slot = hash & mask;
    while (this.slots[slot] !== emptySlot) slot = (slot + 1) & mask;
    this.slots[slot] = entry;
    this.hashes[slot] = hash;
    this.#used++;
  }
}

export class RowIndex {
  readonly #keys: RowKeys;
  /** The directory, indexed by partition bits. A partition with a smaller local depth appears several times. */
  #parts: Part[] = [new Part(0, minSlots)];
  /** The last key that was looked up, and its hash. A failed lookup is usually followed by `add`. */
  #lastKey: ByteString | undefined;
  #lastHash = 0;

  constructor(keys: RowKeys) {
    this.#keys = keys;
  }

  #partOf(hash: number): Part {
    return this.#parts[(hash >>> partBitsFrom) & (this.#parts.length - 1)] as Part;
  }

  /** Returns the row number for `key`, or -1. */
  find(key: ByteString): number {
    const hash = hashOf(key);
    this.#lastKey = key;
    this.#lastHash = hash;
    const part = this.#partOf(hash);
    const slot = this.#slotOf(part, key, hash);
    return slot === -1 ? -1 : (part.slots[slot] as number) - 1;
  }

  #slotOf({ slots, hashes }: Part, key: ByteString, hash: number): number {
    const mask = slots.length - 1;
    for (let slot = hash & mask; ; slot = (slot + 1) & mask) {
      const entry = slots[slot] as number;
      if (entry === emptySlot) return -1;
      if (entry !== deletedSlot && hashes[slot] === hash && this.#keys.hasKey(entry - 1, key)) return slot;
    }
  }

  /** Adds a key, which must not be present. */
  add(key: ByteString, row: number): void {
    const hash = key === this.#lastKey ? this.#lastHash : hashOf(key);
    while (this.#partOf(hash).isFull) this.#grow(hash);
    this.#partOf(hash).place(hash, row + 1);
  }

  /** Removes a key, which must be present. */
  delete(key: ByteString): void {
    const hash = hashOf(key);
    const part = this.#partOf(hash);
    part.slots[this.#slotOf(part, key, hash)] = deletedSlot;
  }

  /** Resizes or splits the partition for `hash`, dropping its deleted slots. */
  #grow(hash: number): void {
    const old = this.#partOf(hash);
    let rows = 0;
    for (const entry of old.slots) if (entry > 0) rows++;
    let slotCount = minSlots;
    while (slotCount < rows * 4) slotCount *= 2;
    // Once all partition bits are used, a partition cannot split and grows beyond `maxSlots` instead.
    const isSplit = slotCount > maxSlots && old.bits < maxPartBits;
    const lower = isSplit ? new Part(old.bits + 1, maxSlots) : new Part(old.bits, slotCount);
    const upper = isSplit ? new Part(old.bits + 1, maxSlots) : lower;
    const splitBit = 1 << old.bits;
    for (let slot = 0; slot < old.slots.length; slot++) {
      const entry = old.slots[slot] as number;
      const entryHash = old.hashes[slot] as number;
      if (entry > 0) ((entryHash >>> partBitsFrom) & splitBit ? upper : lower).place(entryHash, entry);
    }
    if (isSplit && splitBit === this.#parts.length) this.#parts = [...this.#parts, ...this.#parts];
    const first = (hash >>> partBitsFrom) & (splitBit - 1);
    for (let at = first; at < this.#parts.length; at += splitBit) this.#parts[at] = at & splitBit ? upper : lower;
  }
}

/** FNV-1a, with the high bits mixed into the low ones. */
function hashOf(key: ByteString): number {
  let hash = 0x811c9dc5 | 0;
  for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ key.charCodeAt(i), 0x01000193);
  return hash ^ (hash >>> 15);
}

// Finds the rows of a layer by their key: a hash table of row numbers. Keys stay where the rows are, so the table is
// arrays of numbers, whatever it holds. It grows by parts, each of which is split when it is full (extendible hashing):
// a table that is made anew as a whole holds up everybody for a tenth of a second at a million rows.
import type { ByteString } from "../lib/byte-string.ts";

/** What knows the keys. */
export interface RowKeys {
  /** Whether the row of this number has this key. */
  hasKey(row: number, key: ByteString): boolean;
}

const slotsMin = 64;
const slotsMax = 32 * 1024;
/** A hash says by its lower bits where in a part a row is, and by those from here on in which part. */
const partBitsFrom = 17;
const partBitsMax = 32 - partBitsFrom;
const emptySlot = 0;
const deletedSlot = -1;

class Part {
  /** How many bits of their hashes the rows in it have in common. */
  readonly bits: number;
  /** A row's number plus one in each slot; a slot is looked for from the hash on. */
  slots: Int32Array;
  /** Hashes of the keys in the slots: most slots are passed by without a look at the key. */
  hashes: Int32Array;
  /** Slots that are not empty, be it that their row was deleted. */
  #used = 0;

  constructor(bits: number, slotCount: number) {
    this.bits = bits;
    this.slots = new Int32Array(slotCount);
    this.hashes = new Int32Array(slotCount);
  }

  /** At most half of the slots are in use, so that the way to an empty one is short. */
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
  /** By the hash's bits for parts, as many of them as it takes; a part with fewer bits stands in several places. */
  #parts: Part[] = [new Part(0, slotsMin)];

  constructor(keys: RowKeys) {
    this.#keys = keys;
  }

  #partOf(hash: number): Part {
    return this.#parts[(hash >>> partBitsFrom) & (this.#parts.length - 1)] as Part;
  }

  /** Number of the row with this key, or -1. */
  find(key: ByteString): number {
    const hash = hashOf(key);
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

  /** Adds a row, of whose key there is none. */
  add(key: ByteString, row: number): void {
    const hash = hashOf(key);
    while (this.#partOf(hash).isFull) this.#grow(hash);
    this.#partOf(hash).place(hash, row + 1);
  }

  /** Takes out a key, which is there. */
  delete(key: ByteString): void {
    const hash = hashOf(key);
    const part = this.#partOf(hash);
    part.slots[this.#slotOf(part, key, hash)] = deletedSlot;
  }

  /** Replaces the part of this hash by one with room for twice its rows, or by two; what was deleted is left out. */
  #grow(hash: number): void {
    const old = this.#partOf(hash);
    let rows = 0;
    for (const entry of old.slots) if (entry > 0) rows++;
    let slotCount = slotsMin;
    while (slotCount < rows * 4) slotCount *= 2;
    // Rows with the same bits everywhere stay together, however many they are.
    const isSplit = slotCount > slotsMax && old.bits < partBitsMax;
    const lower = isSplit ? new Part(old.bits + 1, slotsMax) : new Part(old.bits, slotCount);
    const upper = isSplit ? new Part(old.bits + 1, slotsMax) : lower;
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

/** FNV-1a over the bytes, its upper bits mixed into the lower ones. */
function hashOf(key: ByteString): number {
  let hash = 0x811c9dc5 | 0;
  for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ key.charCodeAt(i), 0x01000193);
  return hash ^ (hash >>> 15);
}

// The decoder's dynamic table (RFC 7541 section 2.3.2): a size-bounded FIFO, stored in a ring buffer.
import { assert } from "../../lib/assert.ts";
import { type HeaderField, headerFieldOverheadBytes } from "./header-field.ts";

export class HpackDynamicTable {
  /** Our SETTINGS_HEADER_TABLE_SIZE. The peer may select a smaller size. */
  readonly #sizeBytesLimit: number;
  #sizeBytesMax: number;
  #sizeBytes = 0;
  #ring: (HeaderField | undefined)[] = [];
  /** Ring index of the newest entry. */
  #newest = 0;
  #count = 0;

  constructor(sizeBytesLimit: number) {
    this.#sizeBytesLimit = sizeBytesLimit;
    this.#sizeBytesMax = sizeBytesLimit;
  }

  get count(): number {
    return this.#count;
  }

  get sizeBytes(): number {
    return this.#sizeBytes;
  }

  /** Returns the entry at `age`, where 0 is the newest, or undefined if it is out of range. */
  at(age: number): HeaderField | undefined {
    return age < this.#count ? this.#ring[(this.#newest - age) & (this.#ring.length - 1)] : undefined;
  }

  /** Inserts a field. A field larger than the table empties the table and is not stored (RFC 7541 section 4.4). */
  insert(field: HeaderField): void {
    this.#evictTo(this.#sizeBytesMax - field.sizeBytes);
    if (field.sizeBytes > this.#sizeBytesMax) return;
    if (this.#count === this.#ring.length) this.#grow();
    this.#newest = (this.#newest + 1) & (this.#ring.length - 1);
    this.#ring[this.#newest] = field;
    this.#count += 1;
    this.#sizeBytes += field.sizeBytes;
  }

  /** Applies a dynamic table size update. Returns false if it exceeds the limit. */
  resize(sizeBytesMax: number): boolean {
    if (sizeBytesMax > this.#sizeBytesLimit) return false;
    this.#sizeBytesMax = sizeBytesMax;
    this.#evictTo(sizeBytesMax);
    return true;
  }

  #evictTo(sizeBytes: number): void {
    while (this.#count > 0 && this.#sizeBytes > sizeBytes) {
      const slot = (this.#newest - this.#count + 1) & (this.#ring.length - 1);
      const oldest = this.#ring[slot];
      assert(oldest !== undefined, "hpack: missing dynamic table entry");
      this.#ring[slot] = undefined;
      this.#count -= 1;
      this.#sizeBytes -= oldest.sizeBytes;
    }
  }

  /** Doubles the ring. Each entry is at least 32 octets, so the size limit also bounds the number of slots. */
  #grow(): void {
    const slots = this.#ring.length === 0 ? 8 : this.#ring.length * 2;
    assert(slots <= 16 + (this.#sizeBytesLimit / headerFieldOverheadBytes) * 2, "hpack: ring exceeds the table size");
    const larger: (HeaderField | undefined)[] = new Array(slots).fill(undefined);
    for (let age = 0; age < this.#count; age++) larger[this.#count - 1 - age] = this.at(age);
    this.#ring = larger;
    this.#newest = this.#count - 1;
  }
}

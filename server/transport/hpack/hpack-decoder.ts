// HPACK decoder (RFC 7541). Every decoding error is a connection error, because it leaves the two dynamic tables out of
// sync.

import { assert } from "../../../lib/assert.ts";
import { errorCode, headerTableBytesDefault } from "../http2-constants.ts";
import { ConnectionError } from "../http2-error.ts";
import { HeaderField, headerFieldOverheadBytes } from "./header-field.ts";
import { huffmanDecode, maxHuffmanDecodedBytes } from "./hpack-huffman.ts";
import { dynamicIndexFirst, staticFields } from "./hpack-static-table.ts";

/** The result of decoding a header block. */
export interface DecodedHeaders {
  /** The fields in the order received. Truncated if `isTooLarge`. */
  readonly fields: readonly HeaderField[];
  /** The header list exceeds the size limit. The rest was decoded to keep the dynamic table in sync, but discarded. */
  readonly isTooLarge: boolean;
  /** The block modified the dynamic table, so the same bytes would decode differently next time. */
  readonly changedTable: boolean;
}

/** Shared buffer for Huffman decoding. Longer strings are rare and allocate their own. */
const scratch = Buffer.allocUnsafeSlow(4096);

/** Maximum continuation octets of an integer. Six octets hold 42 bits, more than any valid length or index. */
const maxIntegerBytes = 6;

export class HpackDecoder {
  readonly #maxListBytes: number;
  readonly #table: HpackDynamicTable;
  // The header block being decoded.
  #block: Buffer = scratch;
  #position = 0;
  #end = 0;

  /** @param maxListBytes SETTINGS_MAX_HEADER_LIST_SIZE, as defined in RFC 9113 section 6.5.2. */
  constructor(maxListBytes: number, maxTableBytes: number = headerTableBytesDefault) {
    this.#maxListBytes = maxListBytes;
    this.#table = new HpackDynamicTable(maxTableBytes);
  }

  /** Current size of the dynamic table. */
  get tableBytes(): number {
    return this.#table.sizeBytes;
  }

  /** Decodes `block[start..end)`. Throws {@link ConnectionError} COMPRESSION_ERROR if it is malformed. */
  decode(block: Buffer, start: number, end: number): DecodedHeaders {
    this.#block = block;
    this.#position = start;
    this.#end = end;
    const fields: HeaderField[] = [];
    let listBytes = 0;
    let changedTable = this.#readSizeUpdates();
    while (this.#position < end) {
      const first = block[this.#position]!;
      let field: HeaderField;
      if ((first & 0x80) !== 0) field = this.#fieldAt(this.#readInteger(7));
      else if ((first & 0x40) !== 0) {
        field = this.#readLiteral(6);
        this.#table.insert(field);
        changedTable = true;
      } else if ((first & 0x20) !== 0) throw hpackError("table size update after a header field");
      else field = this.#readLiteral(4);
      listBytes += field.sizeBytes;
      if (listBytes <= this.#maxListBytes) fields.push(field);
    }
    this.#block = scratch;
    return { fields, isTooLarge: listBytes > this.#maxListBytes, changedTable };
  }

  /** Reads the dynamic table size updates at the start of a block. At most two are allowed (section 4.2). */
  #readSizeUpdates(): boolean {
    let count = 0;
    while (this.#position < this.#end && (this.#block[this.#position]! & 0xe0) === 0x20) {
      count += 1;
      if (count > 2) throw hpackError("more than two table size updates in one block");
      if (!this.#table.resize(this.#readInteger(5)))
        throw hpackError("table size update exceeds SETTINGS_HEADER_TABLE_SIZE");
    }
    return count > 0;
  }

  #fieldAt(index: number): HeaderField {
    const field = index < dynamicIndexFirst ? staticFields[index - 1] : this.#table.at(index - dynamicIndexFirst);
    if (field === undefined) throw hpackError("invalid table index");
    return field;
  }

  /** Reads a literal field. The low `prefixBits` bits hold the name's index, or 0 if a literal name follows. */
  #readLiteral(prefixBits: number): HeaderField {
    const nameIndex = this.#readInteger(prefixBits);
    const name = nameIndex === 0 ? this.#readString() : this.#fieldAt(nameIndex).name;
    return new HeaderField(name, this.#readString());
  }

  /** Reads a prefixed integer (section 5.1). */
  #readInteger(prefixBits: number): number {
    const mask = (1 << prefixBits) - 1;
    let value = this.#block[this.#position++]! & mask;
    if (value < mask) return value;
    let factor = 1;
    for (let i = 0; i < maxIntegerBytes; i++) {
      if (this.#position >= this.#end) throw hpackError("truncated integer");
      const byte = this.#block[this.#position++]!;
      value += (byte & 0x7f) * factor;
      if ((byte & 0x80) === 0) return value;
      factor *= 128;
    }
    throw hpackError("integer too long");
  }

  /** Reads a string literal (section 5.2). */
  #readString(): string {
    if (this.#position >= this.#end) throw hpackError("missing string literal");
    const isHuffman = (this.#block[this.#position]! & 0x80) !== 0;
    const length = this.#readInteger(7);
    const start = this.#position;
    const end = start + length;
    if (end > this.#end) throw hpackError("truncated string literal");
    this.#position = end;
    if (!isHuffman) return this.#block.toString("latin1", start, end);
    const capacity = maxHuffmanDecodedBytes(length);
    const target = capacity <= scratch.length ? scratch : Buffer.allocUnsafe(capacity);
    const decoded = huffmanDecode(this.#block, start, end, target);
    if (decoded < 0) throw hpackError("invalid Huffman code or padding");
    return target.toString("latin1", 0, decoded);
  }
}

function hpackError(what: string): ConnectionError {
  return new ConnectionError(errorCode.compressionError, `hpack: ${what}`);
}

/** The decoder's dynamic table (RFC 7541 section 2.3.2): a size-bounded FIFO, stored in a ring buffer. */
class HpackDynamicTable {
  /** Our SETTINGS_HEADER_TABLE_SIZE. The peer may select a smaller size. */
  readonly #sizeBytesLimit: number;
  #maxSizeBytes: number;
  #sizeBytes = 0;
  #ring: (HeaderField | undefined)[] = [];
  /** Ring index of the newest entry. */
  #newest = 0;
  #count = 0;

  constructor(sizeBytesLimit: number) {
    this.#sizeBytesLimit = sizeBytesLimit;
    this.#maxSizeBytes = sizeBytesLimit;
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
    this.#evictTo(this.#maxSizeBytes - field.sizeBytes);
    if (field.sizeBytes > this.#maxSizeBytes) return;
    if (this.#count === this.#ring.length) this.#grow();
    this.#newest = (this.#newest + 1) & (this.#ring.length - 1);
    this.#ring[this.#newest] = field;
    this.#count += 1;
    this.#sizeBytes += field.sizeBytes;
  }

  /** Applies a dynamic table size update. Returns false if it exceeds the limit. */
  resize(maxSizeBytes: number): boolean {
    if (maxSizeBytes > this.#sizeBytesLimit) return false;
    this.#maxSizeBytes = maxSizeBytes;
    this.#evictTo(maxSizeBytes);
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

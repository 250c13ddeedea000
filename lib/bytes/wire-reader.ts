// A protobuf reader for the few messages on the hot path; all others use generated code. It returns integers as numbers
// where possible and bytes as views, and allocates no object per field.
//
// `readInt64` clamps values to the safe integer range. Use `readInt64AsBigint` when all 64 bits matter.

/** The bytes are not a valid protobuf message. */
export class WireError extends Error {
  override readonly name = "WireError";
}

export class WireReader {
  readonly bytes: Buffer;
  position: number;
  #end: number;

  constructor(bytes: Uint8Array, start = 0, end: number = bytes.length) {
    this.bytes = Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength);
    this.position = start;
    this.#end = end;
  }

  /** The end offset of the current message. */
  get end(): number {
    return this.#end;
  }

  /**
   * Enters the nested message at the current position. {@link WireReader.hasMore} then refers to that message, until
   * the returned value is passed to {@link WireReader.leave}.
   */
  enter(): number {
    const outerEnd = this.#end;
    this.#end = this.readLength() + this.position;
    return outerEnd;
  }

  /** Returns to the outer message, skipping any unread part of the nested one. */
  leave(outerEnd: number): void {
    this.position = this.#end;
    this.#end = outerEnd;
  }

  get hasMore(): boolean {
    return this.position < this.#end;
  }

  /** Reads a tag: field number * 8 + wire type. */
  readTag(): number {
    const tag = this.readUint32();
    if (tag >>> 3 === 0) throw new WireError(`invalid field number 0 at byte ${this.position}`);
    return tag;
  }

  /** Reads a varint and truncates it to 32 bits. */
  readUint32(): number {
    const first = this.#byte();
    if (first < 0x80) return first;
    let value = first & 0x7f;
    for (let shift = 7; shift < 70; shift += 7) {
      const byte = this.#byte();
      if (shift < 32) value |= (byte & 0x7f) << shift;
      if (byte < 0x80) return value >>> 0;
    }
    throw new WireError(`varint longer than 10 bytes at byte ${this.position}`);
  }

  readBool(): boolean {
    const [low, high] = this.#varint64();
    return low !== 0 || high !== 0;
  }

  /** Reads an enum value as a signed 32-bit integer. */
  readEnum(): number {
    return this.readUint32() | 0;
  }

  /** Reads a signed 64-bit integer as a number, clamped to the safe integer range. */
  readInt64(): number {
    const first = this.bytes[this.position] as number;
    if (first < 0x80 && this.position < this.#end) {
      this.position++;
      return first;
    }
    const [low, high] = this.#varint64();
    const value = (high | 0) * 0x1_0000_0000 + low;
    if (value > Number.MAX_SAFE_INTEGER) return Number.MAX_SAFE_INTEGER;
    if (value < Number.MIN_SAFE_INTEGER) return Number.MIN_SAFE_INTEGER;
    return value;
  }

  /** Reads a signed 64-bit integer without loss of precision. */
  readInt64AsBigint(): bigint {
    const [low, high] = this.#varint64();
    return BigInt.asIntN(64, (BigInt(high) << 32n) | BigInt(low));
  }

  /** Reads the length prefix of a length-delimited field, and checks that the field fits in the message. */
  readLength(): number {
    const length = this.readUint32();
    if (length > this.#end - this.position) {
      throw new WireError(
        `field of ${length} bytes at byte ${this.position} exceeds the message, which ends at byte ${this.#end}`,
      );
    }
    return length;
  }

  /** Reads a length-delimited field as a view, without copying. */
  readBytes(): Buffer {
    const length = this.readLength();
    const start = this.position;
    this.position += length;
    return this.bytes.subarray(start, this.position);
  }

  /** Skips the value of the field whose tag was just read. */
  skip(tag: number): void {
    switch (tag & 7) {
      case 0:
        this.#varint64();
        return;
      case 1:
        this.#advance(8);
        return;
      case 2:
        this.#advance(this.readLength());
        return;
      case 5:
        this.#advance(4);
        return;
      default:
        throw new WireError(`unsupported wire type ${tag & 7} at byte ${this.position}`);
    }
  }

  #advance(count: number): void {
    if (count > this.#end - this.position) throw new WireError(`truncated field at byte ${this.position}`);
    this.position += count;
  }

  #byte(): number {
    if (this.position >= this.#end) throw new WireError(`truncated field at byte ${this.position}`);
    return this.bytes[this.position++] as number;
  }

  #varint64(): readonly [low: number, high: number] {
    let low = 0;
    let high = 0;
    for (let shift = 0; shift < 70; shift += 7) {
      const byte = this.#byte();
      const bits = byte & 0x7f;
      if (shift < 28) low |= bits << shift;
      else if (shift === 28) {
        low |= bits << 28;
        high |= bits >>> 4;
      } else if (shift < 63) high |= bits << (shift - 32);
      else high |= (bits & 1) << 31;
      if (byte < 0x80) return [low >>> 0, high >>> 0];
    }
    throw new WireError(`varint longer than 10 bytes at byte ${this.position}`);
  }
}

/** Reads the last occurrence of the int64 field with the given tag. Returns 0 if it is absent. */
export function readInt64Field(reader: WireReader, wantedTag: number): bigint {
  let value = 0n;
  while (reader.hasMore) {
    const tag = reader.readTag();
    if (tag === wantedTag) value = reader.readInt64AsBigint();
    else reader.skip(tag);
  }
  return value;
}

/** Clamps a revision to the safe integer range, and maps any negative revision to -1. */
export function clampToSafeInteger(value: bigint): number {
  if (value > Number.MAX_SAFE_INTEGER) return Number.MAX_SAFE_INTEGER;
  return value < 0n ? -1 : Number(value);
}

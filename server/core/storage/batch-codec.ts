// The batch format: changes packed into one buffer, which can be transferred to the writer thread or sent to a peer as
// part of a snapshot. A table's number is its index in tables.ts, so new tables must be appended there.
//
//     change := table (1 byte), kind (1 byte: bit 0 is set for a put and clear for a delete; other bits are ignored),
//               key length (2 bytes), value length (4 bytes), key, value
import { assert } from "../../../lib/assert.ts";
import { type ByteString, byteStringFrom, writeByteString } from "../../../lib/bytes/byte-string.ts";
import { putBytes } from "../../../lib/bytes/wire-put.ts";
import type { TableChange } from "./backend.ts";
import { tableNames } from "./tables.ts";

/** The size of a change's header, which precedes its key and value. */
export const changeHeadBytes = 8;
const putKind = 1;
const tableNumbers = new Map(tableNames.map((name, number) => [name, number]));

/** Writes the header and key of a change, and returns the offset of its value. */
export function putChangeHead(
  bytes: Buffer,
  at: number,
  tableNumber: number,
  kind: number,
  key: ByteString,
  valueBytes: number,
): number {
  return writeByteString(bytes, key, putLengths(bytes, at, tableNumber, kind, key.length, valueBytes));
}

/** Writes the header of a change, and returns the offset of its key. */
function putLengths(
  bytes: Buffer,
  at: number,
  tableNumber: number,
  kind: number,
  keyBytes: number,
  valueBytes: number,
): number {
  bytes[at] = tableNumber;
  bytes[at + 1] = kind;
  bytes[at + 2] = keyBytes;
  bytes[at + 3] = keyBytes >>> 8;
  bytes[at + 4] = valueBytes;
  bytes[at + 5] = valueBytes >>> 8;
  bytes[at + 6] = valueBytes >>> 16;
  bytes[at + 7] = valueBytes >>> 24;
  return at + changeHeadBytes;
}

/** Whether the change at offset `at` is a put, as opposed to a delete. */
export function isPutAt(bytes: Uint8Array, at: number): boolean {
  return ((bytes[at + 1] as number) & putKind) !== 0;
}

/** Returns the key length of the change at offset `at`. */
export function keyLengthAt(bytes: Uint8Array, at: number): number {
  return (bytes[at + 2] as number) | ((bytes[at + 3] as number) << 8);
}

/** Returns the value length of the change at offset `at`. */
export function valueLengthAt(bytes: Uint8Array, at: number): number {
  const high = ((bytes[at + 6] as number) << 16) | ((bytes[at + 7] as number) << 24);
  return ((bytes[at + 4] as number) | ((bytes[at + 5] as number) << 8) | high) >>> 0;
}

/** Encodes changes into a buffer that grows as needed. */
export class BatchEncoder {
  #bytes: Buffer;
  #length = 0;

  /** @param buffer The initial buffer. {@link BatchEncoder.finish} returns it, unless the batch has outgrown it. */
  constructor(buffer: ArrayBuffer = new ArrayBuffer(4096)) {
    this.#bytes = Buffer.from(buffer);
  }

  get isEmpty(): boolean {
    return this.#length === 0;
  }

  /** The encoded size in bytes. */
  get length(): number {
    return this.#length;
  }

  add(change: TableChange): void {
    const { table, key, value } = change;
    const needed = changeHeadBytes + key.length + (value?.length ?? 0);
    this.#reserve(needed);
    const kind = value === undefined ? 0 : putKind;
    const number = tableNumbers.get(table) as number;
    const at = putChangeHead(this.#bytes, this.#length, number, kind, key, value?.length ?? 0);
    if (value !== undefined) putBytes(this.#bytes, at, value);
    this.#length += needed;
  }

  /** Adds a put, and returns the offset in {@link BatchEncoder.bytes} at which the caller writes its key and value. */
  addSpace(tableNumber: number, keyBytes: number, valueBytes: number): number {
    this.#reserve(changeHeadBytes + keyBytes + valueBytes);
    const keyAt = putLengths(this.#bytes, this.#length, tableNumber, putKind, keyBytes, valueBytes);
    this.#length = keyAt + keyBytes + valueBytes;
    return keyAt;
  }

  /** The current buffer. It changes when the batch grows. */
  get bytes(): Buffer {
    return this.#bytes;
  }

  /** Appends complete changes that are already in batch format. */
  append(changes: Uint8Array): void {
    this.#reserve(changes.length);
    this.#bytes.set(changes, this.#length);
    this.#length += changes.length;
  }

  /** Returns the batch in a transferable buffer. The encoder must not be used afterwards. */
  finish(): { readonly buffer: ArrayBuffer; readonly length: number } {
    return { buffer: this.#bytes.buffer as ArrayBuffer, length: this.#length };
  }

  #reserve(bytes: number): void {
    const needed = this.#length + bytes;
    if (needed <= this.#bytes.length) return;
    const grown = Buffer.from(new ArrayBuffer(Math.max(needed, this.#bytes.length * 2)));
    grown.set(this.#bytes.subarray(0, this.#length));
    this.#bytes = grown;
  }
}

/** Whether `bytes` consists of complete puts into known tables. */
export function isWellFormedDump(bytes: Uint8Array): boolean {
  let at = 0;
  while (at + changeHeadBytes <= bytes.length) {
    if ((bytes[at] as number) >= tableNames.length || !isPutAt(bytes, at)) return false;
    at += changeHeadBytes + keyLengthAt(bytes, at) + valueLengthAt(bytes, at);
  }
  return at === bytes.length;
}

/** Decodes a batch, copying keys and values. */
export function decodeChanges(bytes: Uint8Array): TableChange[] {
  const changes: TableChange[] = [];
  let at = 0;
  while (at < bytes.length) {
    const table = tableNames[bytes[at] as number];
    assert(table !== undefined, `unknown table ${bytes[at]} in a batch`);
    const keyAt = at + changeHeadBytes;
    const keyEnd = keyAt + keyLengthAt(bytes, at);
    const valueEnd = keyEnd + valueLengthAt(bytes, at);
    const value = isPutAt(bytes, at) ? Buffer.from(bytes.subarray(keyEnd, valueEnd)) : undefined;
    changes.push({ table, key: byteStringFrom(bytes.subarray(keyAt, keyEnd)), value });
    at = valueEnd;
  }
  return changes;
}

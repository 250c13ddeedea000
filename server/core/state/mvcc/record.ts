// Row formats for versions and events. Every row has a checksum of its key and value, because LMDB detects neither bit
// flips nor misplaced pages. Sizes are in bytes.
//
//     version row (tables current, history):  mod 6, sub 4, create 6, version 6, lease 8, crc 4
//     event row (table events):               kind 1, previous main 6, previous sub 4, encoded KeyValue, crc 4
//
// The checksum of a version row also covers the user key and, in `history`, the superseding revision. That of an event
// row also covers the table key, and is little-endian so that the row can be verified in one pass (see `crc32Residue`).
import { asBuffer, type ByteString, byteStringFrom, uint48ToByteString } from "../../../../lib/bytes/byte-string.ts";
import { crc32, crc32OfByteString, crc32Residue } from "../../../../lib/bytes/crc32.ts";
import { readUint32, readUint48 } from "../../../../lib/bytes/wire-get.ts";
import { putUint32, putUint48 } from "../../../../lib/bytes/wire-put.ts";
import type { RowCursor, RowSpace, RowSpan } from "../../storage/backend.ts";
import { CorruptRecordError } from "../errors.ts";
import { type KeyValue, keyValueLength, putKeyValue } from "./key-value.ts";
import type { Revision } from "./revision.ts";

/** The metadata of a key's version, without its value. */
export interface KeyVersion {
  readonly key: ByteString;
  readonly modRevision: number;
  /** The sub-revision. Together with `modRevision`, it forms the key of the version's event. */
  readonly sub: number;
  readonly createRevision: number;
  readonly version: number;
  readonly lease: bigint;
}

export const versionRowBytes = 34;
const versionRowCrcAt = 30;

/**
 * Encodes a version row into preallocated space.
 * @param supersededAt The superseding revision for a row of `history`; 0 for a row of `current`.
 */
export function putVersionRow({ bytes, at }: RowSpace, version: KeyVersion, supersededAt = 0): void {
  putUint48(bytes, at, version.modRevision);
  putUint32(bytes, at + 6, version.sub);
  putUint48(bytes, at + 10, version.createRevision);
  putUint48(bytes, at + 16, version.version);
  if (version.lease === 0n) {
    putUint32(bytes, at + 22, 0);
    putUint32(bytes, at + 26, 0);
  } else bytes.writeBigInt64BE(version.lease, at + 22);
  putUint32(bytes, at + versionRowCrcAt, versionChecksum(version.key, supersededAt, bytes, at));
}

function versionChecksum(key: ByteString, supersededAt: number, bytes: Buffer, at: number, prefixChecksum = 0): number {
  const ofKey = crc32OfByteString(key, prefixChecksum);
  const seed = supersededAt === 0 ? ofKey : crc32OfByteString(uint48ToByteString(supersededAt), ofKey);
  return crc32(bytes, at, at + versionRowCrcAt, seed);
}

/** @throws CorruptRecordError if the row's size or checksum is wrong. */
export function decodeVersionRow(key: ByteString, row: Uint8Array, supersededAt = 0): KeyVersion {
  return decodeVersionAt(key, { bytes: asBuffer(row), at: 0, length: row.length }, supersededAt);
}

/**
 * @param prefixChecksum The CRC-32 of the part of the user key that precedes `key`.
 * @throws CorruptRecordError if the row's size or checksum is wrong.
 */
export function checkVersionRow(key: ByteString, row: RowSpan, supersededAt: number, prefixChecksum = 0): void {
  const { bytes, at, length } = row;
  if (
    length !== versionRowBytes ||
    readUint32(bytes, at + versionRowCrcAt) !== versionChecksum(key, supersededAt, bytes, at, prefixChecksum)
  ) {
    throw new CorruptRecordError(supersededAt === 0 ? "current" : "history", key);
  }
}

/** Like {@link decodeVersionRow}, for a row inside a larger buffer. */
export function decodeVersionAt(key: ByteString, row: RowSpan, supersededAt = 0): KeyVersion {
  if (row.isVerified !== true) checkVersionRow(key, row, supersededAt);
  const { bytes, at } = row;
  const hasLease = readUint32(bytes, at + 22) !== 0 || readUint32(bytes, at + 26) !== 0;
  return {
    key,
    modRevision: readUint48(bytes, at),
    sub: readUint32(bytes, at + 6),
    createRevision: readUint48(bytes, at + 10),
    version: readUint48(bytes, at + 16),
    lease: hasLease ? bytes.readBigInt64BE(at + 22) : 0n,
  };
}

export type EventKind = "put" | "delete";

/** A decoded row of the `events` table. */
export interface StoredEvent {
  readonly kind: EventKind;
  /** The revision of the superseded version; undefined if the event created the key. */
  readonly previous: Revision | undefined;
  /** A view of the row's encoded mvccpb.KeyValue: the new version for a put, or the key and revision for a delete. */
  readonly keyValue: Uint8Array;
}

export const eventHeaderBytes = 11;
export const eventCrcBytes = 4;
const putByte = 1;
const deleteByte = 2;

/** Returns the size in bytes of the event row for `keyValue`. */
export function eventRowLength(keyValue: KeyValue): number {
  return eventHeaderBytes + keyValueLength(keyValue) + eventCrcBytes;
}

/**
 * Encodes an event row into preallocated space, and returns its checksum.
 * @param eventKey The row's key, which the checksum covers.
 */
export function putEventRow(
  { bytes, at }: RowSpace,
  eventKey: ByteString,
  kind: EventKind,
  previous: Revision | undefined,
  keyValue: KeyValue,
): number {
  bytes[at] = kind === "put" ? putByte : deleteByte;
  // No event has revision 0, so 0 means that there is no previous version.
  putUint48(bytes, at + 1, previous === undefined ? 0 : previous.main);
  putUint32(bytes, at + 7, previous === undefined ? 0 : previous.sub);
  const end = putKeyValue(bytes, at + eventHeaderBytes, keyValue);
  const checksum = crc32(bytes, at, end, crc32OfByteString(eventKey));
  bytes[end] = checksum;
  bytes[end + 1] = checksum >>> 8;
  bytes[end + 2] = checksum >>> 16;
  bytes[end + 3] = checksum >>> 24;
  return checksum;
}

/** Returns a view of the KeyValue in an event row, without verifying the checksum. */
export function keyValueOfEventRow(row: Uint8Array, start = 0, end = row.length): Uint8Array {
  return row.subarray(start + eventHeaderBytes, end - eventCrcBytes);
}

/** @throws CorruptRecordError if the row's checksum does not match. */
export function decodeEventRow(eventKey: ByteString, bytes: Uint8Array): StoredEvent {
  checkEventRow(eventKey, bytes);
  const row = asBuffer(bytes);
  const previousMain = row.readUIntBE(1, 6);
  return {
    kind: row[0] === putByte ? "put" : "delete",
    previous: previousMain === 0 ? undefined : { main: previousMain, sub: row.readUInt32BE(7) },
    keyValue: keyValueOfEventRow(row),
  };
}

/** Verifies an event row and returns a view of its KeyValue. */
export function keyValueInEventRow(eventKey: ByteString, row: Uint8Array): Uint8Array {
  checkEventRow(eventKey, row);
  return keyValueOfEventRow(row);
}

/** Like {@link keyValueInEventRow}, for a row inside a larger buffer. */
export function locateKeyValue(eventKey: ByteString, row: RowSpan): RowSpan {
  checkEventRow(eventKey, row.bytes, row.at, row.at + row.length);
  return keyValueSpanOf(row);
}

/** Like {@link locateKeyValue}, for the row of a cursor, which the store may have verified already. */
export function locateKeyValueAt(row: RowCursor): RowSpan {
  return row.isVerified === true ? keyValueSpanOf(row) : locateKeyValue(row.key, row);
}

function keyValueSpanOf({ bytes, at, length }: RowSpan): RowSpan {
  return { bytes, at: at + eventHeaderBytes, length: length - eventHeaderBytes - eventCrcBytes };
}

/** Whether an event row is a put, as opposed to a delete. It does not verify the row. */
export function isPutEventRow({ bytes, at }: RowSpan): boolean {
  return bytes[at] === putByte;
}

/**
 * Verifies an event row that directly follows its key, as in a batch.
 * @throws CorruptRecordError
 */
export function checkKeyAndEventRow(bytes: Buffer, keyAt: number, rowAt: number, end: number): void {
  if (end - rowAt < eventHeaderBytes + eventCrcBytes || crc32(bytes, keyAt, end) !== crc32Residue)
    throw new CorruptRecordError("events", byteStringFrom(bytes, keyAt, rowAt));
}

function checkEventRow(eventKey: ByteString, bytes: Uint8Array, start = 0, end: number = bytes.length): void {
  const isValid =
    end - start >= eventHeaderBytes + eventCrcBytes &&
    crc32(bytes, start, end, crc32OfByteString(eventKey)) === crc32Residue;
  if (!isValid) throw new CorruptRecordError("events", eventKey);
}

/** Returns the key of an encoded KeyValue, which is always its first field. */
export function keyOfKeyValue(keyValue: Uint8Array, start = 0): ByteString {
  let at = start + 1;
  let length = 0;
  for (let shift = 0; ; shift += 7) {
    const byte = keyValue[at++] as number;
    length |= (byte & 0x7f) << shift;
    if (byte < 0x80) break;
  }
  return byteStringFrom(keyValue, at, at + length);
}

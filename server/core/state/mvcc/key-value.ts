// Encodes mvccpb.KeyValue. Versions are stored in this format, so that a range copies them into the response without
// decoding. The encoding is canonical (ascending field order, zero values omitted), so every member produces the same
// bytes.
import { type ByteString, byteStringFrom, writeByteString } from "../../../../lib/bytes/byte-string.ts";
import { putBytes, putVarint, putVarint64, varint64Length, varintLength } from "../../../../lib/bytes/wire-put.ts";
import { WireReader } from "../../../../lib/bytes/wire-reader.ts";
import type { RowSpan } from "../../storage/backend.ts";

export interface KeyValue {
  readonly key: ByteString;
  /** 0 in a delete event. */
  readonly createRevision: number;
  readonly modRevision: number;
  /** 1 when the key is created, incremented by each put; 0 in a delete event. */
  readonly version: number;
  readonly value: Uint8Array;
  /** The lease ID, or 0n. */
  readonly lease: bigint;
}

/** Returns the encoded size in bytes. */
export function keyValueLength({ key, value, createRevision, modRevision, version, lease }: KeyValue): number {
  let length = 1 + varintLength(key.length) + key.length;
  if (createRevision !== 0) length += 1 + varintLength(createRevision);
  if (modRevision !== 0) length += 1 + varintLength(modRevision);
  if (version !== 0) length += 1 + varintLength(version);
  if (value.length > 0) length += 1 + varintLength(value.length) + value.length;
  if (lease !== 0n) length += 1 + varint64Length(lease);
  return length;
}

/** Encodes `keyValue` at offset `at` and returns the end offset. `target` must be large enough. */
export function putKeyValue(target: Uint8Array, at: number, keyValue: KeyValue): number {
  const { key, value, createRevision, modRevision, version, lease } = keyValue;
  let end = at;
  target[end++] = 0x0a;
  end = writeByteString(target, key, putVarint(target, end, key.length));
  if (createRevision !== 0) {
    target[end++] = 0x10;
    end = putVarint(target, end, createRevision);
  }
  if (modRevision !== 0) {
    target[end++] = 0x18;
    end = putVarint(target, end, modRevision);
  }
  if (version !== 0) {
    target[end++] = 0x20;
    end = putVarint(target, end, version);
  }
  if (value.length > 0) {
    target[end++] = 0x2a;
    end = putBytes(target, putVarint(target, end, value.length), value);
  }
  if (lease !== 0n) {
    target[end++] = 0x30;
    end = putVarint64(target, end, lease);
  }
  return end;
}

export function encodeKeyValue(keyValue: KeyValue): Buffer {
  const bytes = Buffer.allocUnsafe(keyValueLength(keyValue));
  putKeyValue(bytes, 0, keyValue);
  return bytes;
}

const noValue = new Uint8Array(0);

/** Returns the KeyValue of a delete event, which has only a key and a mod revision. */
export function deletedKeyValue(key: ByteString, modRevision: number): KeyValue {
  return { key, createRevision: 0, modRevision, version: 0, value: noValue, lease: 0n };
}

/** Returns the KeyValue of a keys-only response. Like etcd 3.5 and 3.6, it includes the lease. */
export function withoutValue({ key, createRevision, modRevision, version, lease }: Omit<KeyValue, "value">): KeyValue {
  // Spread syntax would take longer than reading the key from the store.
  return { key, createRevision, modRevision, version, value: noValue, lease };
}

/** Whether an encoded KeyValue has this key. Unlike decoding the key, this does not allocate. */
export function hasKey({ bytes, at }: RowSpan, key: ByteString): boolean {
  let keyAt = at + 1;
  let length = 0;
  for (let shift = 0, byte = 0x80; byte >= 0x80; shift += 7) {
    byte = bytes[keyAt++] as number;
    length |= (byte & 0x7f) << shift;
  }
  if (length !== key.length) return false;
  for (let i = 0; i < length; i++) if (bytes[keyAt + i] !== key.charCodeAt(i)) return false;
  return true;
}

/** Locates the value within an encoded KeyValue. */
export function valueWithin({ bytes, at, length }: RowSpan): RowSpan {
  const reader = new WireReader(bytes, at, at + length);
  while (reader.hasMore) {
    const tag = reader.readTag();
    if (tag !== 42) reader.skip(tag);
    else {
      const valueLength = reader.readLength();
      return { bytes, at: reader.position, length: valueLength };
    }
  }
  return { bytes, at: at + length, length: 0 };
}

export function decodeKeyValue(bytes: Uint8Array): KeyValue {
  const reader = new WireReader(bytes);
  let key: ByteString = "";
  let createRevision = 0;
  let modRevision = 0;
  let version = 0;
  let value: Uint8Array = noValue;
  let lease = 0n;
  while (reader.hasMore) {
    const tag = reader.readTag();
    if (tag === 10) key = byteStringFrom(reader.readBytes());
    else if (tag === 16) createRevision = reader.readInt64();
    else if (tag === 24) modRevision = reader.readInt64();
    else if (tag === 32) version = reader.readInt64();
    else if (tag === 42) value = reader.readBytes();
    else if (tag === 48) lease = reader.readInt64AsBigint();
    else reader.skip(tag);
  }
  return { key, createRevision, modRevision, version, value, lease };
}

// The parts of etcd's database schema that snapshots use: bucket names and the formats of keys and values. Integers in
// keys are big-endian.
import { maxVarint64Bytes, maxVarintBytes, putUint32, putVarint, putVarint64 } from "../../../lib/bytes/wire-put.ts";
import { WireReader } from "../../../lib/bytes/wire-reader.ts";
import { type BboltReader, CorruptFileError } from "./file-reader.ts";

/** All buckets. etcd's own snapshots contain every one of them, even if it is empty. */
export const bucketNames = [
  "alarm",
  "auth",
  "authRoles",
  "authUsers",
  "cluster",
  "key",
  "lease",
  "members",
  "members_removed",
  "meta",
] as const;

/** A decoded key of the `key` bucket: the revision of an event, and its tombstone flag. */
export interface ChangeKey {
  readonly main: number;
  /** The sub-revision: the event's position within its transaction. */
  readonly sub: number;
  readonly isDelete: boolean;
}

export const putKeyBytes = 17;
const deleteKeyBytes = 18;
const underscore = 0x5f;
const deleteMark = 0x74;
/** The largest supported revision. At a million writes per second, reaching it takes nine years. */
export const maxRevision = 2 ** 48 - 1;

/** Encodes the main revision (8 bytes), `_` and the sub-revision (8 bytes), followed by `t` for a tombstone. */
export function encodeChangeKey({ main, sub, isDelete }: ChangeKey): Buffer {
  const key = Buffer.allocUnsafe(isDelete ? deleteKeyBytes : putKeyBytes);
  if (isDelete) key[putKeyBytes] = deleteMark;
  return putChangeKey(key, main, sub);
}

/** Writes the revision at the start of `key`, and returns `key`. */
export function putChangeKey(key: Buffer, main: number, sub: number): Buffer {
  putUint64(key, main, 0);
  key[8] = underscore;
  putUint64(key, sub, 9);
  return key;
}

/** @throws CorruptFileError */
export function decodeChangeKey(key: Buffer): ChangeKey {
  const isDelete = key.length === deleteKeyBytes && key[putKeyBytes] === deleteMark;
  if ((key.length !== putKeyBytes && !isDelete) || key[8] !== underscore) {
    throw new CorruptFileError(`bucket key: invalid revision key ${key.toString("hex", 0, 32)}`);
  }
  const [main, sub] = [getUint64(key, 0), getUint64(key, 9)];
  if (main > maxRevision || sub > 0xffff_ffff)
    throw new CorruptFileError(`bucket key: revision ${main}.${sub} is out of range`);
  return { main, sub, isDelete };
}

function putUint64(target: Buffer, value: number, at: number): void {
  putUint32(target, at, Math.floor(value / 0x1_0000_0000));
  putUint32(target, at + 4, value >>> 0);
}

function getUint64(source: Buffer, at: number): number {
  return source.readUInt32BE(at) * 0x1_0000_0000 + source.readUInt32BE(at + 4);
}

/** Encodes an integer value of the `meta` or `auth` bucket. */
export function encodeNumber(value: number): Buffer {
  const bytes = Buffer.alloc(8);
  putUint64(bytes, value, 0);
  return bytes;
}

/** @throws CorruptFileError */
export function decodeNumber(value: Buffer): number {
  const number = value.length === 8 ? getUint64(value, 0) : Number.NaN;
  if (!Number.isSafeInteger(number))
    throw new CorruptFileError(`invalid 64-bit integer ${value.toString("hex", 0, 32)}`);
  return number;
}

const [finishedKey, scheduledKey] = ["finishedCompactRev", "scheduledCompactRev"];

/** Encodes a compaction as rows of the `meta` bucket. */
export function compactionRows(main: number, isFinished: boolean): [name: string, value: Buffer][] {
  const names = isFinished ? [finishedKey, scheduledKey] : [scheduledKey];
  return names.map((name) => [name, encodeChangeKey({ main, sub: 0, isDelete: false })]);
}

/** Returns the compact revision, or -1 if the store was never compacted. @throws CorruptFileError */
export function compactRevisionOf(file: BboltReader): number {
  let revision = -1;
  for (const { key, value } of file.rows("meta")) {
    const name = key.toString("latin1");
    if (name === finishedKey || name === scheduledKey) revision = Math.max(revision, decodeChangeKey(value).main);
  }
  return revision;
}

export interface LeaseRow {
  readonly id: bigint;
  readonly ttlSeconds: number;
  /** 0 means the full TTL. */
  readonly remainingTtlSeconds: number;
}

/** Encodes a row of the `lease` bucket. */
export function encodeLease({ id, ttlSeconds, remainingTtlSeconds }: LeaseRow): {
  readonly key: Buffer;
  readonly value: Buffer;
} {
  const key = Buffer.allocUnsafe(8);
  key.writeBigInt64BE(id);
  const value = Buffer.allocUnsafe(3 + maxVarint64Bytes + 2 * maxVarintBytes);
  let end = 0;
  value[end++] = 0x08;
  end = putVarint64(value, end, id);
  value[end++] = 0x10;
  end = putVarint(value, end, ttlSeconds);
  if (remainingTtlSeconds !== 0) {
    value[end++] = 0x18;
    end = putVarint(value, end, remainingTtlSeconds);
  }
  return { key, value: value.subarray(0, end) };
}

/** @throws WireError */
export function decodeLease(value: Buffer): LeaseRow {
  const reader = new WireReader(value);
  let id = 0n;
  let ttlSeconds = 0;
  let remainingTtlSeconds = 0;
  while (reader.hasMore) {
    const tag = reader.readTag();
    if (tag === 8) id = reader.readInt64AsBigint();
    else if (tag === 16) ttlSeconds = reader.readInt64();
    else if (tag === 24) remainingTtlSeconds = reader.readInt64();
    else reader.skip(tag);
  }
  return { id, ttlSeconds, remainingTtlSeconds };
}

/** Returns the key of an encoded KeyValue, or undefined if it has none. */
export function keyOfKeyValue(keyValue: Buffer): Buffer | undefined {
  if (keyValue[0] !== 0x0a) return undefined;
  const reader = new WireReader(keyValue, 1);
  return reader.readBytes();
}

/** Truncates an encoded KeyValue to its key field, which is what etcd stores for a tombstone. */
export function keyOnly(keyValue: Buffer): Buffer {
  const reader = new WireReader(keyValue, 1);
  reader.readBytes();
  return keyValue.subarray(0, reader.position);
}

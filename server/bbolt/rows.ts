// The rows of an etcd database, as far as we read or write them: which buckets there are, and what keys and values look like.
// Numbers in keys are big-endian.
import { putVarint, putVarint64, varint64BytesMax, varintBytesMax } from "../lib/wire-put.ts";
import { WireReader } from "../lib/wire-reader.ts";
import { type BboltReader, CorruptFileError } from "./file-reader.ts";

/** All buckets. A genuine file has every one of them, be it empty. */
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

/** Where a change stands: key of a row of the bucket `key`. */
export interface ChangeKey {
  readonly main: number;
  /** Position of the change in its transaction. */
  readonly sub: number;
  readonly isDelete: boolean;
}

const putKeyBytes = 17;
const deleteKeyBytes = 18;
const underscore = 0x5f;
const deleteMark = 0x74;
/** Beyond it a revision is no revision: a store that counts a million a second gets there in nine years. */
const revisionMax = 2 ** 48 - 1;

/** main 8, `_`, sub 8, and `t` behind a delete. */
export function encodeChangeKey({ main, sub, isDelete }: ChangeKey): Buffer {
  const key = Buffer.allocUnsafe(isDelete ? deleteKeyBytes : putKeyBytes);
  putUint64(key, main, 0);
  key[8] = underscore;
  putUint64(key, sub, 9);
  if (isDelete) key[putKeyBytes] = deleteMark;
  return key;
}

/** @throws CorruptFileError */
export function decodeChangeKey(key: Buffer): ChangeKey {
  const isDelete = key.length === deleteKeyBytes && key[putKeyBytes] === deleteMark;
  if ((key.length !== putKeyBytes && !isDelete) || key[8] !== underscore) {
    throw new CorruptFileError(`bucket key: ${key.toString("hex", 0, 32)} is no revision`);
  }
  const [main, sub] = [getUint64(key, 0), getUint64(key, 9)];
  if (main > revisionMax || sub > 0xffff_ffff) throw new CorruptFileError(`bucket key: revision ${main}, ${sub}`);
  return { main, sub, isDelete };
}

function putUint64(target: Buffer, value: number, at: number): void {
  target.writeUInt32BE(Math.floor(value / 0x1_0000_0000), at);
  target.writeUInt32BE(value % 0x1_0000_0000, at + 4);
}

function getUint64(source: Buffer, at: number): number {
  return source.readUInt32BE(at) * 0x1_0000_0000 + source.readUInt32BE(at + 4);
}

/** A number as a value of the buckets `meta` and `auth`. */
export function encodeNumber(value: number): Buffer {
  const bytes = Buffer.alloc(8);
  putUint64(bytes, value, 0);
  return bytes;
}

/** @throws CorruptFileError */
export function decodeNumber(value: Buffer): number {
  const number = value.length === 8 ? getUint64(value, 0) : Number.NaN;
  if (!Number.isSafeInteger(number)) throw new CorruptFileError(`${value.toString("hex", 0, 32)} is no number`);
  return number;
}

/** How far a store's history was given up, and its rows removed; undefined where that never happened. */
export interface Compaction {
  readonly scheduled: number | undefined;
  readonly finished: number | undefined;
}

const compactionKeys = { scheduled: "scheduledCompactRev", finished: "finishedCompactRev" } as const;

/** Rows of the bucket `meta`. */
export function compactionRows(compaction: Compaction): [name: string, value: Buffer][] {
  const rows: [string, Buffer][] = [];
  for (const name of ["finished", "scheduled"] as const) {
    const main = compaction[name];
    if (main !== undefined) rows.push([compactionKeys[name], encodeChangeKey({ main, sub: 0, isDelete: false })]);
  }
  return rows;
}

/** @throws CorruptFileError */
export function readCompaction(file: BboltReader): Compaction {
  const revisions = new Map<string, number>();
  const names: readonly string[] = Object.values(compactionKeys);
  for (const { key, value } of file.rows("meta")) {
    const name = key.toString("latin1");
    if (names.includes(name)) revisions.set(name, decodeChangeKey(value).main);
  }
  return {
    scheduled: revisions.get(compactionKeys.scheduled),
    finished: revisions.get(compactionKeys.finished),
  };
}

/** The revision below which history is given up; undefined where none is. */
export function compactRevisionOf({ scheduled, finished }: Compaction): number | undefined {
  if (scheduled === undefined || finished === undefined) return scheduled ?? finished;
  return Math.max(scheduled, finished);
}

export interface LeaseRow {
  readonly id: bigint;
  readonly ttlSeconds: number;
  /** 0 for all of it. */
  readonly remainingTtlSeconds: number;
}

/** A row of the bucket `lease`. */
export function encodeLease({ id, ttlSeconds, remainingTtlSeconds }: LeaseRow): {
  readonly key: Buffer;
  readonly value: Buffer;
} {
  const key = Buffer.allocUnsafe(8);
  key.writeBigInt64BE(id);
  const value = Buffer.allocUnsafe(3 + varint64BytesMax + 2 * varintBytesMax);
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

/** The key that a KeyValue in wire form is about; undefined where it names none. */
export function keyOfKeyValue(keyValue: Buffer): Buffer | undefined {
  if (keyValue[0] !== 0x0a) return undefined;
  const reader = new WireReader(keyValue, 1);
  return reader.readBytes();
}

/** A KeyValue with nothing but its key, which is what the row of a delete holds. */
export function keyOnly(keyValue: Buffer): Buffer {
  const reader = new WireReader(keyValue, 1);
  reader.readBytes();
  return keyValue.subarray(0, reader.position);
}

// Computes the hashes that etcd reports for a database: `snapshot status`, `hashkv` and the Hash RPC.
import { byteStringFrom, compareKeys } from "../../../lib/bytes/byte-string.ts";
import { crc32c, joinCrc32c } from "../../../lib/bytes/crc32c.ts";
import type { BboltReader, FileRow } from "./file-reader.ts";
import type { BucketsWriter, BucketWriter } from "./file-writer.ts";
import { compactRevisionOf, decodeChangeKey, keyOfKeyValue } from "./rows.ts";

export interface FileStatus {
  /** The CRC-32C of all rows in all buckets. It differs between members of a cluster. */
  readonly hash: number;
  /** The revision of the last event or of a later compaction, or 0 if there is neither. */
  readonly revision: number;
  /** The number of keys that exist at that revision. */
  readonly keyCount: number;
  readonly sizeBytes: number;
  /** etcd's storage version, such as "3.7.0". Empty for etcd 3.5 and Quorate, whose files every release accepts. */
  readonly version: string;
}

/**
 * Memory use is proportional to the number of keys.
 * @throws CorruptFileError
 */
export function statusOf(file: BboltReader): FileStatus {
  let hash = 0;
  const keys = new Set<string>();
  let version = "";
  let revision = Math.max(0, compactRevisionOf(file));
  for (const bucket of file.bucketNames) {
    hash = crc32c(Buffer.from(bucket, "latin1"), 0, bucket.length, hash);
    for (const row of file.rows(bucket)) {
      hash = addRow(hash, row);
      if (bucket === "meta" && byteStringFrom(row.key) === "storageVersion") version = row.value.toString();
      if (bucket !== "key") continue;
      const { main, isDelete } = decodeChangeKey(row.key);
      revision = Math.max(revision, main);
      const key = keyOfKeyValue(row.value)?.toString("latin1") ?? "";
      if (isDelete) keys.delete(key);
      else keys.add(key);
    }
  }
  return { hash, revision, keyCount: keys.size, sizeBytes: file.sizeBytes, version };
}

export interface KeyValueHash {
  readonly hash: number;
  /** The last revision that the hash covers. */
  readonly revision: number;
  /** -1 if the store was never compacted. */
  readonly compactRevision: number;
}

/**
 * Computes HashKV: the hash of the uncompacted events up to a revision, which is equal on all members. Memory use is
 * proportional to the number of keys.
 * @param atRevision The last revision to include; 0 for the latest.
 * @throws CorruptFileError
 */
export function keyValueHashOf(file: BboltReader, atRevision = 0): KeyValueHash {
  const compactRevision = compactRevisionOf(file);
  const until = atRevision === 0 ? Number.POSITIVE_INFINITY : atRevision;
  // Maps each live key to the row key of its latest event.
  const newest = new Map<string, string>();
  let revision = Math.max(1, compactRevision);
  for (const row of file.rows("key")) {
    const { main, isDelete } = decodeChangeKey(row.key);
    if (main > until) break;
    revision = Math.max(revision, main);
    const key = keyOfKeyValue(row.value);
    if (key === undefined) continue;
    if (isDelete) newest.delete(byteStringFrom(key));
    else newest.set(byteStringFrom(key), byteStringFrom(row.key));
  }
  const kept = new Set(newest.values());
  let hash = crc32c(Buffer.from("key"));
  for (const row of file.rows("key")) {
    const { main, isDelete } = decodeChangeKey(row.key);
    if (main > until) break;
    const isGarbage = main <= compactRevision && kept.size > 0 && !kept.has(byteStringFrom(row.key));
    if (!isGarbage && !(isDelete && main === compactRevision)) hash = addRow(hash, row);
  }
  return { hash, revision: atRevision === 0 ? revision : atRevision, compactRevision };
}

/** Rows that the Hash RPC ignores, because they describe the Raft log position rather than the data. */
const positionRows = ["consistent_index", "term"];

/** Computes the result of etcd's Hash RPC for the rows that are written to it, without retaining them. */
export class BucketHasher implements BucketsWriter {
  readonly #buckets = new Map<string, { hash: number; bytes: number }>();

  bucket(name: string): BucketWriter {
    const sum = this.#buckets.getOrInsertComputed(name, () => ({
      hash: crc32c(Buffer.from(name, "latin1")),
      bytes: name.length,
    }));
    return {
      add: (key, bytes, start, end) => {
        const value = bytes.subarray(start, end);
        if (name === "meta" && positionRows.includes(Buffer.from(key).toString("latin1"))) return;
        sum.hash = addRow(sum.hash, { key, value });
        sum.bytes += key.length + value.length;
      },
    };
  }

  /** Combines the bucket hashes in name order, regardless of the order in which they were written. */
  total(): number {
    let total = 0;
    const byName = [...this.#buckets].sort(([a], [b]) => compareKeys(a, b));
    for (const [, { hash, bytes }] of byName) total = joinCrc32c(total, hash, bytes);
    return total;
  }
}

function addRow(hash: number, { key, value }: { readonly [K in keyof FileRow]: Uint8Array }): number {
  return crc32c(value, 0, value.length, crc32c(key, 0, key.length, hash));
}

// What a file comes to: the sums that etcd's own tools print for it.
import { byteStringFrom } from "../lib/byte-string.ts";
import { crc32c, joinCrc32c } from "../lib/crc32c.ts";
import type { BboltReader, FileRow } from "./file-reader.ts";
import type { BucketsWriter, BucketWriter } from "./file-writer.ts";
import { compactRevisionOf, decodeChangeKey, keyOfKeyValue, readCompaction } from "./rows.ts";

export interface FileStatus {
  /** Over all rows of all buckets; two members of a cluster have different ones. */
  readonly hash: number;
  /** Of the last change; 0 when there is none. */
  readonly revision: number;
  /** Rows of all buckets. */
  readonly rowCount: number;
  readonly sizeBytes: number;
}

/** @throws CorruptFileError */
export function statusOf(file: BboltReader): FileStatus {
  let hash = 0;
  let rowCount = 0;
  let revision = 0;
  for (const bucket of file.bucketNames) {
    hash = crc32c(Buffer.from(bucket, "latin1"), 0, bucket.length, hash);
    for (const row of file.rows(bucket)) {
      hash = addRow(hash, row);
      rowCount++;
      if (bucket === "key") revision = decodeChangeKey(row.key).main;
    }
  }
  return { hash, revision, rowCount, sizeBytes: file.sizeBytes };
}

export interface KeyValueHash {
  readonly hash: number;
  /** Up to which the hash covers the keys. */
  readonly revision: number;
  /** -1 when nothing was ever compacted. */
  readonly compactRevision: number;
}

/**
 * The hash of all changes up to a revision that compaction leaves, the same on all members. Takes memory for every key.
 * @param atRevision 0 for all.
 * @throws CorruptFileError
 */
export function keyValueHashOf(file: BboltReader, atRevision = 0): KeyValueHash {
  const compactRevision = compactRevisionOf(readCompaction(file)) ?? -1;
  const until = atRevision === 0 ? Number.POSITIVE_INFINITY : atRevision;
  // Where the newest change of each key is, if the key is there after it.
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

/** How far a member is in its log says nothing of what it holds. */
const positionRows = ["consistent_index", "term"];

/** Sums rows up without keeping them: what etcd's RPC Hash answers for a database that has them. */
export class BucketHasher implements BucketsWriter {
  readonly #buckets = new Map<string, { hash: number; bytes: number }>();

  bucket(name: string): BucketWriter {
    const sum = this.#buckets.get(name) ?? { hash: crc32c(Buffer.from(name, "latin1")), bytes: name.length };
    this.#buckets.set(name, sum);
    return {
      add: (key, value) => {
        if (name === "meta" && positionRows.includes(Buffer.from(key).toString("latin1"))) return;
        sum.hash = addRow(sum.hash, { key, value });
        sum.bytes += key.length + value.length;
      },
    };
  }

  /** Over the buckets in the order of their names, whichever was written first. */
  total(): number {
    let total = 0;
    const names = [...this.#buckets.keys()].sort();
    for (const name of names) {
      const { hash, bytes } = this.#buckets.get(name) as { hash: number; bytes: number };
      total = joinCrc32c(total, hash, bytes);
    }
    return total;
  }
}

function addRow(hash: number, { key, value }: { readonly [K in keyof FileRow]: Uint8Array }): number {
  return crc32c(value, 0, value.length, crc32c(key, 0, key.length, hash));
}

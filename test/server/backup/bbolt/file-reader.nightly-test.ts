// Reads files written by etcd, and compares their hashes with those that etcd reported.
import assert from "node:assert/strict";
import { readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { BboltReader } from "../../../../server/backup/bbolt/file-reader.ts";
import { keyValueHashOf, statusOf } from "../../../../server/backup/bbolt/hashes.ts";
import { externalPath, withExternalData } from "../../../support/external-data.ts";
import { fileOf } from "./memory-file.ts";

interface Listing {
  readonly status: { readonly [tool: string]: { readonly hash: number; readonly revision: number } };
  readonly hashkv: { readonly hash: number; readonly compact_revision: number };
  readonly revision: number;
}

const samples = (): string => externalPath("data/etcd-snapshots");

test("hashes of etcd's snapshots match those reported by etcd and etcdutl", withExternalData, () => {
  const names = readdirSync(samples()).filter((name) => name.endsWith(".snap"));
  assert(names.length > 0);
  for (const name of names) {
    const listing = JSON.parse(readFileSync(join(samples(), name.replace(/snap$/, "json")), "utf8")) as Listing;
    const file = new BboltReader(fileOf(readFileSync(join(samples(), name))));
    const { hash, revision, sizeBytes } = statusOf(file);
    // etcdutl 3.5 counts the rows of all buckets, whereas later releases and Quorate count keys.
    const totalKey = [...file.bucketNames].reduce((sum, bucket) => sum + [...file.rows(bucket)].length, 0);
    const status = { hash, revision, totalKey, totalSize: sizeBytes };
    assert.deepEqual(status, listing.status["etcdutl 3.5.30"], name);
    const ofKeys = keyValueHashOf(file);
    assert.deepEqual({ hash: ofKeys.hash, compact_revision: ofKeys.compactRevision }, listing.hashkv, name);
    assert.equal(ofKeys.revision, listing.revision);
  }
});

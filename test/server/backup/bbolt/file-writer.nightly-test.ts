// Round-trips random rows through the bbolt writer and reader, and checks bbolt's page invariants.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom, type SeededRandom } from "../../../../lib/seeded-random.ts";
import { BboltReader } from "../../../../server/backup/bbolt/file-reader.ts";
import { elementBytes, pageFlags, pageHeaderBytes } from "../../../../server/backup/bbolt/page-layout.ts";
import { fileOf, writtenFile } from "./memory-file.ts";

interface Row {
  readonly key: Buffer;
  readonly value: Buffer;
}

const pageSizes = [1024, 4096, 16_384, 65_536];

/** Generates sorted rows with a random profile: many short rows, keys longer than a page, or multi-page values. */
function drawRows(random: SeededRandom): Row[] {
  const keyBytesMax = [8, 17, 600, 5000][random.below(4)] as number;
  const valueBytesMax = [0, 30, 3000, 20_000][random.below(4)] as number;
  const count = random.below(Math.ceil(200_000 / (keyBytesMax + valueBytesMax + 100)));
  const keys = new Set<string>();
  for (let row = 0; row < count; row++) keys.add(bytes(random, 1 + random.below(keyBytesMax)).toString("latin1"));
  return [...keys]
    .map((key) => ({ key: Buffer.from(key, "latin1"), value: bytes(random, random.below(valueBytesMax + 1)) }))
    .sort((a, b) => Buffer.compare(a.key, b.key));
}

const noise = randomNoise(64 * 1024);

function randomNoise(length: number): Buffer {
  const random = createRandom(1);
  return Buffer.from(Array.from({ length }, () => random.below(256)));
}

/** Returns random bytes. `length` must be at most half of the noise buffer. */
function bytes(random: SeededRandom, length: number): Buffer {
  const from = random.below(noise.length / 2);
  return noise.subarray(from, from + length);
}

/** Asserts that every page is used exactly once and every branch page has at least two children. */
function checkPages(file: Buffer, pageBytes: number): void {
  for (let id = 2; id * pageBytes < file.length;) {
    const page = file.subarray(id * pageBytes);
    assert.equal(page.readUInt32LE(0), id);
    const flags = page.readUInt16LE(8);
    const count = page.readUInt16LE(10);
    if (flags === pageFlags.branch) assert(count >= 2, `branch page ${id} has ${count} children`);
    assert(pageHeaderBytes + count * elementBytes <= page.length);
    id += 1 + page.readUInt32LE(12);
  }
}

test("rows of any size round-trip with any page size", () => {
  for (let seed = 1; seed <= 30; seed++) {
    const random = createRandom(seed);
    const pageBytes = pageSizes[random.below(pageSizes.length)] as number;
    const buckets = new Map(["key", "lease", "x"].map((name) => [name, drawRows(random)]));
    const written = writtenFile(pageBytes, (file) => {
      for (const [name, rows] of buckets) {
        const bucket = file.bucket(name);
        for (const { key, value } of rows) bucket.add(key, value);
      }
    });
    checkPages(written, pageBytes);
    const file = new BboltReader(fileOf(written));
    assert.equal(file.sizeBytes, written.length, `seed ${seed}`);
    assert.deepEqual(file.bucketNames, [...buckets.keys()], `seed ${seed}`);
    for (const [name, rows] of buckets) {
      const read = [...file.rows(name)].length;
      assert.equal(read, rows.length, `seed ${seed}: ${name}`);
      let at = 0;
      for (const { key, value } of file.rows(name)) {
        const row = rows[at++] as Row;
        assert(row.key.equals(key) && row.value.equals(value), `seed ${seed}: ${name}, row ${at}`);
      }
    }
  }
});

test("no level ends with a branch page of one child", () => {
  const key = Buffer.alloc(17);
  const value = Buffer.alloc(2600);
  // With 1 KiB pages, a leaf holds three rows and a branch page holds thirty leaves.
  for (const count of [1, 2, 3, 4, 89, 90, 91, 92, 93, 94, 180, 181, 184, 2699, 2700, 2701, 2702, 2703, 2704]) {
    const written = writtenFile(1024, (file) => {
      const bucket = file.bucket("key");
      for (let row = 0; row < count; row++) {
        key.writeUInt32BE(row, 4);
        bucket.add(key, value);
      }
    });
    checkPages(written, 1024);
    assert.equal([...new BboltReader(fileOf(written)).rows("key")].length, count);
  }
});

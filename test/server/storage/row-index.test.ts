// Compares the memtable's hash index with a map, across partition splits.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../server/lib/random.ts";
import { RowIndex } from "../../../server/storage/row-index.ts";
import { seedFromEnvironment } from "../../support/seed.ts";

test("rows are found by key after many inserts and deletes", (t) => {
  const seed = seedFromEnvironment();
  t.diagnostic(`QUORATE_SEED=${seed}`);
  const random = createRandom(seed);
  const keys: string[] = [];
  const rows = new Map<string, number>();
  const index = new RowIndex({ hasKey: (row, key) => keys[row] === key });
  const maxKeys = 150_000;
  for (let step = 0; step < 600_000; step++) {
    const key = `key ${random.below(maxKeys)}`;
    const expected = rows.get(key);
    assert.equal(index.find(key), expected ?? -1);
    if (expected === undefined) {
      index.add(key, keys.length);
      rows.set(key, keys.length);
      keys.push(key);
    } else if (random.below(3) === 0) {
      index.delete(key);
      rows.delete(key);
    }
  }
  for (let at = 0; at < maxKeys; at++) assert.equal(index.find(`key ${at}`), rows.get(`key ${at}`) ?? -1);
});

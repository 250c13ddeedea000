// A changed V8 flag disables code caches, so the heap growth flag must be set only under load.
import assert from "node:assert/strict";
import { test } from "node:test";
import { HeapGrowth } from "../../../server/lib/system-garbage.ts";

const mebibyte = 1024 * 1024;

test("the heap may grow further only while the process allocates quickly", () => {
  const percents: number[] = [];
  const growth = new HeapGrowth((percent) => percents.push(percent));
  /** Simulates three periods with a large heap and a collection at every tenth check. */
  const run = (bytesPerCheck: number): void => {
    for (let check = 0; check < 120; check++) growth.observe(500 * mebibyte + (check % 10) * bytesPerCheck);
  };
  run(mebibyte / 10);
  assert.deepEqual(percents, []);
  run(2 * mebibyte);
  assert.deepEqual(percents, [300]);
  run(0);
  assert.deepEqual(percents, [300, 0]);
});

// Mutation tests: the model-based test must detect bugs in incremental commands and reads.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../../lib/seeded-random.ts";
import { mutateEach } from "../../../robustness/mutation/mutate.ts";

const names = [
  "state/half-command-shown",
  "state/deletion-counts-late",
  "state/deletion-takes-newer",
  "state/deletion-misses-overwritten",
  "state/deletion-events-out-of-order",
  "state/sweep-ignores-readers",
];

for (const [name, build] of mutateEach(names)) {
  test(`mutant ${name} is killed`, async (t) => {
    const { StoreChecker }: typeof import("./store-checker.ts") = await import(
      new URL("test/server/core/state/store-checker.ts", build).href
    );
    const checker = new StoreChecker(createRandom(1).fork("state"));
    let steps = 0;
    await assert.rejects(async () => {
      for (; steps < 50_000; steps++) await checker.step();
    });
    t.diagnostic(`after ${steps} steps`);
  });
}

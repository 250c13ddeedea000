// The comparison with the naive store finds what can go wrong where commands and reads are cut into steps.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../server/lib/random.ts";
import { mutateEach } from "../../robustness/mutation/mutate.ts";

const names = [
  "state/half-command-shown",
  "state/deletion-counts-late",
  "state/deletion-takes-newer",
  "state/sweep-ignores-readers",
];

for (const [name, build] of mutateEach(names)) {
  test(`${name} is found`, async (t) => {
    const { StoreTrial }: typeof import("./store-trial.ts") = await import(
      new URL("test/server/state/store-trial.js", build).href
    );
    const trial = new StoreTrial(createRandom(1).fork("state"));
    let steps = 0;
    await assert.rejects(async () => {
      for (; steps < 50_000; steps++) await trial.step();
    });
    t.diagnostic(`after ${steps} steps`);
  });
}

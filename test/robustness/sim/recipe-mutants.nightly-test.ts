// Checks that every recipe mutant that names a simulator workload is killed by its first seeds.
import assert from "node:assert/strict";
import { test } from "node:test";
import { killMutants } from "./mutants.ts";
import { recipeSimMutants } from "./sim-mutants.ts";

test("the simulator kills its recipe mutants", async (t) => {
  const survivors: string[] = [];
  await killMutants(recipeSimMutants, { seed: 1, seeds: 200, workers: 2 }, ({ mutant, tried, found }) => {
    if (found === undefined) survivors.push(mutant.name);
    else t.diagnostic(`${mutant.name}: seed ${tried}: ${found.split("\n")[0]}`);
  });
  assert.deepEqual(survivors, []);
});

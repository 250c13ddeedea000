// Runs a few fixed seeds of the recipe workloads. Use `npm run sim` for more.
import assert from "node:assert/strict";
import { test } from "node:test";
import { iterations } from "../../support/iterations.ts";
import { recipeProbes } from "./probes.ts";
import { type WorkloadName, workloadNames } from "./recipes/workloads.ts";
import { runSeed } from "./simulation.ts";
import { TotalCounts } from "./worker-pool.ts";

const seeds = iterations(60, 2000);
/** Further seeds run until every probe is hit. */
const maxSeeds = Math.max(seeds, 600);
// That one takes hundreds of seeds. The mutant `guard-checks-nothing` shows that such writes are made.
const expected = recipeProbes.filter((probe) => probe !== "late write fenced off");
/** The workloads that hit the rarest probes. While only these are missing, further seeds of other workloads are left out. */
const workloadOf: { readonly [probe: string]: WorkloadName } = {
  "canary widened": "config",
  "message redelivered": "topic",
  "watch resynced": "kv",
};

test("the first seeds of the recipes pass, and reach the probes", async () => {
  const total = new TotalCounts();
  const missing = (): string[] => expected.filter((probe) => !total.probes.has(probe));
  for (let seed = 1; seed <= seeds || (seed <= maxSeeds && missing().length > 0); seed++) {
    const workload = workloadNames[seed % workloadNames.length];
    if (seed > seeds && !missing().some((probe) => (workloadOf[probe] ?? workload) === workload)) continue;
    const { failure, counts } = await runSeed(seed, { scenario: "recipes" });
    assert.equal(failure, undefined, `${failure}; again: npm run sim -- --scenario recipes --seed ${seed} --verbose`);
    total.add(counts);
  }
  assert.deepEqual(missing(), []);
});

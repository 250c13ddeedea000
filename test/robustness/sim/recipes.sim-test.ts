// Runs a few fixed seeds of the recipe workloads. Use `npm run sim` for more.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { runningWork } from "../../../sdk/internal/guarded-work.ts";
import { iterations } from "../../support/iterations.ts";
import { recipeProbes } from "./probes.ts";
import { workloadNames } from "./recipes/workloads.ts";
import { runSeed } from "./simulation.ts";
import { TotalCounts } from "./worker-pool.ts";

const seeds = iterations(60, 2000);
/** Further seeds run until every probe is hit. */
const maxSeeds = Math.max(seeds, 200);
// That one takes hundreds of seeds. The mutant `guard-checks-nothing` shows that such writes are made.
const expected = recipeProbes.filter((probe) => probe !== "late write fenced off");

test("the first seeds of the recipes pass, and reach the probes", async () => {
  const total = new TotalCounts();
  const missing = (): string[] => expected.filter((probe) => !total.probes.has(probe));
  for (let seed = 1; seed <= seeds || (seed <= maxSeeds && missing().length > 0); seed++) {
    const { failure, counts } = await runSeed(seed, { scenario: "recipes" });
    assert.equal(failure, undefined, `${failure}; again: npm run sim -- --scenario recipes --seed ${seed} --verbose`);
    assert.deepEqual(runningWork(), [], "the callbacks of crashed clients would retain their runs");
    total.add(counts);
  }
  assert.deepEqual(missing(), []);
});

test("a run of each workload is determined by its seed, whatever the process ran before", async () => {
  const seeds = workloadNames.map((_, index) => index + 1);
  const hashes: number[] = [];
  for (const seed of [...seeds, ...seeds]) hashes.push((await runSeed(seed, { scenario: "recipes" })).counts.traceHash);
  const program = `const { runSeed } = await import("${new URL("./simulation.js", import.meta.url)}");
    for (const seed of [${seeds.toReversed()}]) console.log((await runSeed(seed, { scenario: "recipes" })).counts.traceHash);`;
  const output = execFileSync(process.execPath, ["--input-type=module", "-e", program], { encoding: "utf8" });
  const elsewhere = output.trim().split("\n").map(Number).reverse();
  assert.deepEqual(hashes, [...elsewhere, ...elsewhere]);
  assert.equal(new Set(hashes).size, seeds.length);
});

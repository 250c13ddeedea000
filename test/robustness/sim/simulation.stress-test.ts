// Runs a few fixed seeds. Use `npm run sim` for more.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { iterations } from "../../support/iterations.ts";
import { recipeProbes } from "./probes.ts";
import { workloadNames } from "./recipes/workloads.ts";
import { runSeed } from "./simulation.ts";
import { TotalCounts } from "./worker-pool.ts";

const seeds = iterations(8, 100);
/** Only about one seed in ten tears a write, and any change of timing selects other seeds. */
const maxSeeds = Math.max(seeds, 48);
/** Further seeds run until these probes are hit. A miss means that the simulator has lost coverage. */
const expected = [
  "leader changed",
  "leader suspected",
  "installed snapshot",
  "torn write recovered",
  "lease expired",
  "applying waited for the store",
  "proposal made again",
  "membership changed",
  "members compared",
  "compactions compared",
  "store looked through",
  "served over slow links",
  "served over saturated links",
  "served beside stalled readers",
];

test("simulated clusters violate no invariant with the first seeds", async (t) => {
  const total = new TotalCounts();
  const isCovered = (): boolean => expected.every((probe) => (total.probes.get(probe) ?? 0) > 0);
  for (let seed = 1; seed <= seeds || (seed <= maxSeeds && !isCovered()); seed++) {
    const { failure, counts } = await runSeed(seed);
    assert.equal(
      failure,
      undefined,
      `seed ${seed}: ${failure}; again: npm run sim -- --scenario cluster --seed ${seed} --verbose`,
    );
    total.add(counts);
  }
  t.diagnostic(
    `${total.acknowledgedWrites} writes acknowledged in ${Math.round(total.simulatedMs / 1000)} s of its own time`,
  );
  for (const probe of expected) assert((total.probes.get(probe) ?? 0) > 0, `${probe} was never seen`);
});

test("members join, are promoted and are replaced despite crashes", async () => {
  const total = new TotalCounts();
  for (let seed = 1; seed <= iterations(3, 100); seed++) {
    const { failure, counts } = await runSeed(seed, { favourite: "join" });
    const command = `npm run sim -- --seeds 1 --seed ${seed} --favourite join --verbose`;
    assert.equal(failure, undefined, `seed ${seed}: ${failure}; again: ${command}`);
    total.add(counts);
  }
  for (const probe of ["learner promoted", "member replaced"])
    assert((total.probes.get(probe) ?? 0) > 0, `${probe} was never seen`);
});

test("a run is determined by its seed", async () => {
  const [first, second, other] = [await runSeed(7), await runSeed(7), await runSeed(8)];
  assert.deepEqual(first.counts, second.counts);
  assert.notEqual(first.counts.traceHash, other.counts.traceHash);
});

test("the first seeds of the recipes pass, and reach the probes", async () => {
  const total = new TotalCounts();
  for (let seed = 1; seed <= iterations(180, 2000); seed++) {
    const { failure, counts } = await runSeed(seed, { scenario: "recipes" });
    assert.equal(failure, undefined, `${failure}; again: npm run sim -- --scenario recipes --seed ${seed} --verbose`);
    total.add(counts);
  }
  // This one takes hundreds of seeds. The mutant `guard-checks-nothing` shows that such writes are made.
  for (const probe of recipeProbes.filter((probe) => probe !== "late write fenced off"))
    assert(total.probes.has(probe), `${probe} was never seen`);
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

// Runs a few fixed seeds of the cluster scenario. Use `npm run sim` for more.
import assert from "node:assert/strict";
import { test } from "node:test";
import { iterations } from "../../support/iterations.ts";
import { runSeed } from "./simulation.ts";
import { TotalCounts } from "./worker-pool.ts";

const seeds = iterations(8, 100);
/** Only about one seed in ten tears a write, fewer lose a store, and any change of timing selects other seeds. */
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

test("members with corrupt or lost data are repaired, and no repair destroys data", async () => {
  const total = new TotalCounts();
  const probes = ["member repaired", "member lost its WAL", "member lost its store", "member lost its latest entries"];
  const isCovered = (): boolean => probes.every((probe) => total.probes.has(probe));
  for (let seed = 1; seed <= iterations(2, 100) || (seed <= maxSeeds && !isCovered()); seed++) {
    const { failure, counts } = await runSeed(seed, { favourite: "repair" });
    const command = `npm run sim -- --seeds 1 --seed ${seed} --favourite repair --verbose`;
    assert.equal(failure, undefined, `seed ${seed}: ${failure}; again: ${command}`);
    total.add(counts);
  }
  assert(isCovered(), `not all were seen: ${probes.join(", ")}`);
});

test("a run is determined by its seed", async () => {
  const [first, second, other] = [await runSeed(7), await runSeed(7), await runSeed(8)];
  assert.deepEqual(first.counts, second.counts);
  assert.notEqual(first.counts.traceHash, other.counts.traceHash);
});

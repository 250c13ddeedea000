// Runs the simulation with many seeds. `node test/server/core/raft/simulate.ts` runs more.
import assert from "node:assert/strict";
import { test } from "node:test";
import { iterations } from "../../../support/iterations.ts";
import { seedFromEnvironment } from "../../../support/seed.ts";
import { Simulation, type SimulationCounts } from "./simulation.ts";

const seeds = iterations(80, 300);

test("Raft stays safe under random faults and converges afterwards", (t) => {
  const first = seedFromEnvironment();
  const totals: Partial<Record<keyof SimulationCounts, number>> = {};
  for (let seed = first; seed < first + seeds; seed++) {
    const simulation = new Simulation(seed);
    simulation.run();
    for (const [name, count] of Object.entries(simulation.counts) as [keyof SimulationCounts, number][])
      totals[name] = (totals[name] ?? 0) + count;
  }
  t.diagnostic(JSON.stringify(totals));
  // Check that the runs exercised every feature.
  for (const [name, count] of Object.entries(totals)) assert(count > seeds / 2, `${name}: only ${count}`);
});

test("commit offers keep their rules under faults that are aimed at them", () => {
  const first = seedFromEnvironment();
  const runs = seeds / 4;
  let offers = 0;
  for (let seed = first; seed < first + runs; seed++) {
    const simulation = new Simulation(seed, { focus: "offers" });
    simulation.run();
    offers += simulation.counts.offers;
  }
  assert(offers > 10 * runs, `only ${offers} offers`);
});

test("the same seed gives the same run", () => {
  for (let seed = 1; seed <= 8; seed++) {
    const options = { traced: true, focus: seed > 6 ? "offers" : "all" } as const;
    const [first, second] = [new Simulation(seed, options), new Simulation(seed, options)];
    first.run();
    second.run();
    assert.equal(first.traceHash, second.traceHash, `seed ${seed}`);
    assert.deepEqual(first.counts, second.counts);
  }
});

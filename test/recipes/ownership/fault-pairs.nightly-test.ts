// Pairs of faults in every lock recipe; see "Fault pairs" in ../../robustness/sim/DESIGN.md. A test ends at its first
// violation, so that it kills a mutant quickly. `npm run tool -- fault-pairs` lists them all.
import assert from "node:assert/strict";
import { test } from "node:test";
import { explore } from "../../robustness/sim/fault-pairs/explore.ts";
import { checkGrowth } from "../../robustness/sim/fault-pairs/growth.ts";
import { allFaults, type FaultKind } from "../../robustness/sim/fault-pairs/injector.ts";
import { scenarioNames } from "../../robustness/sim/fault-pairs/scenarios.ts";
import { isLongRun } from "../../support/iterations.ts";

/** All kinds would take more than half an hour. */
const paired: readonly FaultKind[] = isLongRun ? allFaults : ["lost", "abort", "denied", "late", "lag"];

for (const name of scenarioNames) {
  test(`${name}: no pair of faults breaks a rule`, async (t) => {
    const { cases, failures } = await explore(name, paired, "");
    assert.deepEqual(failures, []);
    t.diagnostic(`${cases} cases`);
  });
}

test("growth: the guard against late joins is bounded, and removes every key", async () => {
  assert.deepEqual(await checkGrowth(), []);
});

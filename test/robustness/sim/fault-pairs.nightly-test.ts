// The part of the fault-pair checker that runs for every change. test/recipes/ownership/fault-pairs.nightly-test.ts has more pairs.
import assert from "node:assert/strict";
import { test } from "node:test";
import { explore } from "./fault-pairs/explore.ts";
import { scenarioNames } from "./fault-pairs/scenarios.ts";

for (const name of scenarioNames) {
  const isPaired = name === "mutex";
  test(`${name}: no single fault${isPaired ? " or pair of late requests" : ""} breaks a rule`, async () => {
    const { cases, failures } = await explore(name, isPaired ? ["lost"] : []);
    assert.deepEqual(failures, []);
    assert(cases > 20, `only ${cases} cases: the injector misses requests`);
  });
}

// Model-based test of the state machine against a naive implementation.
import { test } from "node:test";
import { createRandom } from "../../../../lib/seeded-random.ts";
import { iterations } from "../../../support/iterations.ts";
import { seedFromEnvironment } from "../../../support/seed.ts";
import { StoreChecker } from "./store-checker.ts";

const steps = iterations(10_000, 100_000);

test("random operations agree with the naive store", async (t) => {
  const seed = seedFromEnvironment();
  t.diagnostic(`QUORATE_SEED=${seed}`);
  const checker = new StoreChecker(createRandom(seed).fork("state"));
  for (let step = 0; step < steps; step++) await checker.step();
  checker.finish();
});

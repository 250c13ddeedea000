// Model-based test of the watch hub, with clients that read at different speeds.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../../lib/seeded-random.ts";
import { iterations } from "../../../support/iterations.ts";
import { seedFromEnvironment } from "../../../support/seed.ts";
import { WatchChecker } from "./watch-checker.ts";

const steps = iterations(12_000, 100_000);

test("random operations: watchers receive every event once and in order, or are cancelled as compacted", async (t) => {
  const seed = seedFromEnvironment();
  t.diagnostic(`QUORATE_SEED=${seed}`);
  const checker = new WatchChecker(createRandom(seed).fork("watch"));
  for (let step = 0; step < steps; step++) await checker.step();
  checker.finish();
  checker.store.finish();
  t.diagnostic(JSON.stringify(checker.counts));
  for (const count of Object.values(checker.counts)) assert(count > 10, "the checker never met what it is for");
});

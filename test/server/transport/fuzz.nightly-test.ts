// A short fuzzer run. Use `npm run fuzz -- http2` for longer ones.
import assert from "node:assert/strict";
import { test } from "node:test";
import { iterations } from "../../support/iterations.ts";
import { searchSeed } from "../../support/seed.ts";
import { runSequence } from "./fuzz/session-fuzzer.ts";

const sequences = iterations(1_200, 20_000);

test("fuzz: no sequence of frames crashes the server, fills its buffers or gets an invalid response", async (t) => {
  const seed = searchSeed();
  t.diagnostic(`QUORATE_SEED=${seed}`);
  const outcomes = { goaway: 0, "still open": 0 };
  for (let i = 0; i < sequences; i++) {
    try {
      outcomes[await runSequence(seed + i)] += 1;
      // Sequences use only microtasks, so yield to let thread pool callbacks run.
      if (i % 100 === 99) await new Promise(setImmediate);
    } catch (error) {
      throw new Error(`QUORATE_SEED=${seed + i} breaks it`, { cause: error });
    }
  }
  // Check that enough connections survive for the run to be meaningful.
  assert(outcomes["still open"] > sequences / 10, JSON.stringify(outcomes));
  assert(outcomes.goaway > sequences / 10, JSON.stringify(outcomes));
});

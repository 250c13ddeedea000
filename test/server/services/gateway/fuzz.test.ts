// A few thousand requests of the fuzzer; `npm run fuzz:gateway` sends as many as one likes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { iterations } from "../../../support/iterations.ts";
import { searchSeed } from "../../../support/seed.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { runFuzz } from "./fuzz/run.ts";

const requests = iterations(800, 20_000);

test("fuzz: no request by plain HTTP crashes a member or gets a wrong answer", async (t) => {
  const seed = searchSeed();
  t.diagnostic(`QUORATE_SEED=${seed}`);
  const { statuses } = await runFuzz(tempDir(t), requests, seed);
  t.diagnostic([...statuses].join(" "));
  // A fuzzer whose requests all fail alike finds nothing.
  assert((statuses.get(200) ?? 0) > requests / 20);
  assert((statuses.get(400) ?? 0) > requests / 20);
});

// A short fuzzer run. Use `npm run fuzz -- gateway` for longer ones.
import assert from "node:assert/strict";
import { test } from "node:test";
import { iterations } from "../../../support/iterations.ts";
import { searchSeed } from "../../../support/seed.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { runFuzz } from "./fuzz/run.ts";

const requests = iterations(800, 20_000);

test("fuzz: no HTTP request crashes a member or gets an invalid response", async (t) => {
  const seed = searchSeed();
  t.diagnostic(`QUORATE_SEED=${seed}`);
  const { statuses } = await runFuzz(tempDir(t), requests, seed);
  t.diagnostic([...statuses].join(" "));
  // Check that enough requests succeed for the run to be meaningful.
  assert((statuses.get(200) ?? 0) > requests / 20);
  assert((statuses.get(400) ?? 0) > requests / 20);
});

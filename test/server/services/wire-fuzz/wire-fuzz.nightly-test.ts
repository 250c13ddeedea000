// A short fuzzer run. Use `npm run fuzz -- wire` for longer ones.
import assert from "node:assert/strict";
import { test } from "node:test";
import { iterations } from "../../../support/iterations.ts";
import { searchSeed } from "../../../support/seed.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { runWireFuzz } from "./run.ts";

const requests = iterations(4_000, 100_000);

test("fuzz: no gRPC request crashes a member or causes an internal error", async (t) => {
  const seed = searchSeed();
  t.diagnostic(`QUORATE_SEED=${seed}`);
  const { endings } = await runWireFuzz(tempDir(t), requests, seed);
  // Check that enough requests succeed for the run to be meaningful.
  assert((endings.get("") ?? 0) > requests / 20);
  assert(endings.size > 30, [...endings.keys()].join("\n"));
});

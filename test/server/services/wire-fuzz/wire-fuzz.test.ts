// Some thousand requests of the fuzzer; `npm run fuzz:wire` sends as many as one likes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { iterations } from "../../../support/iterations.ts";
import { searchSeed } from "../../../support/seed.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { runWireFuzz } from "./run.ts";

const requests = iterations(4_000, 100_000);

test("fuzz: no request to any RPC crashes a member, nor is one answered as a fault of ours", async (t) => {
  const seed = searchSeed();
  t.diagnostic(`QUORATE_SEED=${seed}`);
  const { endings } = await runWireFuzz(tempDir(t), requests, seed);
  // A fuzzer whose requests all end alike finds nothing.
  assert((endings.get("") ?? 0) > requests / 20);
  assert(endings.size > 30, [...endings.keys()].join("\n"));
});

// A failure of a recipe workload can be replayed from its seed.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";
import { workloadNames } from "./recipes/workloads.ts";
import { runSeed } from "./simulation.ts";

test("a run of each workload is determined by its seed, whatever the process ran before", async () => {
  const seeds = workloadNames.map((_, index) => index + 1);
  const hashes: number[] = [];
  for (const seed of [...seeds, ...seeds]) hashes.push((await runSeed(seed, { scenario: "recipes" })).counts.traceHash);
  const program = `const { runSeed } = await import("${new URL("./simulation.ts", import.meta.url)}");
    for (const seed of [${seeds.toReversed()}]) console.log((await runSeed(seed, { scenario: "recipes" })).counts.traceHash);`;
  const output = execFileSync(process.execPath, ["--input-type=module", "-e", program], { encoding: "utf8" });
  const elsewhere = output.trim().split("\n").map(Number).reverse();
  assert.deepEqual(hashes, [...elsewhere, ...elsewhere]);
  assert.equal(new Set(hashes).size, seeds.length);
});

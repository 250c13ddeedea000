// A short DoS test. Use dos/main.js for longer ones. hostile.nightly-test.ts tests each attack separately.
import assert from "node:assert/strict";
import { test } from "node:test";
import { runDos } from "./dos/run.ts";

const mebibyte = 1024 * 1024;

test("DoS: a member under all attacks serves normal clients with bounded memory", async (t) => {
  const { connections, served, faults, latenciesMs, memoryBytes, logLinesPerSecond } = await runDos(5_000);
  const { before, most } = memoryBytes;
  const megabytes = [before, most].map((bytes) => Math.round(bytes / mebibyte));
  t.diagnostic(`${connections.size} attacks, ${[...connections.values()].reduce((a, b) => a + b)} connections`);
  t.diagnostic(`${served} honest puts, gets and events, ${Math.round(latenciesMs.at(-1) ?? 0)} ms at most`);
  t.diagnostic(`${megabytes[0]} MiB before, ${megabytes[1]} MiB at most; ${Math.round(logLinesPerSecond)} log lines/s`);
  assert(connections.size > 50);
  assert.deepEqual(faults, []);
  assert(served >= 30, `only ${served} things were done for honest clients`);
  // Buffered requests and responses may use 512 MiB each.
  assert(most - before < 1024 * mebibyte, `${megabytes[1]} MiB`);
  assert(logLinesPerSecond < 1_000, "attackers must not fill the disk by way of the log");
});

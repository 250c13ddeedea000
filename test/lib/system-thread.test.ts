// Worker threads must start in a process whose script was passed on the command line.
import assert from "node:assert/strict";
import { test } from "node:test";
import { mustRun } from "../support/process.ts";
import { scopedTempDir } from "../support/temp-dir.ts";

const program = `
  const { LmdbStore } = await import(process.env.ROOT + "server/core/storage/lmdb-store.ts");
  const { systemClock } = await import(process.env.ROOT + "lib/time/system-clock.ts");
  const { noMetrics } = await import(process.env.ROOT + "lib/metrics.ts");
  const store = new LmdbStore({ dir: process.env.FOLDER, clock: systemClock, metrics: noMetrics });
  await store.write([], () => undefined);
  await store.close();
  console.log("stored");
`;

test("the store's writer thread starts in an inline script", async () => {
  using dir = scopedTempDir();
  const env = { ...process.env, FOLDER: dir.path, ROOT: new URL("../../", import.meta.url).href };
  const words = ["--input-type=module", "--eval", program];
  const { stdout } = await mustRun(process.execPath, words, { env });
  assert.match(stdout, /^stored$/m);
});

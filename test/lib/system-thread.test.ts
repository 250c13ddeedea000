// Worker threads must start in a process whose script was passed on the command line.
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { mustRun } from "../support/process.ts";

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
  const dir = mkdtempSync(join(tmpdir(), "quorate-typed-"));
  try {
    const env = { ...process.env, FOLDER: dir, ROOT: new URL("../../", import.meta.url).href };
    const words = ["--input-type=module", "--eval", program];
    const { stdout } = await mustRun(process.execPath, words, { env });
    assert.match(stdout, /^stored$/m);
  } finally {
    rmSync(dir, { recursive: true, force: true });
  }
});

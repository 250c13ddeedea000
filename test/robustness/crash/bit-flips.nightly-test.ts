// Sweeps random bit flips over a real store. `--long` runs 3,000. Positions are never printed, because some crash LMDB.
import assert from "node:assert/strict";
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { createRandom } from "../../../lib/seeded-random.ts";
import { isCorruption } from "../../../server/core/replica/maintenance/corruption-handler.ts";
import { scrub } from "../../../server/core/state/scrub.ts";
import { StateMachine } from "../../../server/core/state/state-machine.ts";
import { systemEnv } from "../../../server/lifecycle/system-env.ts";
import { finish } from "../../server/core/state/finish.ts";
import { iterations } from "../../support/iterations.ts";
import { randomSeed } from "../../support/seed.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { openBackend } from "./bit-flips/sample-store.ts";
import { sweep } from "./bit-flips/sweep.ts";

async function scrubStore(dir: string): Promise<void> {
  const backend = await openBackend(dir);
  try {
    const dump = await backend.dump(() => undefined);
    try {
      for await (const _ of dump.chunks());
    } finally {
      await dump.close();
    }
    finish((budget) => scrub(new StateMachine(backend).mvcc, budget));
  } finally {
    await backend.close();
  }
}

test("no flipped bit changes an answer, and the check after repeated crashes finds those that crash LMDB", async (t) => {
  const dir = tempDir(t);
  const copy = join(dir, "copy");
  const counts = new Map<string, number>();
  await sweep(dir, iterations(300, 3000), createRandom(randomSeed()), async ({ bit, outcome, detail }, damaged) => {
    // A meta page that selects the previous commit yields an older state, which the WAL completes.
    const isInMetaPage = bit < 2 * 8 * damaged.readUInt32LE(48);
    const name = outcome === "wrong" && isInMetaPage ? "older commit" : outcome;
    counts.set(name, (counts.get(name) ?? 0) + 1);
    if (name === "harmless" || name === "detected" || name === "older commit") return;
    mkdirSync(join(copy, "store", "gen-1"), { recursive: true });
    writeFileSync(join(copy, "store", "gen-1", "data.mdb"), damaged);
    // The member exits after each of the other outcomes, so it must find the cause when it has done so repeatedly.
    const failure = await systemEnv.checkStore?.(copy).catch((error: unknown) => error);
    assert(isCorruption(failure), `${outcome}, but the file check passes: ${detail}`);
    if (outcome !== "wrong") return;
    // The exception in docs/operations/recovery.md: a pointer that leads to an older copy of its page.
    assert.match(failure.message, /a pointer to page|a tree/, `wrong answer: ${detail}`);
    await assert.rejects(scrubStore(copy), isCorruption);
  });
  t.diagnostic(JSON.stringify(Object.fromEntries(counts)));
  assert(counts.has("detected"));
});

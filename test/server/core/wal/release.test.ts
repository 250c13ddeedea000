// Segments are deleted oldest first, so that a crash leaves no gap.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createRandom } from "../../../../lib/seeded-random.ts";
import { mutate } from "../../../robustness/mutation/mutate.ts";

type Bench = typeof import("./memory-wal.ts");

const benchOf = (build: URL): Promise<Bench> => import(new URL("test/server/core/wal/memory-wal.ts", build).href);

/** Runs two concurrent releases, crashes after `steps` disk operations, and reopens the WAL. */
async function releaseTwice(bench: Bench, steps: number): Promise<void> {
  const { entryOf, openLog, SlowDisk, saveNow, saveOf } = bench;
  const slow = new SlowDisk(createRandom(1));
  const opened = await openLog(slow.disk, { segmentBytes: 2048 });
  for (let index = 1; index <= 12; index++) {
    await saveNow(opened, saveOf(index, [entryOf(index, 1, Buffer.alloc(420))]));
  }
  slow.isFast = false;
  // These never settle after the crash.
  void Promise.allSettled([opened.log.release(7), opened.log.release(9)]);
  assert(opened.log.firstIndex() > 7);
  for (let step = 0; step < steps; step++) await slow.completeSome(1);
  const again = await openLog(slow.disk.crash({ random: createRandom(steps) }), { segmentBytes: 2048 });
  assert.equal(again.log.lastIndex(), 12);
  assert(again.log.firstIndex() <= opened.log.firstIndex());
  await again.log.close();
}

test("concurrent releases leave no gap between segments after a crash at any point", async () => {
  const bench = await benchOf(mutate([]));
  for (let steps = 0; steps < 20; steps++) await releaseTwice(bench, steps);
  const broken = await benchOf(mutate(["log/releases-overtake"]));
  await assert.rejects(
    async () => {
      for (let steps = 0; steps < 20; steps++) await releaseTwice(broken, steps);
    },
    { name: "WalError", code: "corrupt" },
  );
});

test("the hard state of a save that spans segments survives deleting the earlier ones", async () => {
  const { contentOf, entryOf, openLog, SlowDisk, saveNow, saveOf } = await benchOf(mutate([]));
  const slow = new SlowDisk(createRandom(1));
  const sizes = { segmentBytes: 2048, frameBytes: 500 };
  const opened = await openLog(slow.disk, sizes);
  const entries = Array.from({ length: 12 }, (_, at) => entryOf(at + 1, 3, Buffer.alloc(420)));
  await saveNow(opened, saveOf(1, entries, { vote: 2n }));
  await opened.log.release(9);
  const left = contentOf(opened.log);
  await opened.log.close();
  const again = await openLog(slow.disk, sizes);
  assert(again.log.firstIndex() > 1);
  assert.deepEqual(contentOf(again.log), left);
  await again.log.close();
});

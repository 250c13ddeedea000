// A restore is atomic: a corrupt file is rejected, and an interrupted restore leaves no data directory.
import assert from "node:assert/strict";
import { existsSync, mkdirSync, readdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import type { Clock } from "../../../lib/time/clock.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { CorruptFileError } from "../../../server/backup/bbolt/file-reader.ts";
import { encodeChangeKey } from "../../../server/backup/bbolt/rows.ts";
import { digestOf } from "../../../server/backup/snapshot-file.ts";
import { encodeKeyValue } from "../../../server/core/state/mvcc/key-value.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { fileOf, writtenFile } from "./bbolt/memory-file.ts";
import { openState, restoreInto, withDigest } from "./restored.ts";

/** A snapshot with `count` keys, each put once. */
function snapshotOf(count: number, pageBytes = 1024): Buffer {
  return withDigest(
    writtenFile(pageBytes, (file) => {
      for (let main = 2; main < count + 2; main++) {
        const [key, value] = [`key ${main}`, Buffer.alloc(20, main)];
        const row = encodeKeyValue({ key, value, createRevision: main, modRevision: main, version: 1, lease: 0n });
        file.bucket("key").add(encodeChangeKey({ main, sub: 0, isDelete: false }), row);
      }
    }),
  );
}

test("a snapshot with a bit flip in any byte is rejected", async () => {
  // Nothing else runs here, so skip yielding to the event loop.
  const clock: Clock = { ...systemClock, nextTurn: (callback) => callback() };
  const options = { isCompared: true, clock, signal: new AbortController().signal };
  const snapshot = snapshotOf(3);
  await digestOf(fileOf(snapshot), options);
  for (let at = 0; at < snapshot.length; at++) {
    // One bit per byte; `npm run tool -- snapshots` tests all of them.
    const mask = 1 << ((at * 5) % 8);
    snapshot[at] = (snapshot[at] as number) ^ mask;
    await assert.rejects(digestOf(fileOf(snapshot), options), CorruptFileError, `byte ${at}`);
    snapshot[at] = (snapshot[at] as number) ^ mask;
  }
});

test("a corrupt snapshot is rejected with the location, and no data directory is created", async (t) => {
  const dir = tempDir(t);
  const path = join(dir, "snapshot");
  const dataDir = join(dir, "data");
  const snapshot = snapshotOf(200);
  // Corrupt the flags of the root page.
  const top = snapshot.length - 32 - 1024;
  snapshot[top + 8] = 0;
  writeFileSync(path, snapshot);
  const place = `page ${top / 1024}: not a leaf or branch page`;
  await assert.rejects(restoreInto(dataDir, path), new RegExp(`corrupt: expected sha256 .*: ${place}`));
  await assert.rejects(restoreInto(dataDir, path, { skipsHashCheck: true }), new RegExp(`corrupt: ${place}`));
  assert(!existsSync(dataDir));
});

test("an interrupted restore leaves nothing behind, and a killed one can be repeated", async (t) => {
  const dir = tempDir(t);
  const path = join(dir, "snapshot");
  const dataDir = join(dir, "data");
  writeFileSync(path, snapshotOf(3000, 4096));
  const controller = new AbortController();
  const onProgress = (part: number): void => {
    if (part > 0.7) controller.abort(new Error("enough"));
  };
  await assert.rejects(restoreInto(dataDir, path, { signal: controller.signal, onProgress }), /enough/);
  assert(!existsSync(dataDir));

  // Simulate the leftovers of a killed restore.
  mkdirSync(join(dataDir, "member.restoring", "store"), { recursive: true });
  writeFileSync(join(dataDir, "member.restoring", "store", "data.mdb"), "half of it");
  await assert.rejects(startLocalMember(dataDir), /contains an incomplete restore/);
  await restoreInto(dataDir, path);
  assert.deepEqual(readdirSync(dataDir), ["member"]);
  assert.equal(openState(t, dataDir).mvcc.currentRevision, 3001);
  await assert.rejects(restoreInto(dataDir, path), /not empty/);
});

test("a bumped revision marks the history as compacted for clients of the old cluster", async (t) => {
  const dir = tempDir(t);
  const path = join(dir, "snapshot");
  writeFileSync(path, snapshotOf(5));
  const dataDir = join(dir, "data");
  await restoreInto(dataDir, path, { bumpRevision: 1000 });
  const { mvcc } = openState(t, dataDir);
  assert.equal(mvcc.currentRevision, 1006);
  assert.throws(() => mvcc.resolveRevision(6), /compacted/);
  assert.equal(mvcc.current("key 2")?.modRevision, 2);
});

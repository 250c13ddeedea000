// Many, slow or disconnected snapshot clients must not hold read transactions, disk space or other clients' slots.
import assert from "node:assert/strict";
import { mkdirSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { Snapshots, type SnapshotsOptions } from "../../../server/backup/snapshots.ts";
import type { Clock } from "../../../server/lib/clock.ts";
import { silentLogger } from "../../../server/lib/logger.ts";
import { systemClock } from "../../../server/lib/system-clock.ts";
import { MvccStore } from "../../../server/state/mvcc/mvcc-store.ts";
import { BufferedBackend } from "../../../server/storage/buffered-backend.ts";
import { MemoryStore } from "../../../server/storage/memory-store.ts";
import type { TableName } from "../../../server/storage/tables.ts";
import { tempDir } from "../../support/temp-dir.ts";

const patience = new AbortController().signal;

/** Creates a snapshot service over a store of a few MiB, and counts its open views. */
function setUp(t: TestContext, changes: Partial<SnapshotsOptions> = {}) {
  const folder = join(tempDir(t), "snapshots");
  mkdirSync(folder);
  const backend = new BufferedBackend(new MemoryStore());
  const txn = new MvccStore(backend).beginWrite();
  for (let key = 0; key < 100; key++) txn.put(`key ${key}`, Buffer.alloc(30_000, key), 0n, undefined);
  txn.end();
  const views = { open: 0 };
  const snapshots = new Snapshots({
    openDump: async (tables: readonly TableName[]) => {
      const dump = await backend.dump(() => undefined, undefined, tables);
      views.open++;
      const close = async (): Promise<void> => {
        views.open--;
        await dump.close();
      };
      return { chunks: () => dump.chunks(), close };
    },
    dir: folder,
    clock: systemClock,
    logger: silentLogger,
    ...changes,
  });
  t.after(() => snapshots.close());
  return { snapshots, folder, views };
}

async function sizeOf(pieces: AsyncIterable<Uint8Array>): Promise<number> {
  let bytes = 0;
  for await (const piece of pieces) bytes += piece.length;
  return bytes;
}

test("a spooled snapshot holds no view of the store, and its file is unlinked", async (t) => {
  const { snapshots, folder, views } = setUp(t);
  const snapshot = await snapshots.take(patience);
  assert.equal(views.open, 0);
  assert.deepEqual(readdirSync(folder), []);
  assert.equal(await sizeOf(snapshot.chunks()), snapshot.sizeBytes + 32);
  await snapshot.close();
});

test("concurrent snapshots are limited, and a cancelled one frees its slot", async (t) => {
  const { snapshots, views } = setUp(t, { maxConcurrent: 2 });
  const client = new AbortController();
  const first = await snapshots.take(client.signal);
  const second = await snapshots.take(patience);
  await assert.rejects(snapshots.take(patience), { code: "too-many-requests" });
  const sending = sizeOf(first.chunks());
  client.abort();
  await assert.rejects(sending, { name: "AbortError" });
  await first.close();
  // This client cancels while its snapshot is being created.
  const hasty = new AbortController();
  const making = snapshots.take(hasty.signal);
  hasty.abort();
  await assert.rejects(making, { name: "AbortError" });
  assert.equal(views.open, 0);
  const third = await snapshots.take(patience);
  for (const { chunks: pieces, close } of [second, third]) {
    await sizeOf(pieces());
    await close();
  }
});

test("a snapshot is aborted when its client stops reading, which frees its slot", async (t) => {
  const timers: (() => void)[] = [];
  const clock: Clock = {
    ...systemClock,
    setTimer: (_delayMs, callback) => {
      timers.push(callback);
      return { cancel: () => undefined };
    },
  };
  const { snapshots } = setUp(t, { clock, maxConcurrent: 1 });
  const snapshot = await snapshots.take(patience);
  const pieces = snapshot.chunks()[Symbol.asyncIterator]();
  await pieces.next();
  timers.at(-1)?.();
  await assert.rejects(pieces.next(), { code: "timed-out" });
  await snapshot.close();
  await (await snapshots.take(patience)).close();
});

test("shutdown does not wait for snapshot clients", async (t) => {
  const { snapshots } = setUp(t);
  const snapshot = await snapshots.take(patience);
  await snapshots.close();
  await assert.rejects(sizeOf(snapshot.chunks()), { code: "stopped" });
  await assert.rejects(snapshots.take(patience), { code: "stopped" });
});

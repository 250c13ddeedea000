// Many, slow or disconnected snapshot clients must not hold read transactions, disk space or other clients' slots.
import assert from "node:assert/strict";
import { createHash } from "node:crypto";
import { mkdirSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { silentLogger } from "../../../lib/log/logger.ts";
import { MemoryBudget } from "../../../lib/memory-budget.ts";
import { noMetrics } from "../../../lib/metrics.ts";
import type { Clock } from "../../../lib/time/clock.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { Snapshots, type SnapshotsOptions } from "../../../server/backup/snapshots.ts";
import { MvccStore } from "../../../server/core/state/mvcc/mvcc-store.ts";
import { BufferedBackend } from "../../../server/core/storage/buffered-backend.ts";
import { LmdbStore } from "../../../server/core/storage/lmdb-store.ts";
import { MemoryStore } from "../../../server/core/storage/memory-store.ts";
import type { TableName } from "../../../server/core/storage/tables.ts";
import { spoolDelayMs } from "../../../server/lib/spool.ts";
import { streamSnapshot } from "../../../server/services/grpc/maintenance-service.ts";
import { defaultLimits, guaranteedConnectionBytes } from "../../../server/transport/limits.ts";
import { SendQuota, ServerSendQuota } from "../../../server/transport/send-quota.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { VirtualClock } from "../../support/virtual-clock.ts";
import { waitFor } from "../../support/wait.ts";

const neverAborted = new AbortController().signal;

/** Creates a snapshot service over a store of a few MiB, and counts its open views. */
function setUp(t: TestContext, changes: Partial<SnapshotsOptions> = {}) {
  const dir = join(tempDir(t), "snapshots");
  mkdirSync(dir);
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
    dir: dir,
    clock: systemClock,
    logger: silentLogger,
    ...changes,
  });
  t.after(() => snapshots.close());
  return { snapshots, backend, dir, views };
}

async function sizeOf(chunks: AsyncIterable<Uint8Array>): Promise<number> {
  let bytes = 0;
  for await (const chunk of chunks) bytes += chunk.length;
  return bytes;
}

test("the snapshot of a slow client is spooled to an unlinked file, and holds no view of the store", async (t) => {
  const virtual = new VirtualClock();
  const clock: Clock = { ...systemClock, setTimer: (delayMs, callback) => virtual.setTimer(delayMs, callback) };
  const { snapshots, dir, views } = setUp(t, { clock });
  const snapshot = await snapshots.take(neverAborted);
  await virtual.advance(spoolDelayMs);
  await waitFor("the view is closed", () => views.open === 0);
  assert.deepEqual(readdirSync(dir), []);
  assert.equal(await sizeOf(snapshot.chunks()), snapshot.sizeBytes + 32);
  await snapshot.close();
});

test("concurrent snapshots are limited, and a cancelled one frees its slot", async (t) => {
  const { snapshots, views } = setUp(t, {
    maxConcurrent: 2,
    clock: { ...systemClock, setTimer: () => ({ cancel() {} }) },
  });
  const client = new AbortController();
  const first = await snapshots.take(client.signal);
  const second = await snapshots.take(neverAborted);
  await assert.rejects(snapshots.take(neverAborted), { code: "too-many-requests" });
  const sending = sizeOf(first.chunks());
  client.abort();
  await assert.rejects(sending, { name: "AbortError" });
  await first.close();
  // This client cancels while its snapshot is being created.
  const hasty = new AbortController();
  const making = snapshots.take(hasty.signal);
  hasty.abort();
  await assert.rejects(making, { name: "AbortError" });
  assert.equal(views.open, 1);
  const third = await snapshots.take(neverAborted);
  for (const { chunks, close } of [second, third]) {
    await sizeOf(chunks());
    await close();
  }
  assert.equal(views.open, 0);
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
  const snapshot = await snapshots.take(neverAborted);
  const chunks = snapshot.chunks()[Symbol.asyncIterator]();
  await chunks.next();
  timers.at(-1)?.();
  await assert.rejects(chunks.next(), { code: "timed-out" });
  await snapshot.close();
  await (await snapshots.take(neverAborted)).close();
});

test("a snapshot of a corrupt row fails before its digest is sent", async (t) => {
  const { snapshots, backend, views } = setUp(t);
  const { key, value } = backend.first("events", "", undefined)!;
  backend.replace("events", key, Buffer.from(value).fill("x", 1000, 1001));
  const snapshot = await snapshots.take(neverAborted);
  await assert.rejects(sizeOf(snapshot.chunks()), { name: "StateError", code: "corrupt" });
  assert.equal(views.open, 0);
  await snapshot.close();
});

test("a snapshot that is read from LMDB's pages equals one that is made from chunks", async (t) => {
  const backend = new BufferedBackend(new LmdbStore({ dir: tempDir(t), clock: systemClock, metrics: noMetrics }));
  t.after(() => backend.close());
  const txn = new MvccStore(backend).beginWrite();
  for (let key = 0; key < 1000; key++) txn.put(`key ${key}`, Buffer.alloc(key * 5, key), 0n, undefined);
  txn.end();
  const digests: string[] = [];
  for (const hidden of ["pages", "chunks"]) {
    const openDump = async (tables: readonly TableName[]) => ({
      ...(await backend.dump(() => undefined, undefined, tables)),
      [hidden]: undefined,
    });
    const snapshot = await setUp(t, { openDump }).snapshots.take(neverAborted);
    const hash = createHash("sha256");
    for await (const chunk of snapshot.chunks()) hash.update(chunk);
    digests.push(hash.digest("hex"));
    await snapshot.close();
  }
  assert.equal(digests[0], digests[1]);
});

test("messages are small while the send quota has no space for large ones", async (t) => {
  const pool = new MemoryBudget(8 * 2 ** 20);
  const context = { signal: neverAborted, sendQuota: new SendQuota(defaultLimits, new ServerSendQuota(pool, pool)) };
  const options = { snapshots: setUp(t).snapshots, apiVersion: "" };
  const sizes: number[] = [];
  for await (const { blob } of streamSnapshot(options, context as never, { check: () => undefined } as never)) {
    if (sizes.push(blob.length) === 1) assert(pool.tryReserve(pool.availableBytes));
  }
  assert(sizes[0]! > guaranteedConnectionBytes);
  assert(sizes.slice(1).every((size) => size <= guaranteedConnectionBytes / 2));
});

test("shutdown does not wait for snapshot clients", async (t) => {
  const { snapshots } = setUp(t);
  const snapshot = await snapshots.take(neverAborted);
  await snapshots.close();
  await assert.rejects(sizeOf(snapshot.chunks()), { code: "stopped" });
  await assert.rejects(snapshots.take(neverAborted), { code: "stopped" });
});

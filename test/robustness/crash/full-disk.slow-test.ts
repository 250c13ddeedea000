// On a full disk, a member rejects writes that add data, serves everything else, loses nothing, and recovers when space
// is freed.

import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { closeSync, openSync, readdirSync, rmSync, statSync, truncateSync, writeSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { ClientError, Status } from "nice-grpc";
import { systemDisk } from "../../../lib/files/system-disk.ts";
import { noMetrics } from "../../../lib/metrics.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import type { TableChange } from "../../../server/core/storage/backend.ts";
import { LmdbStore } from "../../../server/core/storage/lmdb-store.ts";
import { encodeChanges } from "../../server/core/storage/stores.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { sleep } from "../../support/wait.ts";
import { allKeys, openWire, type Wire } from "../../support/wire.ts";
import { DataVolume } from "../chaos/cluster/data-volume.ts";
import { linesOf, startProcess } from "./process-member.ts";

const mebibyte = 1024 * 1024;
const valueBytes = 128 * 1024;
const bytes = (text: string): Uint8Array => Buffer.from(text);
const contentFor = (key: string): Uint8Array => Buffer.alloc(valueBytes, key);

const requiresMount = DataVolume.requiresMount();

/** Mounts a small tmpfs. */
function mountSmallDisk(t: TestContext, sizeBytes: number): string {
  const dir = tempDir(t);
  t.after(() => spawnSync("umount", ["-l", dir], { stdio: "ignore" }));
  const options = ["-t", "tmpfs", "-o", `size=${sizeBytes}`, "tmpfs", dir];
  execFileSync("mount", options);
  return dir;
}

function writeUntilFull(path: string): void {
  const file = openSync(path, "w");
  for (const piece of [Buffer.alloc(mebibyte), Buffer.alloc(4096)]) {
    try {
      for (;;) writeSync(file, piece);
    } catch (error) {
      assert.equal((error as { code?: string }).code, "ENOSPC");
    }
  }
  closeSync(file);
}

/** Writes keys until a put fails for lack of space. Returns the acknowledged keys. */
async function putUntilRejected(wire: Wire, prefix: string): Promise<string[]> {
  const acknowledged: string[] = [];
  for (let i = 0; ; i++) {
    const key = `${prefix}${i}`;
    try {
      await wire.kv.put({ key: bytes(key), value: contentFor(key) });
    } catch (error) {
      assert(error instanceof ClientError && error.code === Status.RESOURCE_EXHAUSTED, String(error));
      assert.equal(error.details, "etcdserver: mvcc: database space exceeded");
      return acknowledged;
    }
    acknowledged.push(key);
    assert(i < 5000, "the disk never ran full");
  }
}

async function untilAccepted(wire: Wire, key: string): Promise<void> {
  const endMs = performance.now() + 20_000;
  for (;;) {
    try {
      await wire.kv.put({ key: bytes(key), value: contentFor(key) });
      return;
    } catch (error) {
      assert(error instanceof ClientError && error.code === Status.RESOURCE_EXHAUSTED, String(error));
      assert(performance.now() < endMs, "there is room, and still writes are refused");
      await sleep(100);
    }
  }
}

async function assertHolds(wire: Wire, keys: Iterable<string>): Promise<void> {
  const { kvs } = await wire.kv.range({ ...allKeys });
  const found = new Map(kvs.map(({ key, value }) => [String(Buffer.from(key)), Buffer.from(value)]));
  for (const key of keys) assert(found.get(key)?.equals(contentFor(key)), `${key} is lost`);
}

test(
  "a full disk rejects puts but allows reads and deletes, and the member recovers without loss",
  requiresMount,
  async (t) => {
    const folder = mountSmallDisk(t, 96 * mebibyte);
    const dataDir = join(folder, "d");
    const ballast = join(folder, "ballast");
    let member = await startProcess(t, dataDir);
    let wire = openWire(member.url);
    for (let i = 0; i < 3; i++) await wire.kv.put({ key: bytes(`before ${i}`), value: contentFor(`before ${i}`) });
    writeUntilFull(ballast);
    const keys = new Set(["before 0", "before 1", "before 2", ...(await putUntilRejected(wire, "filled "))]);
    t.diagnostic(`${keys.size} writes of ${valueBytes} bytes were taken`);
    await assertHolds(wire, keys);

    // Deletes are accepted, using the reserved space.
    const { deleted } = await wire.kv.deleteRange({ key: bytes("before 0") });
    assert.equal(deleted, 1n);
    keys.delete("before 0");
    await wire.kv.compact({ revision: 3n });
    // Leases can be renewed and revoked, but not granted.
    await assert.rejects(wire.lease.leaseGrant({ TTL: 60n }), { code: Status.RESOURCE_EXHAUSTED });
    await assertHolds(wire, keys);

    // Crash and restart while the disk is full.
    member.child.signal("SIGKILL");
    await member.ended;
    wire.close();
    member = await startProcess(t, dataDir);
    assert(member.child.isRunning, member.log());
    wire = openWire(member.url);
    await assertHolds(wire, keys);
    for (const key of await putUntilRejected(wire, "again ")) keys.add(key);
    await assertHolds(wire, keys);

    rmSync(ballast);
    await untilAccepted(wire, "after");
    keys.add("after");
    for (let i = 0; i < 20; i++) await wire.kv.put({ key: bytes(`later ${i}`), value: contentFor(`later ${i}`) });
    await assertHolds(wire, keys);
    wire.close();
    member.child.signal("SIGTERM");
    assert.equal((await member.ended).signal, "SIGTERM");

    member = await startProcess(t, dataDir);
    wire = openWire(member.url);
    await assertHolds(wire, keys);
    wire.close();
  },
);

test("a batch that fills the disk fails without data loss and can be retried", requiresMount, async (t) => {
  const folder = mountSmallDisk(t, 24 * mebibyte);
  const ballast = join(folder, "ballast");
  const store = new LmdbStore({ dir: join(folder, "store"), clock: systemClock, metrics: noMetrics });
  const rowsOf = (count: number, value: Uint8Array): Uint8Array[] => {
    const rows = Array.from({ length: count }, (_, i): TableChange => ({ table: "events", key: `row ${i}`, value }));
    return [...encodeChanges(rows)];
  };
  await store.write(rowsOf(100, Buffer.from("first")), () => undefined);
  // Vary the free space, so that it also runs out in the middle of a write.
  for (const leftBytes of [0, 5000, 70_000, 300_000, 1_000_000, 3_000_000]) {
    writeUntilFull(ballast);
    truncateSync(ballast, statSync(ballast).size - leftBytes);
    for (const value of [Buffer.alloc(3000, 1), Buffer.alloc(70_001, 2)]) {
      const rows = rowsOf(Math.ceil((8 * mebibyte) / value.length), value);
      await assert.rejects(
        store.write(rows, () => assert.fail("nothing was written")),
        { name: "StorageError", code: "no-space" },
        `${leftBytes} bytes left`,
      );
      assert.equal(String(store.get("events", "row 7")), "first");
      assert(
        statSync(join(folder, "store", "gen-1", "data.mdb")).size <= store.sizeBytes().total,
        "the space is given back",
      );
    }
    rmSync(ballast);
  }
  await store.write(rowsOf(200, Buffer.from("second")), () => undefined);
  assert.equal(String(store.get("events", "row 150")), "second");
  await store.close();
});

test(
  "loading a snapshot fails with no-space at every step, never fills the disk, and can be retried",
  requiresMount,
  async (t) => {
    const folder = mountSmallDisk(t, 24 * mebibyte);
    const [dir, ballast] = [join(folder, "store"), join(folder, "ballast")];
    const store = new LmdbStore({ dir, clock: systemClock, metrics: noMetrics });
    const leaveFree = (freeBytes: number): void => {
      writeUntilFull(ballast);
      truncateSync(ballast, statSync(ballast).size - freeBytes);
    };
    let minFreeBytes = Number.POSITIVE_INFINITY;
    async function* chunks(mebibytes: number): AsyncIterable<Uint8Array> {
      for (let i = 0; i < mebibytes; i++) {
        minFreeBytes = Math.min(minFreeBytes, systemDisk.freeBytes(dir));
        yield* encodeChanges([{ table: "events", key: `row ${10 + i}`, value: Buffer.alloc(mebibyte) }]);
      }
    }
    // The first transaction of 16 MiB would fit, but leave too little for the snapshot's file and the WAL.
    leaveFree(17 * mebibyte);
    await assert.rejects(store.stage(chunks(20)), { code: "no-space" });
    assert(minFreeBytes > 4 * mebibyte, `the load left ${minFreeBytes} bytes free`);

    for (const freeBytes of [0, 4096, 12_288]) {
      rmSync(ballast);
      const staged = await store.stage(chunks(1));
      leaveFree(freeBytes);
      await assert.rejects(store.stage(chunks(1)), { code: "no-space" });
      await assert.rejects(staged.commit(assert.fail), { code: "no-space" });
      assert.deepEqual(readdirSync(dir), ["gen-1"]);
    }
    rmSync(ballast);
    await (await store.stage(chunks(2))).commit(() => undefined);
    assert.equal(store.rowCount("events"), 2);
    await store.close();
  },
);

test("a new member on a full disk logs the error and exits with status 1", requiresMount, async (t) => {
  const folder = mountSmallDisk(t, 10 * mebibyte);
  const { status, signal, log } = await (await startProcess(t, join(folder, "d"))).ended;
  assert.deepEqual([status, signal], [1, null]);
  const last = linesOf(log).at(-1);
  assert.equal(last?.level, "fatal");
  assert.match(JSON.stringify(last), /no space left.*Free up disk space/);
});

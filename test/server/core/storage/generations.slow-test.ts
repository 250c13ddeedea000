// Rewriting a real LMDB store: the copy, and failures on either side of the commit point.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { mkdirSync, readdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { Worker } from "node:worker_threads";
import { readCheckedJson, writeCheckedJson } from "../../../../lib/files/checked-json.ts";
import { systemDisk } from "../../../../lib/files/system-disk.ts";
import { noMetrics } from "../../../../lib/metrics.ts";
import { systemClock } from "../../../../lib/time/system-clock.ts";
import { LmdbStore } from "../../../../server/core/storage/lmdb-store.ts";
import { maxTableKeyBytes, tableNames } from "../../../../server/core/storage/tables.ts";
import { writeOriginalIdentity } from "../../../../server/lifecycle/datadir/identity.ts";
import { withWire } from "../../../robustness/crash/fs-faults/writes.ts";
import { contentOf, startLocalMember } from "../../../support/local-member.ts";
import { repositoryRoot } from "../../../support/paths.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { encodeChanges } from "./stores.ts";

function openStore(t: TestContext, dir: string): LmdbStore {
  const store = new LmdbStore({ dir, clock: systemClock, metrics: noMetrics });
  t.after(() => store.close());
  return store;
}

const put = (store: LmdbStore, key: string, value = Buffer.from("v")) =>
  store.write(encodeChanges([{ table: "current", key, value }]), () => undefined);

function failFsyncOf(t: TestContext, dir: string): void {
  const { syncDir } = systemDisk;
  t.mock.method(systemDisk, "syncDir", (path: string) =>
    path === dir ? Promise.reject(Object.assign(new Error("EIO: i/o error"), { code: "EIO" })) : syncDir(path),
  );
}

test("lmdb is pinned to the version that defines the store format", () => {
  const { dependencies } = JSON.parse(readFileSync(join(repositoryRoot, "package.json"), "utf8"));
  assert.equal(
    dependencies.lmdb,
    "2.9.4",
    "read decision 6 of server/core/storage/DESIGN.md before changing the version",
  );
});

test("defragmentation copies every row of every table", async (t) => {
  const store = openStore(t, tempDir(t));
  const keys = ["\0", "\0\0", "\x01", "a", "a".repeat(maxTableKeyBytes), "\xff"];
  const sizes = [0, 1, 4096, 20_000, 100, 1_500_000];
  const rows = tableNames.flatMap((table) => keys.map((key, i) => ({ table, key, value: randomBytes(sizes[i]!) })));
  await store.write(encodeChanges(rows), () => undefined);
  await store.defragment();
  for (const { table, key, value } of rows)
    assert(value.equals(store.get(table, key)!), `${table}, ${value.length} bytes`);
  for (const table of tableNames) assert.equal(store.rowCount(table), keys.length);
});

test("large values are copied into the read buffer instead of exposing the memory map", async (t) => {
  const store = openStore(t, tempDir(t));
  await put(store, "small");
  await put(store, "large", Buffer.alloc(4_000_000));
  assert(store.locate("current", "small")!.bytes.buffer === store.locate("current", "large")!.bytes.buffer);
});

test("a worker thread copies even the largest value into its read buffer", async (t) => {
  const dir = tempDir(t);
  const valueBytes = 33 * 2 ** 20;
  await put(openStore(t, dir), "large", Buffer.alloc(valueBytes));
  const script = `
    const { parentPort, workerData } = require("node:worker_threads");
    import(workerData.url).then(({ openLmdbEnvironment }) => {
      const { tables } = openLmdbEnvironment(workerData.dir);
      const [first, second] = [1, 2].map(() => tables.current.getBinaryFast("large"));
      parentPort.postMessage({ length: first.length, isReadBuffer: first === second });
    });`;
  const url = new URL("../../../../server/core/storage/lmdb-environment.ts", import.meta.url).href;
  const worker = new Worker(script, { eval: true, execArgv: [], workerData: { url, dir: join(dir, "gen-1") } });
  try {
    assert.deepEqual(await once(worker, "message"), [{ length: valueBytes, isReadBuffer: true }]);
  } finally {
    await worker.terminate();
  }
});

test("aborting a defragmentation rolls it back", async (t) => {
  const dir = tempDir(t);
  const store = openStore(t, dir);
  for (let i = 0; i < 20; i++) await put(store, `k${i}`, Buffer.alloc(2 ** 20));
  const controller = new AbortController();
  process.once("worker", () => controller.abort());
  await assert.rejects(store.defragment(controller.signal), { code: "rolled-back", message: /the copy was aborted/ });
  assert.deepEqual(readdirSync(dir), ["gen-1"]);
  await put(store, "after");
  assert.equal(store.rowCount("current"), 21);
});

test("a store whose rows cannot all be copied is kept", async (t) => {
  const dir = tempDir(t);
  const store = openStore(t, dir);
  for (const key of ["key/1", "key/2", "key/3"]) await put(store, key);
  const file = join(dir, "gen-1", "data.mdb");
  writeFileSync(file, readFileSync(file, "latin1").replaceAll("key/2", "key/9"), { encoding: "latin1", flag: "r+" });
  await assert.rejects(store.defragment(), /table current has 3 rows, but 2 could be copied/);
  assert.deepEqual(readdirSync(dir), ["gen-1"]);
});

test("a store rejects writes after a failure past the commit point", async (t) => {
  const dir = tempDir(t);
  const store = openStore(t, dir);
  failFsyncOf(t, dir);
  await assert.rejects(store.defragment(), /EIO/);
  await assert.rejects(put(store, "k"), { code: "io" });
  assert.deepEqual(readdirSync(dir), ["gen-1", "gen-2"]);
});

for (const [side, dir, isFatal] of [
  ["before", "gen-2.tmp", false],
  ["after", "", true],
] as const) {
  test(`a member ${isFatal ? "stops" : "keeps serving"} when defragmentation fails ${side} the commit point`, async (t) => {
    const dataDir = tempDir(t);
    const failures: unknown[] = [];
    await using member = await startLocalMember(dataDir, (error) => failures.push(error));
    failFsyncOf(t, join(dataDir, "member", "store", dir));
    await withWire(member.clientUrls[0]!, async ({ kv, maintenance }) => {
      await assert.rejects(maintenance.defragment({}), isFatal ? /UNAVAILABLE/ : /failed to rewrite the store.*EIO/);
      assert.equal(failures.length, isFatal ? 1 : 0);
      await (isFatal ? assert.rejects : assert.doesNotReject)(kv.put({ key: Buffer.from("k") }));
    });
  });
}

test("a data directory with another storage schema is rejected and left unchanged", async (t) => {
  const dataDir = tempDir(t);
  await (await startLocalMember(dataDir)).close();
  const dir = join(dataDir, "member");
  const path = join(dir, "identity.json");
  for (const [format, reason] of [
    [1, /written by an older version \(format 1\)/],
    [99, /written by a newer version \(format 99\)/],
  ] as const) {
    await writeCheckedJson(systemDisk, dir, path, { ...readCheckedJson(systemDisk, path), format });
    const before = contentOf(dataDir);
    await assert.rejects(startLocalMember(dataDir), reason);
    assert.equal(contentOf(dataDir), before);
  }
});

test("received snapshots are kept when the store does not match the WAL", async (t) => {
  const [dataDir, otherDir] = [tempDir(t), tempDir(t)];
  for (const dir of [dataDir, otherDir, otherDir]) await (await startLocalMember(dir)).close();
  renameSync(join(dataDir, "member", "store"), join(otherDir, "replaced"));
  renameSync(join(otherDir, "member", "store"), join(dataDir, "member", "store"));
  const snapshots = join(dataDir, "member", "snapshots");
  writeFileSync(join(snapshots, "received-9-2.snapshot"), "");
  await assert.rejects(startLocalMember(dataDir), /files are missing or were replaced/);
  assert.deepEqual(readdirSync(snapshots), ["received-9-2.snapshot"]);
});

test("a restored member does not start without its store", async (t) => {
  const dataDir = tempDir(t);
  const peerUrls = ["http://localhost:2380"];
  const member = {
    name: "default",
    initialCluster: [{ name: "default", peerUrls }],
    initialClusterToken: "token",
    initialAdvertisePeerUrls: peerUrls,
  };
  mkdirSync(join(dataDir, "member"));
  await writeOriginalIdentity(systemDisk, join(dataDir, "member"), member, Buffer.from("digest of a snapshot"));
  await assert.rejects(async () => (await startLocalMember(dataDir)).close(), /data\.mdb is missing or empty/);
});

test("a store with a corrupted table name is rejected unchanged", async (t) => {
  const dir = tempDir(t);
  await openStore(t, dir).close();
  const file = join(dir, "gen-1", "data.mdb");
  const corrupted = readFileSync(file, "latin1").replaceAll("current", "currenu");
  writeFileSync(file, corrupted, "latin1");
  assert.throws(() => openStore(t, dir), { code: "corrupt", message: /unknown table/ });
  assert(readFileSync(file, "latin1") === corrupted);
});

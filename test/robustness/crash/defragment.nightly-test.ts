// Defragmentation shrinks the store online, and a crash at any point leaves one complete store.

import assert from "node:assert/strict";
import { cpSync, mkdirSync, readdirSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { createChannel, createClient } from "nice-grpc";
import { noMetrics } from "../../../lib/metrics.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { MaintenanceDefinition } from "../../../proto/gen/etcdserverpb/rpc.ts";
import { removeObsoleteGenerations } from "../../../server/core/storage/generations.ts";
import { LmdbStore } from "../../../server/core/storage/lmdb-store.ts";
import { encodeChanges } from "../../server/core/storage/stores.ts";
import { createMemoryLogger } from "../../server/transport/support/test-mux.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { allKeys, openWire } from "../../support/wire.ts";
import { startProcess } from "./process-member.ts";

const bytes = (text: string): Uint8Array => Buffer.from(text);

function sizeOf(folder: string): number {
  const names = readdirSync(folder, { recursive: true }) as string[];
  return names.reduce((sum, name) => sum + statSync(join(folder, name)).size, 0);
}

test("defragmentation shrinks the store under writes, reads and watches, and survives a restart", async (t) => {
  const dataDir = join(tempDir(t), "d");
  const member = await startLocalMember(dataDir);
  t.after(() => member.close());
  const url = member.clientUrls[0] as string;
  const wire = openWire(url);
  const channel = createChannel(url);
  t.after(() => {
    wire.close();
    channel.close();
  });
  const maintenance = createClient(MaintenanceDefinition, channel);
  const value = Buffer.alloc(10_000, 7);
  await Promise.all(Array.from({ length: 200 }, (_, i) => wire.kv.put({ key: bytes(`many/${i}`), value })));
  // Flush first: only rows that reached the disk leave free pages when deleted.
  await wire.kv.compact({ revision: 2n, physical: true });
  const { header } = await wire.kv.deleteRange({ key: bytes("many/"), rangeEnd: bytes("many0") });
  await wire.kv.compact({ revision: header?.revision ?? 0n, physical: true });
  const store = join(dataDir, "member", "store");
  const before = sizeOf(store);
  const compacted = { revision: header?.revision ?? 0n };
  const { hash } = await maintenance.hashKV(compacted);
  for (let round = 1; round <= 2; round++) {
    let isDone = false;
    const writing = (async () => {
      for (let i = 0; !isDone || i < 5; i++) {
        await wire.kv.put({ key: bytes("k"), value: bytes(`${round} ${i}`) });
        assert.equal(String((await wire.kv.range({ key: bytes("k") })).kvs[0]?.value), `${round} ${i}`);
      }
    })();
    await Promise.all([maintenance.defragment({}), maintenance.defragment({})]);
    isDone = true;
    await writing;
  }
  const after = sizeOf(store);
  assert(after < before / 4, `${before} bytes before, ${after} after`);
  assert.equal(readdirSync(store).length, 1, "nothing old is left");
  assert.equal((await maintenance.hashKV(compacted)).hash, hash);
  const { kvs } = await wire.kv.range(allKeys);
  wire.close();
  channel.close();
  await member.close();
  const again = await startLocalMember(dataDir);
  const wireAgain = openWire(again.clientUrls[0] as string);
  assert.deepEqual((await wireAgain.kv.range(allKeys)).kvs, kvs);
  wireAgain.close();
  await again.close();
});

test("a member killed during defragmentation loses nothing, and can defragment at startup", async (t) => {
  const dataDir = join(tempDir(t), "d");
  const store = join(dataDir, "member", "store");
  const value = Buffer.alloc(10_000, 7);
  /** Creates several MiB of free pages in the store. */
  const fillAndEmpty = async (url: string): Promise<void> => {
    const wire = openWire(url);
    await Promise.all(Array.from({ length: 300 }, (_, i) => wire.kv.put({ key: bytes(`many/${i}`), value })));
    const { header } = await wire.kv.put({ key: bytes("kept"), value });
    // Flush first: only rows that reached the disk leave free pages when deleted.
    await wire.kv.compact({ revision: header?.revision ?? 0n, physical: true });
    const deleted = await wire.kv.deleteRange({ key: bytes("many/"), rangeEnd: bytes("many0") });
    await wire.kv.compact({ revision: deleted.header?.revision ?? 0n, physical: true });
    wire.close();
  };
  const killed = await startProcess(t, dataDir);
  await fillAndEmpty(killed.url);
  const channel = createChannel(killed.url);
  const answer = createClient(MaintenanceDefinition, channel).defragment({});
  answer.catch(() => undefined);
  await waitFor("the new store files exist", () => readdirSync(store).some((name) => name.startsWith("gen-2")));
  killed.child.signal("SIGKILL");
  await killed.ended;
  channel.close();

  const again = await startLocalMember(dataDir);
  const wire = openWire(again.clientUrls[0] as string);
  const { kvs } = await wire.kv.range(allKeys);
  wire.close();
  assert.deepEqual(
    kvs.map(({ key }) => String(key)),
    ["kept"],
  );
  assert(!readdirSync(store).some((name) => name.endsWith(".tmp")), "nothing half is left");
  await fillAndEmpty(again.clientUrls[0] as string);
  await again.close();

  const before = sizeOf(store);
  const logger = createMemoryLogger();
  const last = await startLocalMember(dataDir, undefined, ["--bootstrap-defrag-threshold-megabytes=1"], logger);
  const messages = logger.lines.map(({ message }) => message);
  const doneAt = messages.indexOf("finished defragmenting directory");
  const servingAt = messages.findIndex((message) => message.startsWith("serving client traffic"));
  assert(doneAt >= 0 && doneAt < servingAt, messages.join("\n"));
  assert(sizeOf(store) < before / 2);
  await last.close();
});

test("recovery from an interrupted defragmentation keeps one complete store", async (t) => {
  const scratch = tempDir(t);
  const open = (folder: string) => new LmdbStore({ dir: folder, clock: systemClock, metrics: noMetrics });
  const put = (store: LmdbStore, text: string) =>
    store.write(encodeChanges([{ table: "current", key: "k", value: Buffer.from(text) }]), () => undefined);
  const first = join(scratch, "first");
  const store = open(first);
  await put(store, "old");
  const copy = (name: string): string => {
    const folder = join(scratch, name);
    cpSync(first, folder, { recursive: true });
    return folder;
  };
  await store.close();
  const half = copy("half");
  mkdirSync(join(half, "gen-2.tmp"));
  writeFileSync(join(half, "gen-2.tmp", "data.mdb"), "not all of it");
  const renamed = copy("renamed");
  cpSync(join(first, "gen-1"), join(renamed, "gen-2"), { recursive: true });
  const twice = copy("twice");
  for (const name of ["gen-9", "gen-10"]) cpSync(join(first, "gen-1"), join(twice, name), { recursive: true });
  for (const [folder, expected] of [
    [half, ["gen-1"]],
    [renamed, ["gen-2"]],
    [twice, ["gen-10"]],
  ] as const) {
    const before = readdirSync(folder);
    let found = open(folder);
    assert.deepEqual(readdirSync(folder), before, "opening deletes nothing");
    await removeObsoleteGenerations(folder);
    assert.deepEqual(readdirSync(folder).sort(), expected);
    assert.equal(String(found.get("current", "k")), "old");
    await put(found, "new");
    await found.defragment();
    await put(found, "newer");
    const dump = await found.openDump();
    await found.defragment();
    await put(found, "newest");
    let dumped = 0;
    for await (const chunk of dump.chunks()) dumped += chunk.length;
    assert(dumped > 0, "a dump goes on with the store that it was opened on");
    await dump.close();
    await found.close();
    found = open(folder);
    assert.equal(String(found.get("current", "k")), "newest");
    assert.equal(readdirSync(folder).length, 1);
    await found.close();
    rmSync(folder, { recursive: true });
  }
});

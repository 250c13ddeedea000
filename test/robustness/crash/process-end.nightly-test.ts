// The exit behavior of a member on fatal errors and failed starts.
import assert from "node:assert/strict";
import { chmodSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { ClientError, Status } from "nice-grpc";
import { noMetrics } from "../../../lib/metrics.ts";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { LmdbStore } from "../../../server/core/storage/lmdb-store.ts";
import { contentOf, startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { sleep } from "../../support/wait.ts";
import { openWire } from "../../support/wire.ts";
import { type Ended, linesOf, type ProcessMember, startProcess } from "./process-member.ts";

const bytes = (text: string): Uint8Array => Buffer.from(text);
const tooLongMs = 60_000;

/** Waits for the process to exit without being signaled. */
async function endOf(member: ProcessMember): Promise<Ended> {
  const ended = await Promise.race([member.ended, sleep(tooLongMs, undefined, { ref: false })]);
  assert(ended !== undefined, `still running after ${tooLongMs} ms:\n${member.log()}`);
  return ended;
}

/** Creates a data directory with keys "a" and "b", in which the row of "a" is corrupt. */
async function damagedFolder(t: TestContext): Promise<string> {
  const dataDir = join(tempDir(t), "d");
  const member = await startLocalMember(dataDir);
  const wire = openWire(member.clientUrls[0] as string);
  for (const key of ["a", "b"]) await wire.kv.put({ key: bytes(key), value: bytes("x") });
  wire.close();
  await member.close();
  const folder = join(dataDir, "member", "store");
  const store = new LmdbStore({ dir: folder, clock: systemClock, metrics: noMetrics });
  const row = Buffer.from(store.get("current", "a") as Uint8Array);
  await store.close();
  const path = join(folder, "gen-1", "data.mdb");
  const file = readFileSync(path);
  for (let at = file.indexOf(row); at >= 0; at = file.indexOf(row, at + 1))
    file[at + 20] = (file[at + 20] as number) ^ 4;
  writeFileSync(path, file);
  return dataDir;
}

/** Sends `largeWrites` large writes, then makes the member hit the corruption and exit. Returns its data directory. */
async function endByDamage(t: TestContext, largeWrites: number): Promise<string> {
  const dataDir = await damagedFolder(t);
  const member = await startProcess(t, dataDir);
  const wire = openWire(member.url);
  await wire.kv.put({ key: bytes("b"), value: bytes("y") });
  // Wait for the writes, or the small request could overtake them.
  await Promise.all(
    Array.from({ length: largeWrites }, (_, i) => wire.kv.put({ key: bytes(`c${i}`), value: Buffer.alloc(200_000) })),
  );
  const outcomes = Promise.allSettled([wire.kv.put({ key: bytes("a"), value: bytes("z") })]);
  const ended = await endOf(member);
  wire.close();
  assert.deepEqual([ended.status, ended.signal], [null, "SIGKILL"]);
  const last = linesOf(ended.log).at(-1);
  assert.equal(last?.level, "fatal");
  assert.match(last?.msg ?? "", /fatal error: the data in .* is corrupt/);
  const [put] = await outcomes;
  assert(put.status === "rejected" && put.reason instanceof ClientError && put.reason.code === Status.UNAVAILABLE);
  return dataDir;
}

/** The command is in the WAL, so replay hits the corruption again. */
async function expectNoStart(t: TestContext, dataDir: string): Promise<void> {
  const again = await endOf(await startProcess(t, dataDir));
  assert.deepEqual([again.status, again.signal], [1, null]);
  assert.match(linesOf(again.log).at(-1)?.msg ?? "", /failed to start member: the data in .* is corrupt/);
}

test("a member that hits corruption during apply logs the cause and exits immediately", async (t) => {
  // Write slightly more than the flush threshold, so that the writer thread is active.
  await expectNoStart(t, await endByDamage(t, 45));
});

test("a start that hits corruption does not modify the store", async (t) => {
  // Write too little for the replay to trigger a regular flush before the corruption.
  const dataDir = await endByDamage(t, 2);
  const before = contentOf(join(dataDir, "member", "store"));
  await expectNoStart(t, dataDir);
  assert.equal(contentOf(join(dataDir, "member", "store")), before);
});

test("a start on a locked data directory exits with status 1 and does not affect the holder", async (t) => {
  const dataDir = join(tempDir(t), "d");
  const holder = await startProcess(t, dataDir);
  // Suspend the holder, so that it does not modify the directory. It keeps the lock.
  await holder.child.suspend();
  const before = contentOf(dataDir);
  const second = await endOf(await startProcess(t, dataDir));
  assert.deepEqual([second.status, second.signal], [1, null]);
  assert.match(linesOf(second.log).at(-1)?.msg ?? "", new RegExp(`in use by process ${holder.child.pid}`));
  assert.equal(contentOf(dataDir), before);
  holder.child.signal("SIGCONT");
  const wire = openWire(holder.url);
  await wire.kv.put({ key: bytes("a"), value: bytes("x") });
  wire.close();
});

test("a start on an unusable data directory exits with status 1 and modifies nothing", async (t) => {
  const folder = tempDir(t);
  const file = join(folder, "file");
  writeFileSync(file, "not a folder");
  const etcds = join(folder, "etcd");
  mkdirSync(join(etcds, "member", "wal"), { recursive: true });
  const unreadable = join(folder, "unreadable");
  mkdirSync(unreadable);
  chmodSync(unreadable, 0);
  const dirs = [file, join(file, "below"), etcds, "/proc/quorate", unreadable];
  for (const dataDir of dirs) {
    const before = contentOf(folder);
    const { status, signal, log } = await endOf(await startProcess(t, dataDir));
    assert.deepEqual([status, signal], [1, null], dataDir);
    const last = linesOf(log).at(-1);
    assert.equal(last?.level, "fatal");
    assert.match(last?.msg ?? "", /data directory|data of an etcd member/, dataDir);
    if (dataDir === unreadable) assert.match(last?.msg ?? "", /EACCES/);
    assert.equal(contentOf(folder), before);
  }
});

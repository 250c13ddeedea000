// How a member's process ends when it cannot go on, and how it refuses to start.
import assert from "node:assert/strict";
import { chmodSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { ClientError, Status } from "nice-grpc";
import { noMetrics } from "../../../server/lib/metrics.ts";
import { systemClock } from "../../../server/lib/system-clock.ts";
import { LmdbStore } from "../../../server/storage/lmdb-store.ts";
import { contentOf, startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { sleep } from "../../support/wait.ts";
import { openWire } from "../../support/wire.ts";
import { type Ended, linesOf, type ProcessMember, startProcess } from "./process-member.ts";

const bytes = (text: string): Uint8Array => Buffer.from(text);
const tooLongMs = 60_000;

/** Waits for a process to end by itself. */
async function endOf(member: ProcessMember): Promise<Ended> {
  const ended = await Promise.race([member.ended, sleep(tooLongMs, undefined, { ref: false })]);
  assert(ended !== undefined, `still running after ${tooLongMs} ms:\n${member.log()}`);
  return ended;
}

/** A folder with keys "a" and "b" in the store, the row of "a" being damaged. */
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

/** A member takes so many large writes, then meets the damage and ends. Returns its folder. */
async function endByDamage(t: TestContext, largeWrites: number): Promise<string> {
  const dataDir = await damagedFolder(t);
  const member = await startProcess(t, dataDir);
  const wire = openWire(member.url);
  await wire.kv.put({ key: bytes("b"), value: bytes("y") });
  // Waited for, or the small request might overtake them.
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

/** The command is in the log, so the next start meets the damage again. */
async function expectNoStart(t: TestContext, dataDir: string): Promise<void> {
  const again = await endOf(await startProcess(t, dataDir));
  assert.deepEqual([again.status, again.signal], [1, null]);
  assert.match(linesOf(again.log).at(-1)?.msg ?? "", /failed to start member: the data in .* is corrupt/);
}

test("a member that meets damage while it applies ends at once, for certain, saying why", async (t) => {
  // A little more than waits in memory: the thread that writes the store is there, and at work.
  await expectNoStart(t, await endByDamage(t, 45));
});

test("a start that meets damage leaves the store as it is", async (t) => {
  // Too little for an ordinary flush of what is replayed before the damage.
  const dataDir = await endByDamage(t, 2);
  const before = contentOf(join(dataDir, "member", "store"));
  await expectNoStart(t, dataDir);
  assert.equal(contentOf(join(dataDir, "member", "store")), before);
});

test("a data directory that is in use is refused with status 1, and its holder does not notice", async (t) => {
  const dataDir = join(tempDir(t), "d");
  const holder = await startProcess(t, dataDir);
  // It must not change anything by itself meanwhile; its lock holds while it stands still.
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

test("a data directory that cannot be used is refused with status 1, and nothing is changed", async (t) => {
  const folder = tempDir(t);
  const file = join(folder, "file");
  writeFileSync(file, "not a folder");
  const etcds = join(folder, "etcd");
  mkdirSync(join(etcds, "member", "wal"), { recursive: true });
  const unreadable = join(folder, "unreadable");
  mkdirSync(unreadable);
  chmodSync(unreadable, 0);
  // Root may read everything; for others the folder's mode decides.
  const dirs = [file, join(file, "below"), etcds, "/proc/quorate", ...(process.getuid?.() === 0 ? [] : [unreadable])];
  for (const dataDir of dirs) {
    const before = contentOf(folder);
    const { status, signal, log } = await endOf(await startProcess(t, dataDir));
    assert.deepEqual([status, signal], [1, null], dataDir);
    const last = linesOf(log).at(-1);
    assert.equal(last?.level, "fatal");
    assert.match(last?.msg ?? "", /data directory|data of an etcd member/, dataDir);
    assert.equal(contentOf(folder), before);
  }
});

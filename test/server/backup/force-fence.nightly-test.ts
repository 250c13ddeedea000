// `--force-new-cluster` on data that lacks acknowledged writes, here an old copy of a single member's directory.
import assert from "node:assert/strict";
import { existsSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { readCheckedJson, writeCheckedJson } from "../../../lib/files/checked-json.ts";
import { noMetrics } from "../../../lib/metrics.ts";
import { Mutex, openSession } from "../../../recipes/everything.ts";
import { type Client, connect } from "../../../sdk/index.ts";
import { lineageOf } from "../../../server/core/state/cluster/lineage.ts";
import { currentGeneration } from "../../../server/core/storage/generations.ts";
import { LmdbStore } from "../../../server/core/storage/lmdb-store.ts";
import { systemEnv } from "../../../server/lifecycle/system-env.ts";
import { startMemberOn } from "../../../server/server.ts";
import { resolveConfig } from "../../../tools/cli/serve/resolve-config.ts";
import { SkippingClock } from "../../support/local-cluster.ts";
import { copyOf } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";
import { createMemoryLogger } from "../transport/support/test-mux.ts";

const noWait = "--max-session-ttl=0";
const force = "--force-new-cluster";

async function start(
  dataDir: string,
  flags: readonly string[] = [],
  { clock = new SkippingClock(), logger = createMemoryLogger(), signal = new AbortController().signal } = {},
) {
  const urls = ["listen-client", "advertise-client", "listen-peer"].map((name) => `--${name}-urls=http://127.0.0.1:0`);
  const resolved = await resolveConfig([`--data-dir=${dataDir}`, ...urls, ...flags], {});
  assert(resolved.kind === "config");
  const env = { ...systemEnv, clock, hasOwnProcess: false };
  return startMemberOn(env, resolved.config.member, { logger, signal, onFailed: assert.ifError });
}

async function revisionAfter(...args: Parameters<typeof start>): Promise<number> {
  await using member = await start(...args);
  return member.replica.machine.mvcc.currentRevision;
}

/** Acquires and releases a lock whose session has a TTL of 300 s. */
async function addLongLock(client: Client): Promise<bigint> {
  const { id } = await client.lease.grant({ ttl: "300s" });
  const key = `lock/${id.toString(16)}`;
  await client.kv.put(key, "", { leaseId: id });
  return (await client.kv.delete(key)).revision;
}

const waitLinesOf = ({ lines }: ReturnType<typeof createMemoryLogger>) =>
  lines.filter(({ message }) => message.startsWith("waiting for the sessions"));

/** Stops a member as soon as it waits, and returns the wait that it has logged. */
async function interruptedWait(dataDir: string, flags: readonly string[]): Promise<unknown> {
  const [logger, stop] = [createMemoryLogger(), new AbortController()];
  const starting = start(dataDir, flags, { logger, signal: stop.signal });
  await waitFor("the member waits", () => waitLinesOf(logger).length > 0).finally(() => stop.abort());
  await assert.rejects(starting, { name: "AbortError" });
  return waitLinesOf(logger)[0]!.fields["remaining"];
}

test("a lock from a lost write gets no second holder, and its token is not reused", async (t) => {
  const dataDir = tempDir(t);
  await revisionAfter(dataDir);
  const copy = copyOf(dataDir, join(tempDir(t), "copy"));
  await using old = await start(dataDir);
  const holder = await connect({ endpoints: old.clientUrls });
  // Its cluster never returns to confirm the release.
  t.after(() => assert.rejects(holder.close(), { code: "INDETERMINATE" }));
  for (let i = 0; i < 10; i++) await holder.kv.put("lost", "value");
  const lost = await new Mutex(holder, "lock", { session: await openSession(holder, { ttl: "10m" }) }).acquire();
  await old.close();

  const [clock, logger] = [new SkippingClock(), createMemoryLogger()];
  const expiryMs = clock.nowMs() + lost.session.ttlMs;
  let hasStarted = false;
  const starting = start(copy, [force, "--max-session-ttl=10m"], { clock, logger }).finally(() => (hasStarted = true));
  // Time jumps only while the member waits, so a wait that is too short ends before the session does.
  for (let skips = 0; ; skips++) {
    await waitFor("the member waits or serves", () => hasStarted || waitLinesOf(logger).length > skips);
    if (hasStarted) break;
    clock.skip(100_000);
  }
  await using forced = await starting;
  assert(clock.nowMs() > expiryMs, "the member serves while the lost lock is held");
  await using client = await connect({ endpoints: forced.clientUrls });
  await using lock = await new Mutex(client, "lock").acquire();
  assert(lock.token > lost.token, "the fencing token was reused");
});

test("sessions and history end, the CORRUPT alarm is disarmed, and other leases are kept", async (t) => {
  const dataDir = tempDir(t);
  {
    await using old = await start(dataDir);
    await using client = await connect({ endpoints: old.clientUrls });
    for (const ttl of ["60s", "10m"] as const) {
      const { id } = await client.lease.grant({ ttl });
      await client.kv.put(ttl, "value", { leaseId: id });
    }
    await addLongLock(client);
    await old.replica.proposeInternal({ kind: "alarm", alarm: { memberId: 0n, type: "corrupt" }, isRaised: true });
  }
  await using forced = await start(dataDir, [force, noWait]);
  const { alarms, leases, mvcc } = forced.replica.machine;
  assert.deepEqual(alarms.list(), []);
  assert.equal(leases.size, 1);
  assert.equal(mvcc.current("60s"), undefined);
  assert.notEqual(mvcc.current("10m"), undefined);
  assert.equal(mvcc.compactRevision, mvcc.currentRevision);
  await waitFor("the history is removed", () => mvcc.position.sweptRevision === mvcc.currentRevision);
});

test("a start without the flag completes an interrupted one, and every forced start bumps again", async (t) => {
  const dataDir = tempDir(t);
  await using old = await start(dataDir);
  await using client = await connect({ endpoints: old.clientUrls });
  const original = await addLongLock(client);
  await old.close();
  assert.equal(await interruptedWait(dataDir, [force, "--max-session-ttl=50s"]), "56s");
  assert.equal(await interruptedWait(dataDir, [force]), "331s");
  assert.equal(await interruptedWait(dataDir, [force, "--max-session-ttl=10m"]), "661s");
  assert.equal(await interruptedWait(dataDir, []), "661s");
  writeFileSync(join(dataDir, "member", "force.json"), "{}");
  await assert.rejects(revisionAfter(dataDir), /force\.json: checksum mismatch.*--max-session-ttl/);
  const completed = await revisionAfter(dataDir, [noWait]);
  assert(completed > original);

  const forced = await revisionAfter(dataDir, [force, noWait]);
  assert(forced > completed);
  assert((await revisionAfter(dataDir, [force, noWait])) > forced);
});

test("the revision rises even if it is ahead of the clock", async (t) => {
  const dataDir = tempDir(t);
  const original = await revisionAfter(dataDir);
  const clock = new SkippingClock();
  clock.skipWall(Date.UTC(2019) - Date.now());
  assert.equal(await revisionAfter(dataDir, [force, noWait], { clock }), original + 1_000_000_000);
});

test("the lineage continues even if the store has never been flushed", async (t) => {
  const dataDir = tempDir(t);
  await using old = await start(dataDir);
  const { historyId } = old.replica.machine;
  await old.close();
  const dir = join(dataDir, "member", "store");
  rmSync(dir, { recursive: true });
  await new LmdbStore({ dir, clock: systemEnv.clock, metrics: noMetrics }).close();
  await using forced = await start(dataDir, [force, noWait]);
  assert.equal(lineageOf(forced.replica.machine.historyId), lineageOf(historyId));
});

/** A member that accepts unfit data may never serve, so the start is stopped as soon as it has been forced. */
async function assertRejected(dataDir: string, reason: RegExp): Promise<void> {
  const [logger, stop] = [createMemoryLogger(), new AbortController()];
  const file = join(dataDir, "member", "force-new-cluster");
  writeFileSync(file, "");
  let outcome: string | undefined;
  const starting = revisionAfter(dataDir, [noWait], { logger, signal: stop.signal }).then(
    () => (outcome = "the member serves"),
    (error: Error) => (outcome = error.message),
  );
  const isForced = (): boolean => logger.lines.some(({ message }) => message.startsWith("forced a new"));
  await waitFor("the member has decided", () => outcome !== undefined || isForced()).finally(() => stop.abort());
  await starting;
  assert(!isForced(), "the member was forced");
  assert.match(outcome!, reason);
  assert(!existsSync(file), "the file would keep the next start from a repair");
}

test("a store with a bad row is rejected", async (t) => {
  const dataDir = tempDir(t);
  {
    await using old = await start(dataDir);
    await using client = await connect({ endpoints: old.clientUrls });
    await client.kv.put("key", "intact value");
  }
  const path = join(currentGeneration(join(dataDir, "member", "store")), "data.mdb");
  writeFileSync(path, readFileSync(path, "latin1").replaceAll("intact value", "broken value"), "latin1");
  await assertRejected(dataDir, /^failed to force a new cluster: .*corrupt.*No data was changed/);
});

test("data that does not list the member is rejected, and data that was set aside is named", async (t) => {
  const dataDir = tempDir(t);
  await revisionAfter(dataDir);
  const [{ disk }, dir] = [systemEnv, join(dataDir, "member")];
  const path = join(dir, "identity.json");
  await writeCheckedJson(disk, dir, path, { ...(readCheckedJson(disk, path) as object), memberId: "1" });
  disk.makeDir(join(dir, "previous"));
  await assertRejected(dataDir, /has not received the cluster's data.*copy member\/previous/);
});

// Storage that maintains itself, on real LMDB: early compaction, the NOSPACE alarm and defragmentation.
import assert from "node:assert/strict";
import { test } from "node:test";
import { systemDisk } from "../../../../lib/files/system-disk.ts";
import { Election, Mutex, Queue } from "../../../../recipes/index.ts";
import { type Client, connect } from "../../../../sdk/index.ts";
import { LmdbStore } from "../../../../server/core/storage/lmdb-store.ts";
import { iterations } from "../../../support/iterations.ts";
import { LocalCluster } from "../../../support/local-cluster.ts";
import { waitFor } from "../../../support/wait.ts";
import { openWire } from "../../../support/wire.ts";
import { runInProcess } from "../../../tools/cli/run-program.ts";

const mebibyte = 2 ** 20;
const smallQuota = `--quota-backend-bytes=${4 * mebibyte}`;
const value = "x".repeat(100_000);
const earlyCompaction = "compacted history early to stay within the storage quota";
const open = (cluster: LocalCluster): Promise<Client> =>
  connect({ endpoints: cluster.endpoints, requestTimeout: "60s" });
const alarmsOf = async (client: Client) => (await client.maintenance.alarms()).alarms.map(({ alarm }) => alarm);

/** Writes until the quota is exceeded and the alarm is raised. */
async function fill(client: Client, keyOf: (i: number) => string, bytes = value): Promise<void> {
  await assert.rejects(async () => {
    for (let i = 0; i < 1000; i++) await Promise.all([0, 1, 2, 3].map((j) => client.kv.put(keyOf(4 * i + j), bytes)));
  }, /database space exceeded/);
  await waitFor("the alarm is raised", async () => (await alarmsOf(client)).length > 0);
}

async function quorate(cluster: LocalCluster, ...args: string[]): Promise<void> {
  const { status, stderr } = await runInProcess([
    ...args,
    `--endpoints=${cluster.endpoints[0]}`,
    "--command-timeout=60s",
  ]);
  assert.equal(status, 0, `${args.join(" ")}: ${stderr}`);
}

/** Flushes now instead of within five seconds. */
const flush = (cluster: LocalCluster) =>
  Promise.all(cluster.members.map((member) => member?.replica.maintenance.waitForSweep(0)));

test("with defaults, overwrites and queue traffic of many times the quota see no NOSPACE", async () => {
  const quotaBytes = iterations(4, 64) * mebibyte;
  const bytesEach = (iterations(3, 50) * quotaBytes) / 2;
  await using cluster = await LocalCluster.start(3, [`--quota-backend-bytes=${quotaBytes}`]);
  await using client = await open(cluster);
  await client.kv.put("kept", "1");

  // These recipes wait on revisions that are compacted meanwhile.
  const lock = await new Mutex(client, "lock").acquire();
  const nextLock = new Mutex(client, "lock").acquire();
  const leadership = await new Election(client, "election").campaign("a");
  const nextLeadership = new Election(client, "election").campaign("b");

  // If the test fails earlier, closing the client rejects them.
  void Promise.allSettled([nextLock, nextLeadership]);

  // Plain gRPC, because the SDK would hide transient errors by retrying.
  const overwrite = async (endpoint: string, writer: number): Promise<void> => {
    const wire = openWire(endpoint);
    const request = { key: Buffer.from(`key/${writer}`), value: Buffer.from(value) };
    try {
      for (let bytes = 0; bytes < bytesEach / 6; bytes += value.length) await wire.kv.put(request);
    } finally {
      wire.close();
    }
  };
  const queue = new Queue(client, "jobs");
  const job = "x".repeat(50_000);
  const jobCount = Math.ceil(bytesEach / job.length);
  const done = new Set<string>();
  const consumer = queue.consume(async (item) => void done.add(item.value.slice(0, item.value.indexOf(" "))), {
    concurrency: 16,
  });
  let added = 0;
  const produce = async (): Promise<void> => {
    while (added < jobCount) {
      // The backlog is live data.
      await waitFor("the consumer keeps up", () => (added - done.size) * job.length < quotaBytes / 8, 120_000);
      if (added < jobCount) await queue.add(`${added++} ${job}`);
    }
  };
  await Promise.all([...[...cluster.endpoints, ...cluster.endpoints].map(overwrite), ...[1, 2, 3, 4].map(produce)]);
  await waitFor("every job has run", () => done.size === jobCount, 120_000);
  await consumer.close();

  assert.deepEqual(cluster.logged("alarm raised"), []);
  assert.deepEqual(new Set(cluster.logged(earlyCompaction).map(({ member }) => member)), new Set([0, 1, 2]));
  assert((await cluster.metric(1, "quorate_early_compactions_total")) > 0);
  assert.equal(cluster.members[0]?.replica.machine.compactions.clientRequests, 0);
  assert.equal((await client.kv.get("kept"))?.value.toString(), "1");
  assert.deepEqual([lock.signal.aborted, leadership.signal.aborted], [false, false]);
  await lock.release();
  await (await nextLock).release();
  await leadership.resign();
  await (await nextLeadership).resign();
});

test("early compaction keeps recent history, and works with auth", async () => {
  await using cluster = await LocalCluster.start(1, [smallQuota]);
  await using client = await cluster.connectAsRoot();
  const { mvcc } = cluster.members[0]!.replica.machine;
  for (let i = 0; i < 150; i++) {
    await client.kv.put("k", value);
    if (i % 4 === 0) await flush(cluster);
    if (i > 10) assert(mvcc.currentRevision - mvcc.compactRevision >= 5, `at revision ${mvcc.currentRevision}`);
  }
  assert(mvcc.compactRevision > 100);

  // A client that compacts to a revision that early compaction has passed gets etcd's responses.
  await client.kv.compact(50n);
  await assert.rejects(client.kv.compact(50n), /has been compacted/);
});

test("live data raises NOSPACE on every member, which clears below the quota unless a disk is full", async (t) => {
  let isDiskFull = false;
  const disk = { ...systemDisk, freeBytes: (path: string) => (isDiskFull ? 0 : systemDisk.freeBytes(path)) };
  await using cluster = await LocalCluster.start(3, [smallQuota], { disk });
  await using client = await open(cluster);
  await fill(client, (i) => `live/${i}`);
  const membersThatLogged = (message: string) => new Set(cluster.logged(message).map(({ member }) => member)).size;
  await waitFor("every member logs the alarm", () => membersThatLogged("alarm raised") === 3);

  isDiskFull = true;
  const isFull = () => cluster.members.every((member) => member?.replica.health.diskSpace.isFull);
  await waitFor("the disks are full", isFull);
  await client.kv.delete({ prefix: "live/" });
  await waitFor("the deleted keys are compacted", async () => {
    await flush(cluster);
    return cluster.members.every((member) => !member?.replica.maintenance.isNearQuota);
  });
  const checks = cluster.members.map((member) => t.mock.method(member!.replica.maintenance.quotaAlarm, "watch").mock);
  await waitFor("every member has checked its alarm", () => checks.every((check) => check.callCount() > 1));
  assert.deepEqual(cluster.logged("alarm disarmed"), []);

  isDiskFull = false;
  await waitFor("the alarm is disarmed", async () => (await alarmsOf(client)).length === 0);
  await client.kv.put("again", value);
  await waitFor("every member logs that", () => membersThatLogged("alarm disarmed") === 3);
});

test("a larger quota clears the alarm after a restart, and an operator's alarm stays", async () => {
  await using cluster = await LocalCluster.start(1, [smallQuota, "--auto-compaction-retention=0"]);
  await using client = await open(cluster);
  await fill(client, () => "k");
  assert.equal(cluster.members[0]?.replica.machine.mvcc.compactRevision, -1);
  await client.maintenance.raiseAlarm({ memberId: 42n, alarm: "NOSPACE" });
  await cluster.stop(0);
  await cluster.start(0, []);
  await waitFor("the alarm is disarmed", () => cluster.logged("alarm disarmed").length > 0);
  assert.deepEqual((await client.maintenance.alarms()).alarms, [{ memberId: 42n, alarm: "NOSPACE" }]);
});

test("etcd's manual sequence recovers from NOSPACE", async () => {
  const flags = [smallQuota, "--auto-compaction-retention=0", "--auto-disarm=false", "--auto-defrag=false"];
  await using cluster = await LocalCluster.start(1, flags);
  await using client = await open(cluster);
  await fill(client, () => "k", "x".repeat(20_000));
  await flush(cluster);
  const { header } = await client.maintenance.status();
  await quorate(cluster, "compaction", String(header.revision));
  await quorate(cluster, "defrag");
  await quorate(cluster, "alarm", "disarm");
  await client.kv.put("k", value);
  assert((await client.maintenance.status()).dbSizeBytes < mebibyte);
});

test("history expires on a member that restarts more often than the retention period", async () => {
  await using cluster = await LocalCluster.start(1);
  await using client = await open(cluster);
  const compactRevision = () => cluster.members[0]!.replica.machine.mvcc.compactRevision;
  const restartAfter = async (hours: number): Promise<void> => {
    await cluster.stop(0);
    cluster.clock.skipWall(hours * 3_600_000);
    await cluster.start(0);
    await client.kv.put("k", "v");
  };
  await client.kv.put("k", "v");
  await restartAfter(13);
  assert.equal(compactRevision(), -1);
  await restartAfter(13);
  await restartAfter(13);
  assert.equal(compactRevision(), 2);
});

test("members defragment one at a time, never as leader, and not while a member is down", async (t) => {
  await using cluster = await LocalCluster.start(3);
  await using client = await open(cluster);
  const large = "x".repeat(mebibyte);
  for (let i = 0; i < 34; i++) await client.kv.put(`large/${i}`, large);
  await client.kv.put("kept", "1");
  const { revision } = await client.kv.delete({ prefix: "large/" });
  await Promise.all(cluster.members.map((member) => member?.replica.readBarrier()));
  await flush(cluster);
  await client.kv.compact(revision);
  for (const member of cluster.members) {
    await member?.replica.readBarrier();
    await member?.replica.maintenance.waitForSweep(Number(revision));
  }
  const [started, finished] = ["defragmenting", "finished defragmenting directory"];
  const violations: string[] = [];
  let running = 0;
  let steps = 0;
  cluster.onLine = ({ member, message }) => {
    if (message === finished || message === "failed to defragment") running--;
    if (message !== started) return;
    if (++running > 1) violations.push("concurrent");
    if (cluster.members[member]?.replica.roleState.role === "leader") violations.push("leader");
    if (cluster.members.includes(undefined)) violations.push("a member is down");
  };
  // Skipping makes all members check at the same moment, so that they compete.
  const skipUntil = async (what: string, condition: () => boolean): Promise<void> => {
    const step = (): boolean => {
      if (!condition()) cluster.clock.skip(steps++ % 4 === 0 ? 2 * 3_600_000 : 30_000);
      return condition();
    };
    await waitFor(what, step, 120_000, 100);
  };
  // Copies wait for the test, so that they would overlap.
  const mayCopy = Promise.withResolvers<void>();
  const { defragment } = LmdbStore.prototype;
  const copy = t.mock.method(LmdbStore.prototype, "defragment", async function (this: LmdbStore, signal?: AbortSignal) {
    await mayCopy.promise;
    return defragment.call(this, signal);
  });
  using _unblock = { [Symbol.dispose]: () => mayCopy.resolve() };

  const down = ((await cluster.leader()) + 1) % 3;
  await cluster.stop(down);
  const postponed = () => new Set(cluster.logged("postponed automatic defragmentation").map(({ member }) => member));
  await skipUntil("both members postpone", () => postponed().size === 2);
  await cluster.start(down);
  await skipUntil("a member starts", () => copy.mock.callCount() > 0);
  const first = cluster.members[cluster.logged(started)[0]!.member]!;
  const others = cluster.members.filter((member) => member !== first).map((member) => member!.replica);
  const probes = others.map(({ health }) => t.mock.method(health, "areHealthy").mock);
  const haveProbed = () => probes.every((probe) => probe.callCount() > 2);
  await skipUntil("the others have tried", () => violations.length > 0 || haveProbed());
  assert.deepEqual(violations, []);

  await waitFor("becoming leader aborts the copy", async () => {
    const leader = cluster.members[await cluster.leader()]!.replica;
    await leader.leaderTransfer.moveTo(first.memberId).catch((error) => t.diagnostic(String(error)));
    return copy.mock.calls[0]!.arguments[0]!.aborted;
  });
  mayCopy.resolve();
  await skipUntil("every member has defragmented", () => cluster.logged(finished).length === 3);
  assert.deepEqual(violations, []);
  assert((await client.maintenance.status()).dbSizeBytes < mebibyte);
  assert.equal((await client.kv.get("kept"))?.value.toString(), "1");
});

// Members with full or hanging disks report the problem, transfer leadership, can be backed up, and recover.
import assert from "node:assert/strict";
import { existsSync, statfsSync } from "node:fs";
import { join } from "node:path";
import { describe, test } from "node:test";
import { type Client, connect } from "../../../sdk/index.ts";
import { openState, restoreInto } from "../../server/backup/restored.ts";
import { fill } from "../../support/fill.ts";
import { isLongRun } from "../../support/iterations.ts";
import { quorateProgram } from "../../support/paths.ts";
import { type RunResult, run } from "../../support/process.ts";
import { waitFor } from "../../support/wait.ts";
import { Cluster, type ClusterMember } from "./cluster/cluster.ts";
import { DataVolume } from "./cluster/data-volume.ts";

const mebibyte = 2 ** 20;
const smallDisk = { name: "m1", sizeBytes: 128 * mebibyte };
const credentials = { username: "root", password: "secret" };
const value = "v".repeat(256 * 1024);

/** Enables auth and makes m1 the leader. */
async function prepare(cluster: Cluster): Promise<ClusterMember> {
  const member = cluster.member("m1");
  await waitFor("m1 leads", async () => {
    const leader = await cluster.untilLeader();
    if (leader !== member) await leader.wire.call("Maintenance/MoveLeader", { targetID: member.id });
    return leader === member;
  });
  await using client = await connect(member.endpoint);
  await client.auth.users.add(credentials.username, credentials.password);
  await client.auth.users.grantRole(credentials.username, "root");
  await client.auth.enable();
  return member;
}

const connectTo = (...members: ClusterMember[]): Promise<Client> =>
  connect({ endpoints: members.map(({ endpoint }) => endpoint), credentials, requestTimeout: "30s" });

function quorate({ endpoint }: ClusterMember, ...args: string[]): Promise<RunResult> {
  const flags = [`--endpoints=${endpoint}`, "--user=root:secret", "--command-timeout=60s", "--dial-timeout=30s"];
  return run(process.execPath, [quorateProgram, ...args, ...flags]);
}

async function get({ endpoint }: ClusterMember, path: string): Promise<string> {
  const response = await fetch(endpoint + path);
  return `${response.status} ${await response.text()}`;
}

const untilStatus = (member: ClusterMember, path: string, status: number): Promise<void> =>
  waitFor(`${path} responds with ${status}`, async () => (await get(member, path)).startsWith(String(status)), 90_000);

async function putUntilRejected(client: Client, prefix: string): Promise<number> {
  for (let count = 0; ; count++) {
    const [result] = await Promise.allSettled([client.kv.put(prefix + count, value)]);
    if (result.status === "fulfilled") continue;
    assert.equal(result.reason.code, "NO_SPACE");
    return count;
  }
}

/** Waits until `observer` reports another leader. */
const untilReplaced = (member: ClusterMember, observer: Client): Promise<void> =>
  waitFor(
    "another member leads",
    async () => ![0n, member.id].includes((await observer.maintenance.status()).leaderId),
  );

test("a leader whose WAL hangs reports it and transfers leadership, and clients move on", async () => {
  const program = () => ["--import", new URL("./cluster/hanging-wal.ts", import.meta.url).href, quorateProgram];
  await using cluster = await Cluster.start({ size: 3, hasNetwork: false, program });
  const member = await prepare(cluster);
  await using other = await connectTo(cluster.member("m2"));
  await using both = await connectTo(member, cluster.member("m2"));
  const endpoints = [member.endpoint, cluster.member("m2").endpoint];
  await using watcher = await connect({
    endpoints,
    credentials,
    loadBalancingPolicy: "pickFirst",
    requestTimeout: "30s",
  });
  await using watch = watcher.watch("watched");
  await watch.ready;
  process.kill(member.process.pid, "SIGUSR2");
  await other.kv.put("k", "v");
  await untilReplaced(member, other);
  assert.match(await get(member, "/metrics"), /^quorate_storage_stalled 1$/m);
  assert.match(await get(member, "/readyz"), /^503 .*\[-\]linearizable_read failed: storage stalled: the WAL/s);
  assert.match(await get(member, "/health"), /^503 .*storage stalled/);
  assert.match(await get(member, "/livez"), /^200/);
  for (let count = 0; count < 4; count++) await both.kv.put("k", "through any member");
  await other.kv.put("watched", "v");
  let hasEvent = false;
  const reading = (async () => {
    for await (const { events } of watch) hasEvent ||= events.length > 0;
  })();
  await waitFor("the watch has moved to a member that applies entries", () => hasEvent);
  await watch.close();
  await reading;

  process.kill(member.process.pid, "SIGUSR2");
  await untilStatus(member, "/readyz", 200);
  assert.deepEqual(cluster.unexpectedEnds, []);
});

describe("a full disk", DataVolume.requiresMount(), () => {
  test("a leader with a full disk reports it and transfers leadership, and the others keep writing", async () => {
    await using cluster = await Cluster.start({ size: 3, hasNetwork: false, smallDisk });
    const member = await prepare(cluster);
    await using other = await connectTo(cluster.member("m2"));
    // Enough to use up the WAL files of m1, while another process takes all space that it releases.
    for (let count = 0; count < 140; count++) {
      member.volume.fill(0);
      await other.kv.put("k", value);
    }
    await untilReplaced(member, other);
    const { id } = await other.lease.grant({ ttl: "2s" });
    await other.kv.put("leased", "v", { leaseId: id });
    await waitFor("the lease expires", async () => (await other.kv.get("leased")) === undefined);
    assert.match(await get(member, "/health"), /^503 .*ALARM NOSPACE/);
    await untilStatus(cluster.member("m2"), "/health", 200);

    member.volume.free();
    await untilStatus(member, "/readyz", 200);
    assert.deepEqual(cluster.unexpectedEnds, []);
  });

  test("a client moves on from a member whose disk is full while the others have space", async () => {
    await using cluster = await Cluster.start({ size: 3, hasNetwork: false, smallDisk });
    const member = await prepare(cluster);
    await using both = await connectTo(member, cluster.member("m2"));
    await using only = await connectTo(member);
    await waitFor("the member sends clients elsewhere", async () => {
      member.volume.fill(0);
      const [result] = await Promise.allSettled([only.kv.put("k", "v")]);
      return result.status === "rejected" && result.reason.message.includes("its disk is full; use another endpoint");
    });
    for (let count = 0; count < 4; count++) await both.kv.put("k", "through any member");
  });

  test("the others keep writing while a member with a full disk is paused and resumes", async () => {
    await using cluster = await Cluster.start({ size: 3, hasNetwork: false, smallDisk });
    const member = await prepare(cluster);
    await using other = await connectTo(cluster.member("m2"));
    member.volume.fill(0);
    await untilReplaced(member, other);
    const writeFor = async (durationMs: number): Promise<void> => {
      for (const endMs = performance.now() + durationMs; performance.now() < endMs;) await other.kv.put("k", "v");
    };
    // The member's probes are due every second, so they are unanswered at the end of some of these pauses.
    for (const durationMs of [2000, 2100, 6000]) {
      await member.process.freeze();
      await writeFor(durationMs).finally(() => member.process.thaw());
      await writeFor(2500);
    }
    assert.match(await get(member, "/health"), /^503 .*ALARM NOSPACE/);
  });

  test("a member that filled its own disk raises the alarm, and recovers by delete, compact and defrag", async () => {
    await using cluster = await Cluster.start({ size: 1, smallDisk });
    const member = await prepare(cluster);
    await using client = await connectTo(member);
    await client.kv.put("kept", "v");
    // An alarm releases WAL files, which clears it again until the store has about 48 MiB.
    let written = 0;
    const fillStore = async (): Promise<boolean> => {
      written += await putUntilRejected(client, `big/${written}/`);
      return written * value.length >= 44 * mebibyte;
    };
    await waitFor("the store fills the disk", fillStore, 120_000);
    // Puts the volume clearly beyond that point.
    const { bavail, bsize } = statfsSync(member.volume.folder);
    member.volume.fill(bavail * bsize - 6 * mebibyte);
    await fillStore();
    await untilStatus(member, "/health", 503);
    assert.match(await get(member, "/health"), /ALARM NOSPACE/);
    assert.match(await get(member, "/health?exclude=NOSPACE"), /^200/);
    assert.match(await get(member, "/readyz"), /^503 .*\[-\]disk_space failed: disk full/s);
    assert.deepEqual((await client.maintenance.alarms()).alarms, [{ memberId: member.id, alarm: "NOSPACE" }]);
    const doctor = await quorate(member, "doctor");
    assert.equal(doctor.status, 1, doctor.output);
    assert.match(doctor.output, /The disk of m1 is full/);
    assert.match(cluster.logs().join(), /alarm NOSPACE raised/);

    const { header } = await client.kv.delete({ prefix: "big/" });
    await client.kv.compact(header.revision);
    await client.maintenance.defragment();
    assert((await client.maintenance.status()).dbSizeBytes < mebibyte);
    await untilStatus(member, "/health", 200);
    await client.kv.put("after", value);
    assert.equal((await client.kv.get("kept"))?.value, "v");
    assert.deepEqual(cluster.unexpectedEnds, []);
  });

  // Filling a volume with empty keys takes long. test/server/core/storage/buffered-backend.slow-test.ts covers the mechanism.
  if (isLongRun) {
    test("a member recovers although the tombstones of its deletion do not fit into the reserve", async () => {
      await using cluster = await Cluster.start({ size: 1, smallDisk });
      const member = await prepare(cluster);
      await using client = await connectTo(member);
      await Promise.all([0, 1, 2, 3].map((part) => fill(client, `small/${part}/`, 50_000)));
      await client.kv.put("last", "");
      await client.kv.compact(2n, { physical: true });
      member.volume.fill(0);
      await untilStatus(member, "/health", 503);
      await waitFor("the reserve is released", () => !existsSync(join(member.volume.folder, "member", "reserve")));
      member.volume.fill(8 * mebibyte);

      await client.kv.delete({ prefix: "small/" }, { timeout: "2m" });
      await waitFor("a flush fails", () => cluster.logs().join().includes("rejecting writes until space is freed"));
      // A compaction keeps the tombstones of its own revision.
      await client.kv.compact((await client.kv.delete("last")).header.revision);
      await client.maintenance.defragment({ timeout: "2m" });
      assert((await client.maintenance.status()).dbSizeBytes < mebibyte);
      assert.deepEqual(cluster.unexpectedEnds, []);
    });
  }

  test("snapshot save includes every acknowledged write although nothing fits on the data volume", async (t) => {
    await using cluster = await Cluster.start({ size: 1, smallDisk });
    const member = await prepare(cluster);
    await using client = await connectTo(member);
    for (let count = 0; count < 8; count++) await client.kv.put(`flushed/${count}`, value);
    const { header } = await client.kv.put("deleted", "v");
    await client.kv.compact(header.revision, { physical: true });
    for (let count = 0; count < 8; count++) await client.kv.put(`buffered/${count}`, value);
    // Another process takes the reserve as soon as it is released.
    await waitFor("the reserve is used up", async () => {
      member.volume.fill(0);
      return !existsSync(join(member.volume.folder, "member", "reserve"));
    });
    member.volume.fill(0);
    const deleted = await client.kv.delete("deleted");

    const path = join(cluster.folder, "backup.db");
    const saved = await quorate(member, "snapshot", "save", path);
    assert.equal(saved.status, 0, saved.output);
    await restoreInto(join(cluster.folder, "restored"), path);
    const { mvcc } = openState(t, join(cluster.folder, "restored"));
    assert.equal(BigInt(mvcc.currentRevision), deleted.header.revision);
    assert.equal(mvcc.current("deleted"), undefined);
    for (const key of ["flushed/0", "flushed/7", "buffered/0", "buffered/7"])
      assert.equal(String(mvcc.valueOf(mvcc.current(key) ?? assert.fail(key))), value);
    assert.deepEqual(cluster.unexpectedEnds, []);
  });
});

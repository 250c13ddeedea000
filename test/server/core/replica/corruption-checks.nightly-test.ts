// Detection of diverged members and of corrupt rows.
import assert from "node:assert/strict";
import { test } from "node:test";
import { differingOf } from "../../../../server/core/replica/maintenance/corruption-checks.ts";
import { CorruptStoreError } from "../../../../server/core/replica/maintenance/corruption-handler.ts";
import type { Alarm } from "../../../../server/core/state/command.ts";
import { encodeKeyValue } from "../../../../server/core/state/mvcc/key-value.ts";
import { eventRowLength, putEventRow } from "../../../../server/core/state/mvcc/record.ts";
import { eventKeyOf } from "../../../../server/core/state/mvcc/revision.ts";
import { CorruptRecordError } from "../../../../server/core/storage/backend.ts";
import { World, type WorldMember } from "./world.ts";

const quick = {
  corruptCheckIntervalMs: 500,
  corruptCheckDelayMs: 500,
  compactHashCheckIntervalMs: 300,
  scrubPeriodMs: 0,
};

const alarmsOf = (member: WorldMember): readonly Alarm[] => member.replica.machine.alarms.list();

async function cluster(maintenanceIntervals: typeof quick) {
  const world = await World.start(3, { maintenanceIntervals });
  for (const member of world.members) await world.value(member.publish());
  const leader = world.leader as WorldMember;
  await world.value(Promise.all(Array.from({ length: 9 }, (_, i) => leader.put(`k${i}`, "sound"))));
  await world.until(() => world.members.every(({ replica }) => replica.machine.mvcc.currentRevision === 10));
  return { world, leader, follower: world.followers[0] as WorldMember };
}

/** Changes a value and keeps its checksum valid, as a server bug would. */
function changeValue(member: WorldMember, revision: number): void {
  const { backend } = member.core;
  const eventKey = eventKeyOf(revision, 0);
  const key = `k${revision - 2}`;
  const keyValue = {
    key,
    createRevision: revision,
    modRevision: revision,
    version: 1,
    value: Buffer.from("other"),
    lease: 0n,
  };
  assert(encodeKeyValue(keyValue).length > 0);
  const length = eventRowLength(keyValue);
  putEventRow(backend.replaceSpace("events", eventKey, length), eventKey, "put", undefined, keyValue);
}

test("members that differ from the majority are corrupt; without a majority the member is unknown", () => {
  const hashes = (...values: readonly number[]) => values.map((hash, index) => ({ id: BigInt(index + 1), hash }));
  assert.deepEqual(differingOf(hashes(5, 5, 5), 3), []);
  assert.deepEqual(differingOf(hashes(5), 3), []);
  assert.deepEqual(differingOf(hashes(5, 6, 5), 3), [2n]);
  assert.deepEqual(differingOf(hashes(6, 5, 5), 3), [1n]);
  assert.deepEqual(differingOf(hashes(5, 6), 3), [0n]);
  assert.deepEqual(differingOf(hashes(5, 6), 2), [0n]);
  assert.deepEqual(differingOf(hashes(5, 6, 7, 5, 5), 5), [2n, 3n]);
  assert.deepEqual(differingOf(hashes(5, 6, 5), 3, [4n]), [2n]);
  // Learners, which are copies of the leader, outvote nobody.
  assert.deepEqual(differingOf(hashes(5, 6, 6, 5, 5), 3, [4n, 5n]), [1n, 4n, 5n]);
  // The missing members may agree with either hash.
  assert.deepEqual(differingOf(hashes(5, 5, 6), 5), [0n]);
});

test("healthy members raise no alarm, even during writes and with one member down", async () => {
  const { world, leader, follower } = await cluster(quick);
  for (let i = 0; i < 10; i++) {
    if (i === 3) world.cut(follower, ...world.members.filter((other) => other !== follower));
    if (i === 7) world.healAll();
    await world.value((world.leader ?? leader).put("k", `${i}`));
    await world.clock.advance(300);
  }
  for (const member of world.members) assert.deepEqual(alarmsOf(member), []);
  await world.close();
});

test("a member with another value gets the alarm, and writes are rejected until it is disarmed", async () => {
  const { world, leader, follower } = await cluster({ ...quick, compactHashCheckIntervalMs: 0 });
  changeValue(follower, 5);
  await world.until(() => alarmsOf(leader).length > 0);
  assert.deepEqual(alarmsOf(leader), [{ memberId: follower.id, type: "corrupt" }]);
  const { result } = await world.value(leader.put("k", "late"));
  assert(result.kind === "rejected" && result.error.code === "corrupt");
  assert.equal(await world.value(leader.read("k1")), "sound");
  await world.close();
});

test("compaction hashes detect divergence without extra hashing", async () => {
  const { world, leader, follower } = await cluster({ ...quick, corruptCheckIntervalMs: 0 });
  changeValue(follower, 5);
  await world.value(leader.replica.propose({ kind: "compact", revision: 8, isPhysical: false }, Buffer.from([8, 8])));
  await world.until(() => alarmsOf(leader).length > 0);
  assert.deepEqual(alarmsOf(leader), [{ memberId: follower.id, type: "corrupt" }]);
  await world.close();
});

/** Corrupts a row so that its checksum fails. */
function damage(member: WorldMember): void {
  const eventKey = eventKeyOf(5, 0);
  const row = Buffer.from(member.core.backend.get("events", eventKey) as Uint8Array);
  row[20] = (row[20] as number) ^ 4;
  member.core.backend.replace("events", eventKey, row);
}

for (const finder of ["scrub", "comparison"] as const) {
  const times = finder === "scrub" ? { ...quick, corruptCheckIntervalMs: 0, scrubPeriodMs: 1000 } : quick;

  test(`when ${finder} finds a corrupt row, the member transfers leadership and stops`, async () => {
    const { world, leader } = await cluster(times);
    damage(leader);
    await world.until(() => leader.failures.length > 0);
    const [error] = leader.failures;
    assert(error instanceof CorruptStoreError, String(error));
    assert.notEqual(world.leader, leader);
    for (const member of world.members) assert.deepEqual(alarmsOf(member), []);
    await world.close();
  });

  test(`when ${finder} finds a corrupt row, a single member keeps serving and raises the alarm`, async () => {
    const world = await World.start(1, { maintenanceIntervals: times });
    const [member] = world.members as [WorldMember];
    await world.value(Promise.all(Array.from({ length: 9 }, (_, i) => member.put(`k${i}`, "sound"))));
    damage(member);
    // There is no peer to compare with, so request the hash directly.
    if (finder === "comparison") await world.settled(member.replica.maintenance.keyHashes.at(0));
    await world.until(() => alarmsOf(member).length > 0);
    assert.deepEqual(alarmsOf(member), [{ memberId: member.id, type: "corrupt" }]);
    assert.equal(await world.value(member.read("k1")), "sound");
    assert.deepEqual(member.failures, []);
    await world.close();
  });
}

function setBuilds(world: World, builds: readonly string[]): void {
  for (const [index, { core }] of world.members.entries())
    core.transport.buildOf = (id) => (builds[Number(id) - 1] === builds[index] ? "same" : "other");
}

const withoutKeyHashes = { ...quick, corruptCheckIntervalMs: 0, compactHashCheckIntervalMs: 0 };

for (const role of ["leader", "follower"] as const) {
  test(`a ${role} that applies a write differently stops, and the others keep writing`, async () => {
    const started = await cluster(withoutKeyHashes);
    const { world, leader, [role]: victim } = started;
    setBuilds(world, ["a", "a", "a"]);
    victim.core.backend.remove("current", "k1");
    await world.value(leader.put("k1", "again"));
    await world.clock.advance(1500);
    assert(victim.failures[0] instanceof CorruptStoreError);
    await world.value(victim.close());
    await world.until(() => world.leader !== undefined);
    assert.equal((await world.value((world.leader as WorldMember).put("k", "later"))).result.kind, "put");
    for (const member of world.members) assert.equal(member.failures.length, member === victim ? 1 : 0);
    await world.close();
  });
}

test("an outvoted member stops only if the majority has its build", async () => {
  for (const isSame of [true, false]) {
    const { world, leader, follower } = await cluster({ ...quick, compactHashCheckIntervalMs: 0 });
    setBuilds(
      world,
      world.members.map((member) => (isSame || member !== follower ? "a" : "b")),
    );
    changeValue(follower, 5);
    await world.until(() => alarmsOf(leader).length + follower.failures.length > 0);
    await world.clock.advance(2000);
    assert.deepEqual([alarmsOf(leader).length, follower.failures.length], isSame ? [0, 1] : [1, 0]);
    await world.close();
  }
});

test("diverging writes without a majority raise the alarm, and stop no member", async () => {
  const { world, leader, follower } = await cluster(withoutKeyHashes);
  setBuilds(world, ["a", "a", "a"]);
  await world.value((world.followers[1] as WorldMember).close());
  follower.core.backend.remove("current", "k1");
  await world.value(leader.put("k1", "again"));
  await world.until(() => alarmsOf(leader).length > 0);
  assert.deepEqual(alarmsOf(leader), [{ memberId: 0n, type: "corrupt" }]);
  assert.deepEqual([...leader.failures, ...follower.failures], []);
  await world.close();
});

test("a corrupt member serves while the others need it, and stops when they no longer do", async () => {
  const { world, leader, follower } = await cluster({ ...withoutKeyHashes, scrubPeriodMs: 1000 });
  const third = world.followers[1] as WorldMember;
  follower.connectedMs = (id) => (id === third.id ? undefined : 1000);
  damage(follower);
  await world.until(() => alarmsOf(leader).length > 0);
  assert.deepEqual(follower.failures, []);
  follower.connectedMs = undefined;
  await world.until(() => follower.failures.length > 0);
  await world.close();
});

// It cannot send a snapshot, so the member that the others lack could not be replaced.
test("a corrupt leader that the others need transfers leadership to an intact voter, and keeps running", async () => {
  const { world, leader, follower } = await cluster({ ...withoutKeyHashes, scrubPeriodMs: 1000 });
  await world.value((world.followers[1] as WorldMember).close());
  damage(leader);
  await world.until(() => world.leader === follower && alarmsOf(follower).length > 0);
  const { term } = follower.replica.roleState;
  await world.clock.advance(10_000);
  assert.equal(follower.replica.roleState.term, term);
  assert.deepEqual(leader.failures, []);
  await world.close();
});

test("of two members that find corruption at the same time, at most one stops", async () => {
  for (const pair of [
    [0, 1],
    [1, 2],
  ]) {
    const { world, leader } = await cluster(withoutKeyHashes);
    const victims = pair.map((index) => [leader, ...world.followers][index] as WorldMember);
    for (const victim of victims) damage(victim);
    await world.value(Promise.all(victims.map(({ replica }) => replica.maintenance.scrubber.run())));
    await world.clock.advance(5000);
    assert(victims.filter(({ failures }) => failures.length > 0).length <= 1);
    assert.equal(await world.value((world.leader as WorldMember).read("k1")), "sound");
    await world.close();
  }
});

test("a corrupt member stays if another has failed and is still connected", async () => {
  const { world } = await cluster(withoutKeyHashes);
  const [failed, corrupt] = world.followers as [WorldMember, WorldMember];
  failed.replica.fail(new CorruptRecordError("current", "k1"));
  damage(corrupt);
  await world.value(corrupt.replica.maintenance.scrubber.run());
  await world.clock.advance(5000);
  assert.deepEqual(corrupt.failures, []);
  await world.close();
});

test("a leader sends no snapshot with a corrupt row, and finds the rows of long keys intact", async () => {
  for (const isDamaged of [false, true]) {
    const wal = { segmentBytes: 4096, frameBytes: 1024 };
    const world = await World.start(3, { maintenanceIntervals: withoutKeyHashes, snapshotCatchUpEntries: 1, wal });
    const [leader, follower] = [world.leader as WorldMember, world.followers[0] as WorldMember];
    await world.value(follower.close());
    for (let i = 0; i < 30; i++) await world.value(leader.put(`${"long".repeat(i * 20)}${i % 20}`, "sound"));
    for (let i = 0; i < 2; i++) await world.value(leader.put("x".repeat(2000), "sound"));
    if (isDamaged) damage(leader);
    await world.clock.advance(20_000);
    await follower.open();
    await world.until(() => follower.replica.machine.mvcc.currentRevision === 33);
    assert(world.snapshots.length > 0);
    assert.equal(leader.failures.length, isDamaged ? 1 : 0);
    assert.equal(await world.value(follower.replica.maintenance.scrubber.run()), true);
    await world.close();
  }
});

test("a lease expires after the alarm, although its first expiry timed out and was then rejected", async () => {
  const world = await World.start(1);
  const [member] = world.members as [WorldMember];
  const { replica } = member;
  const alarm = { memberId: 0n, type: "corrupt" } as const;
  await world.value(replica.proposeInternal({ kind: "lease-grant", id: 7n, ttlSeconds: 2 }, ""));
  await world.value(replica.proposeInternal({ kind: "alarm", alarm, isRaised: true }, ""));
  member.stallDisk();
  await world.clock.advance(15_000);
  member.resumeDisk();
  await world.clock.advance(100);
  await world.value(replica.maintenance.disarmCorruptAlarm(0n));
  await world.clock.advance(10_000);
  assert.equal(replica.machine.leases.size, 0);
  await world.close();
});

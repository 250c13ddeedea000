// Detection of diverged members and of corrupt rows.
import assert from "node:assert/strict";
import { test } from "node:test";
import { differingOf } from "../../../../server/core/replica/maintenance/corruption-checks.ts";
import { CorruptStoreError } from "../../../../server/core/replica/maintenance/maintenance.ts";
import type { Alarm } from "../../../../server/core/state/command.ts";
import { encodeKeyValue } from "../../../../server/core/state/mvcc/key-value.ts";
import { eventRowLength, putEventRow } from "../../../../server/core/state/mvcc/record.ts";
import { eventKeyOf } from "../../../../server/core/state/mvcc/revision.ts";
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

  test(`when ${finder} finds a corrupt row, the member transfers leadership and stops with instructions`, async () => {
    const { world, leader } = await cluster(times);
    damage(leader);
    await world.until(() => leader.failures.length > 0);
    const [error] = leader.failures;
    assert(error instanceof CorruptStoreError && /start it with --join/.test(error.message), String(error));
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

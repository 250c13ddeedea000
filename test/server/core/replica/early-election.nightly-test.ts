// What clients see during an early election. All times are on the virtual clock.
import assert from "node:assert/strict";
import { test } from "node:test";
import { World, type WorldMember } from "./world.ts";

const ttlSeconds = 2;

async function withLease() {
  const world = await World.start(3);
  const leader = world.leader as WorldMember;
  const { followers } = world;
  await world.value(leader.replica.proposeInternal({ kind: "lease-grant", id: 1n, ttlSeconds }));
  await world.value(leader.put("key", "old"));
  const hint = (): void => {
    for (const { replica } of followers) replica.peerHandler.onRefused(leader.id);
  };
  return { world, leader, followers, hint };
}

test("writes, reads and renewals that were sent to the lost leader complete right after the election", async () => {
  const { world, leader, followers, hint } = await withLease();
  const revision = leader.replica.machine.mvcc.currentRevision;
  world.cut(leader, ...followers);
  const pending = followers.map((member) =>
    Promise.all([
      member.put(`via ${member.id}`, "x").then(() => "written"),
      member.read("key"),
      member.replica.leaderForwarder.renewLease(1n),
    ]),
  );
  await world.clock.advance(5);
  hint();
  const expected = ["written", "old", ttlSeconds];
  assert.deepEqual(await world.settled(Promise.all(pending), 100), {
    status: "fulfilled",
    value: [expected, expected],
  });
  assert.equal(world.leader?.replica.machine.mvcc.currentRevision, revision + 2, "each write is applied once");
  await world.close();
});

test("a live leader that was replaced early serves no read or renewal, and its last renewal holds", async () => {
  const { world, leader, followers, hint } = await withLease();
  await world.clock.advance(1500);
  const renewedMs = world.clock.nowMs();
  assert.equal(await world.value(leader.replica.leaderForwarder.renewLease(1n)), ttlSeconds);
  world.cut(leader, ...followers);
  hint();
  await world.until(() => world.leader !== leader, 100);
  const successor = world.leader as WorldMember;
  await world.value(successor.put("key", "new"));
  assert.equal(leader.replica.roleState.role, "leader");
  const stale = Promise.allSettled([leader.read("key"), leader.replica.leaderForwarder.renewLease(1n)]);
  await world.until(() => !successor.replica.machine.leases.has(1n));
  assert(world.clock.nowMs() >= renewedMs + ttlSeconds * 1000);
  assert.deepEqual(
    (await world.value(stale)).map(({ status }) => status),
    ["rejected", "rejected"],
  );
  await world.close();
});

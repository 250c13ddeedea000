// A follower commits with the leader, and so can respond to its client before the leader knows of the commit.
import assert from "node:assert/strict";
import { test } from "node:test";
import { World } from "./world.ts";

const oneWayMs = 10;

async function start(size: number) {
  const world = await World.start(size);
  await world.clock.advance(200);
  return { world, leader: world.leader!, follower: world.followers[0]! };
}

for (const [size, hops] of [
  [3, 2],
  [5, 4],
] as const) {
  test(`a write through a follower takes ${hops} messages in sequence, with ${size} members`, async () => {
    const { world, follower } = await start(size);
    world.delayMs = () => oneWayMs;
    for (let round = 0; round < 10; round++) {
      const startMs = world.clock.nowMs();
      const endMs = await world.value(follower.put("a", "").then(() => world.clock.nowMs()));
      assert.equal(Math.floor((endMs - startMs) / oneWayMs), hops);
    }
    await world.close();
  });
}

test("a read through any member sees a write that only a follower knows to be committed", async () => {
  const { world, leader, follower } = await start(3);
  const other = world.followers[1]!;
  world.delayMs = ({ type, to }) => (type === "append-accepted" || (type === "append" && to === other.id) ? 50 : 1);
  await world.value(follower.put("a", "new"));
  const index = follower.replica.machine.appliedIndex;
  assert(leader.replica.raftStatus().commit < index);
  const reads = [leader, other].map(async ({ replica }) => {
    await replica.readBarrier();
    return replica.machine.appliedIndex;
  });
  assert.deepEqual(await world.value(Promise.all(reads)), [index, index]);
  await world.close();
});

test("a lease is renewed as soon as a follower has granted it, and not after a follower has revoked it", async () => {
  const { world, follower } = await start(3);
  world.delayMs = ({ type }) => (type === "append-accepted" ? 50 : 1);
  const { replica } = follower;
  await world.value(replica.proposeInternal({ kind: "lease-grant", id: 7n, ttlSeconds: 60 }));
  assert.equal(await world.value(replica.leaderForwarder.renewLease(7n)), 60);
  await world.value(replica.proposeInternal({ kind: "lease-revoke", id: 7n, expiry: undefined }));
  assert.equal(await world.value(replica.leaderForwarder.renewLease(7n)), 0);
  await world.close();
});

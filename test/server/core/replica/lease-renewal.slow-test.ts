// Lease renewals while the leader cannot apply committed entries.
import assert from "node:assert/strict";
import { test } from "node:test";
import { World, type WorldMember } from "./world.ts";

const grant = (id: bigint) => ({ kind: "lease-grant", id, ttlSeconds: 2 }) as const;
const revoke = (id: bigint) => ({ kind: "lease-revoke", id, expiry: undefined }) as const;

/** Three members and lease 1. The leader has a committed entry that it does not apply until `resume` is called. */
async function withBlockedLeader() {
  const world = await World.start(3);
  const leader = world.leader as WorldMember;
  const follower = world.followers[0] as WorldMember;
  await world.value(leader.replica.proposeInternal(grant(1n)));
  // Without an answer to its health probes, the leader does not transfer leadership.
  for (const member of world.followers) member.rejectsRequests = true;
  leader.pauseApply();
  await world.value(follower.put("blocked", "x"));
  const resume = async (): Promise<void> => {
    leader.resumeApply();
    await world.value(leader.put("resumed", "x"));
  };
  return { world, leader, follower, resume };
}

test("renewals succeed and keep a lease alive while apply is blocked", async () => {
  const { world, leader, follower, resume } = await withBlockedLeader();
  for (let second = 0; second < 10; second++) {
    const member = second % 2 === 0 ? leader : follower;
    assert.equal(await world.value(member.replica.leaderForwarder.renewLease(1n)), 2);
    await world.clock.advance(1000);
  }
  assert.equal(await world.value(leader.replica.leaderForwarder.renewLease(2n)), 0, "an unknown lease");
  assert.equal(leader.local("blocked"), undefined);
  await resume();
  assert(leader.replica.machine.leases.has(1n));
  await world.until(() => !leader.replica.machine.leases.has(1n), 3000);
  await world.close();
});

test("a renewal sees a grant and a revoke that only a follower has applied", async () => {
  const { world, leader, follower, resume } = await withBlockedLeader();
  await world.value(follower.replica.proposeInternal(revoke(1n)));
  await world.value(follower.replica.proposeInternal(grant(2n)));
  const renewals = Promise.all([1n, 2n].map((id) => leader.replica.leaderForwarder.renewLease(id)));
  await world.clock.advance(500);
  await resume();
  assert.deepEqual(await world.value(renewals), [0, 2]);
  await world.close();
});

test("a lease does not expire while its renewal waits for apply", async () => {
  const { world, leader, follower, resume } = await withBlockedLeader();
  // Rejected as a duplicate, but the leader learns that only by applying it.
  await world.value(follower.replica.proposeInternal(grant(1n)));
  const renewal = leader.replica.leaderForwarder.renewLease(1n);
  await world.clock.advance(5000);
  await resume();
  assert.equal(await world.value(renewal), 2);
  await world.until(() => !leader.replica.machine.leases.has(1n), 3000);
  await world.close();
});

// Replicas whose links are slow or silent.
import assert from "node:assert/strict";
import { test } from "node:test";
import { silentLogger } from "../../../../lib/log/logger.ts";
import { Autopilot } from "../../../../server/core/replica/membership/autopilot.ts";
import { joinerSetting, putSetting } from "../../../../server/core/replica/membership/records.ts";
import { systemUser } from "../../../../server/core/state/auth/auth-command.ts";
import { World, type WorldMember } from "./world.ts";

async function start(size = 3, settings: Parameters<typeof World.start>[1] = {}) {
  const world = await World.start(size, settings);
  const [second, third] = world.followers as [WorldMember, WorldMember];
  return { world, leader: world.leader as WorldMember, second, third };
}

test("a renewal that was sent to a silent leader is retried as soon as there is a new one", async () => {
  const { world, leader, second, third } = await start();
  await world.value(leader.replica.proposeInternal({ kind: "lease-grant", id: 1n, ttlSeconds: 5 }));
  leader.ignoresRequests = true;
  world.cut(leader, second, third);
  const renewals = [second, third].map(({ replica }) => replica.leaderForwarder.renewLease(1n));
  assert.deepEqual(await world.value(Promise.all(renewals)), [5, 5]);
  await world.close();
});

test("a leadership transfer succeeds although catching up and the election exceed an election timeout", async () => {
  const { world, leader, second } = await start();
  world.delayMs = () => 200;
  const write = leader.put("k", "v");
  await world.value(leader.replica.leaderTransfer.moveTo(second.id));
  await world.value(write);
  await world.close();
});

test("repeated probes do not queue copies of a large entry", async () => {
  const { world, leader, second } = await start();
  let copies = 0;
  world.delayMs = (message) => {
    if (message.type !== "append" || message.to !== second.id) return 1;
    copies += message.entries.length;
    return 2000;
  };
  await world.clock.advance(3000);
  leader.core.peerHandler.onUnreachable(second.id);
  await world.value(leader.put("k", "v".repeat(100_000)));
  await world.until(() => second.local("k") !== undefined);
  assert.equal(copies, 1);
  await world.close();
});

test("a snapshot to one follower does not wait for a slow transfer to another", async () => {
  const { world, leader, second, third } = await start(5, { snapshotCatchUpEntries: 5, wal: { segmentBytes: 8192 } });
  for (const member of [second, third]) world.cut(member, ...world.members);
  for (let i = 0; i < 60; i++) await world.value(leader.put("k", `${i}`.padEnd(400)));
  await world.clock.advance(12_000);
  world.snapshotChunkMs = 60_000;
  world.healAll();
  await world.until(() => new Set(world.snapshots.map(({ to }) => to)).size === 2);
  world.snapshotChunkMs = 0;
  await world.until(() => [second, third].every((member) => member.local("k") === leader.local("k")), 90_000);
  await world.close();
});

test("a distant learner is promoted while writes continue", async () => {
  const electionTimeoutMs = 3000;
  const { world, leader } = await start(1, { electionTimeoutMs });
  const { replica, transport } = leader.core;
  const learner = world.createMember(2n, { electionTimeoutMs });
  const member = {
    id: 2n,
    name: "",
    peerUrls: ["http://10.0.0.2:2380"],
    clientUrls: [],
    isLearner: true,
    directoryId: 0n,
  };
  await world.value(replica.changeMembership({ kind: "member-add", member, learnersMax: 1 }, systemUser));
  await world.value(putSetting(replica, { name: joinerSetting(2n), value: "1" }));
  await learner.open([{ id: 1n, peerUrls: ["http://10.0.0.1:2380"] }]);
  await world.until(() => learner.replica.roleState.leader !== undefined);
  await world.value(learner.publish());
  world.delayMs = () => 400;
  const write = async (): Promise<void> => {
    await world.value(leader.put("k", "v"));
    await world.clock.advance(50);
  };
  for (let i = 0; i < 20; i++) await write();
  const shared = { replica, transport, clock: world.clock, logger: silentLogger, onFailed: assert.ifError };
  const autopilot = new Autopilot({ ...shared, intervalMs: 500, electionTimeoutMs });
  autopilot.start();
  for (let i = 0; i < 100 && learner.replica.isLearner; i++) await write();
  assert.equal(learner.replica.isLearner, false);
  autopilot.close();
  await world.close();
});

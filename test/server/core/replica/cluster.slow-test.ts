// Multi-member clusters: forwarding, leader changes and membership changes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Wal } from "../../../../server/core/wal/wal.ts";
import { finish } from "../state/finish.ts";
import { World, type WorldMember } from "./world.ts";

async function three(settings: Parameters<typeof World.start>[1] = {}) {
  const world = await World.start(3, settings);
  const leader = world.leader as WorldMember;
  const [first, second] = world.followers as [WorldMember, WorldMember];
  return { world, leader, first, second };
}

test("a write through a follower is applied once, and is immediately readable on every member", async () => {
  const { world, leader, first, second } = await three();
  const outcomes = await world.value(
    Promise.all([first.put("a", "1"), second.put("b", "2"), leader.put("c", "3"), first.put("d", "4")]),
  );
  const revisions = outcomes.map(({ result }) => (result.kind === "put" ? result.revision : 0));
  assert.deepEqual([...revisions].sort(), [2, 3, 4, 5]);
  for (const member of world.members) {
    assert.deepEqual(await world.value(Promise.all(["a", "b", "c", "d"].map((key) => member.read(key)))), [..."1234"]);
    assert.equal(member.replica.machine.mvcc.currentRevision, 5);
  }
  await world.close();
});

test("a read on a lagging follower sees all previously acknowledged writes", async () => {
  const { world, leader, first, second } = await three();
  for (let i = 0; i < 20; i++) {
    world.cut(first, leader, second);
    await world.value(leader.put("k", `v${i}`));
    const reading = first.read("k");
    assert.notEqual(first.local("k"), `v${i}`);
    world.healAll();
    assert.equal(await world.value(reading), `v${i}`);
  }
  await world.close();
});

test("a partitioned leader serves no reads and acknowledges no writes", async () => {
  const { world, leader, first, second } = await three();
  await world.value(leader.put("k", "old"));
  world.cut(leader, first, second);
  const read = leader.read("k");
  const write = leader.put("k", "lost");
  const renewal = leader.replica.leaderForwarder.renewLease(1n);
  const results = Promise.allSettled([read, write, renewal]);
  await world.until(() => world.leader !== undefined && world.leader !== leader);
  const next = world.leader as WorldMember;
  await world.value(next.put("k", "new"));
  assert.equal(leader.local("k"), "old");
  await world.clock.advance(15_000);
  for (const result of (await world.value(results)).slice(0, 2)) {
    assert(result.status === "rejected");
    assert(["timed-out", "leader-changed", "no-leader"].includes(result.reason.code), result.reason.code);
  }
  world.healAll();
  assert.equal(await world.value(leader.read("k")), "new");
  await world.close();
});

test("a proposal overwritten by a new leader is retried and applied once", async () => {
  const { world, leader, first, second } = await three();
  world.cut(leader, first, second);
  const startMs = world.clock.nowMs();
  const lost = leader.put("lost", "x");
  lost.catch(() => undefined);
  await world.until(() => world.leader !== undefined && world.leader !== leader);
  await world.value((world.leader as WorldMember).put("kept", "x"));
  world.healAll();
  await world.value(lost);
  assert(world.clock.nowMs() - startMs < 7000);
  for (const member of world.members) {
    assert.equal(await world.value(member.read("lost")), "x");
    assert.equal(member.replica.machine.mvcc.current("lost")?.version, 1);
  }
  await world.close();
});

test("a proposal forwarded to a leader that crashed is retried and applied once", async () => {
  const { world, leader, first, second } = await three();
  world.cut(leader, second);
  // The proposal reaches the leader, which no longer has a quorum.
  const lost = first.put("lost", "x");
  await world.clock.advance(1);
  leader.crash();
  world.healAll();
  await world.value(lost);
  assert.notEqual(world.leader, leader);
  for (const member of [first, second]) {
    assert.equal(await world.value(member.read("lost")), "x");
    assert.equal(member.replica.machine.mvcc.current("lost")?.version, 1);
  }
  await leader.open();
  await world.until(() => leader.isUp && leader.local("lost") === "x");
  await world.close();
});

test("proposals during a leadership transfer wait for the new leader, on any member", async () => {
  const { world, leader, first, second } = await three();
  for (let round = 0; round < 6; round++) {
    const from = world.leader as WorldMember;
    const to = from === first ? second : first;
    const puts: Promise<unknown>[] = [];
    const moving = from.replica.leaderTransfer.moveTo(to.id);
    for (let step = 0; step < 12; step++) {
      for (const member of world.members) puts.push(member.put(`k${puts.length}`, `round ${round}`));
      await world.clock.advance(1);
    }
    await world.value(moving);
    await world.value(Promise.all(puts));
    assert.equal(await world.value(leader.read("k7")), `round ${round}`);
  }
  await world.close();
});

test("an aborted leadership transfer releases the held proposals", async () => {
  const { world, leader, first, second } = await three();
  first.crash();
  const moving = leader.replica.leaderTransfer.moveTo(first.id);
  const put = leader.put("k", "v");
  const forwarded = second.put("l", "v");
  assert.equal(await world.failure(moving), "transfer-timed-out");
  await world.value(Promise.all([put, forwarded]));
  await first.open();
  await world.until(() => first.isUp && first.local("l") === "v");
  await world.close();
});

test("without a leader, proposals fail definitely and serializable reads succeed", async () => {
  const { world, leader, first, second } = await three();
  await world.value(leader.put("k", "v"));
  await world.value(first.read("k"));
  world.cut(first, leader, second);
  await world.until(() => first.replica.roleState.leader === undefined);
  assert.equal(await world.failure(first.put("k", "never")), "no-leader");
  assert.equal(await world.failure(first.replica.leaderForwarder.renewLease(1n)), "no-leader");
  assert.equal(first.replica.localBarrier(), undefined);
  assert.equal(first.local("k"), "v");
  assert.equal(await world.failure(first.read("k")), "timed-out");
  world.healAll();
  await world.clock.advance(5000);
  assert.equal(await world.value(first.read("k")), "v");
  await world.close();
});

test("lease requests are forwarded to the leader, and leases survive a leader change and then expire", async () => {
  const { world, leader, first, second } = await three();
  await world.value(first.replica.proposeInternal({ kind: "lease-grant", id: 5n, ttlSeconds: 10 }));
  await world.value(second.put("k", "v", 5n));
  assert.equal(await world.value(second.replica.leaderForwarder.renewLease(5n)), 10);
  assert.deepEqual(await world.value(first.replica.leaderForwarder.leaseTimeToLive(5n)), {
    kind: "lease-time",
    grantedTtlSeconds: 10,
    remainingSeconds: 9,
  });
  assert.equal(await world.value(second.replica.leaderForwarder.renewLease(6n)), 0);
  const renewedMs = world.clock.nowMs();
  await world.clock.advance(8000);
  leader.crash();
  await world.until(() => world.leader !== undefined);
  await world.until(() => first.local("k") === undefined, 60_000);
  const lifeMs = world.clock.nowMs() - renewedMs;
  assert(lifeMs >= 18_000, `the new leader ended it after ${lifeMs} ms`);
  assert(lifeMs <= 8000 + 11_000 + 2000 + 3000, `it lived for ${lifeMs} ms`);
  await leader.open();
  await world.close();
});

test("a partitioned leader does not expire leases that are renewed elsewhere", async () => {
  const { world, leader, first, second } = await three();
  await world.value(leader.replica.proposeInternal({ kind: "lease-grant", id: 5n, ttlSeconds: 4 }));
  await world.value(leader.put("k", "v", 5n));
  world.cut(leader, first, second);
  await world.until(() => world.leader !== undefined && world.leader !== leader);
  for (let i = 0; i < 10; i++) {
    const other = first.replica.roleState.leader === undefined ? second : first;
    await world.value(other.replica.leaderForwarder.renewLease(5n));
    await world.clock.advance(2000);
  }
  world.healAll();
  await world.clock.advance(1000);
  for (const member of world.members) assert.equal(await world.value(member.read("k")), "v");
  await world.close();
});

test("only the leader can transfer leadership, and only to a voter", async () => {
  const { world, leader, first } = await three();
  assert.equal(await world.failure(first.replica.leaderTransfer.moveTo(leader.id)), "not-leader");
  assert.equal(await world.failure(leader.replica.leaderTransfer.moveTo(99n)), "bad-transferee");
  await world.value(leader.replica.leaderTransfer.moveTo(leader.id));
  await world.value(leader.replica.leaderTransfer.moveTo(first.id));
  await world.until(() => world.leader === first);
  // A stopping member transfers leadership automatically.
  await world.value(first.replica.leaderTransfer.transferToBest());
  await world.until(() => world.leader !== undefined && world.leader !== first);
  await world.close();
});

test("a stopping leader transfers to a live member rather than an equally up-to-date dead one", async () => {
  const { world, leader, first, second } = await three();
  first.crash();
  await world.clock.advance(500);
  const startedMs = world.clock.nowMs();
  await world.value(leader.replica.leaderTransfer.transferToBest());
  assert.equal(leader.replica.roleState.leader, second.id);
  assert(world.clock.nowMs() - startedMs < 500, "it waited for an election timeout");
  await first.open();
  await world.close();
});

test("a follower behind the WAL catches up from a snapshot of keys, members, leases and alarms", async () => {
  const { world, leader, first, second } = await three({ snapshotCatchUpEntries: 5, wal: { segmentBytes: 8192 } });
  world.cut(second, leader, first);
  await world.value(leader.replica.proposeInternal({ kind: "lease-grant", id: 5n, ttlSeconds: 1000 }));
  for (let i = 0; i < 60; i++)
    await world.value(leader.put(`k${i % 7}`, `value ${i} `.repeat(40), i % 2 === 0 ? 5n : 0n));
  await world.value(leader.publish());
  const alarm = { memberId: 1n, type: "no-space" } as const;
  await world.value(leader.replica.proposeInternal({ kind: "alarm", alarm, isRaised: true }));
  await world.clock.advance(12_000);
  world.healAll();
  await world.until(() => second.replica.machine.appliedIndex === leader.replica.machine.appliedIndex, 60_000);
  assert(world.snapshots.length > 0, "no snapshot was needed");
  for (let i = 0; i < 7; i++) assert.equal(second.local(`k${i}`), leader.local(`k${i}`));
  const stateOf = ({ replica: { machine } }: WorldMember) => ({
    position: machine.mvcc.position.currentRevision,
    members: machine.members.list(),
    leases: [...machine.leases.list()],
    leaseKeys: finish((pace) => machine.leases.keysOf(5n, pace)),
    alarms: machine.alarms.list(),
  });
  assert.deepEqual(stateOf(second), stateOf(leader));
  await world.value(leader.replica.proposeInternal({ kind: "alarm", alarm, isRaised: false }));
  await world.value(second.put("after", "x"));
  second.crash();
  await second.open();
  assert.equal(await world.value(second.read("after")), "x");
  await world.close();
});

test("a failed snapshot installation stops the member, and succeeds after a restart", async () => {
  const { world, leader, first, second } = await three({ snapshotCatchUpEntries: 5, wal: { segmentBytes: 8192 } });
  world.cut(second, leader, first);
  for (let i = 0; i < 60; i++) await world.value(leader.put(`k${i}`, "x".repeat(400)));
  await world.clock.advance(12_000);
  second.storeFault = "io";
  world.healAll();
  await world.until(() => second.failures.length > 0, 60_000);
  assert.throws(() => second.replica.localBarrier(), { code: "stopped" });
  second.storeFault = undefined;
  second.crash();
  await second.open();
  await world.until(() => second.isUp && second.local("k59") !== undefined, 60_000);
  await world.close();
});

test("snapshot installation waits for free disk space", async () => {
  const { world, leader, first, second } = await three({ snapshotCatchUpEntries: 5, wal: { segmentBytes: 8192 } });
  world.cut(second, leader, first);
  for (let i = 0; i < 60; i++) await world.value(leader.put(`k${i}`, "x".repeat(400)));
  await world.clock.advance(12_000);
  second.storeFault = "no-space";
  world.healAll();
  await world.clock.advance(30_000);
  assert.deepEqual(second.failures, []);
  assert.equal(second.local("k59"), undefined);
  second.storeFault = undefined;
  await world.until(() => second.isUp && second.local("k59") !== undefined, 60_000);
  assert(world.snapshots.length > 0, "no snapshot was needed");
  assert.deepEqual(second.failures, []);
  await world.close();
});

test("a learner can be promoted only after catching up, and then counts toward the quorum", async () => {
  const { world, leader, first, second } = await three({ strictReconfigCheck: true });
  for (const member of world.members) await world.value(member.publish());
  for (let i = 0; i < 30; i++) await world.value(leader.put(`k${i}`, "x"));
  const added = { id: 4n, peerUrls: ["http://10.0.0.4:2380"], isLearner: true };
  const add = { kind: "member-add", member: added, learnersMax: 1 } as const;
  assert.equal((await world.value(first.replica.changeMembership(add))).result.kind, "membership");
  const again = await world.value(leader.replica.changeMembership({ ...add, member: { ...added, id: 5n } }));
  assert(again.result.kind === "rejected", "a second learner, or the same URL");
  // The learner has not started, so promoting it could cause a loss of quorum.
  const promote = (): Promise<void> => second.replica.leaderForwarder.promoteMember(4n);
  assert.equal(await world.failure(promote()), "learner-not-ready");
  const learner = world.createMember(4n);
  await learner.open(world.members.slice(0, 3).map(({ id }) => ({ id, peerUrls: [`http://10.0.0.${id}:2380`] })));
  await world.until(() => learner.local("k29") === "x", 60_000);
  assert.equal(learner.replica.isLearner, true);
  await world.value(learner.publish());
  await world.clock.advance(1000);
  await world.value(promote());
  await world.until(() => !learner.replica.isLearner);
  const { confState } = leader.replica.raftStatus();
  assert.deepEqual([[...confState.voters].sort(), confState.learners], [[1n, 2n, 3n, 4n], []]);
  // Four voters need a quorum of three, so nothing commits with two partitioned.
  world.cut(first, leader, second, learner);
  world.cut(second, leader, learner);
  const stuck = leader.put("stuck", "x");
  stuck.catch(() => undefined);
  await world.clock.advance(3000);
  assert.equal(learner.local("stuck"), undefined);
  world.healAll();
  await world.close();
});

test("a single member adds a learner, and can promote it as soon as it has caught up", async () => {
  const world = await World.start(1, { strictReconfigCheck: true });
  const leader = world.leader as WorldMember;
  await world.value(leader.publish());
  for (let i = 0; i < 30; i++) await world.value(leader.put(`k${i}`, "x"));
  const member = { id: 2n, peerUrls: ["http://10.0.0.2:2380"], isLearner: true };
  await world.value(leader.replica.changeMembership({ kind: "member-add", member, learnersMax: 1 }));
  const learner = world.createMember(2n);
  await learner.open([{ id: leader.id, peerUrls: ["http://10.0.0.1:2380"] }]);
  await world.until(() => learner.local("k29") === "x", 60_000);
  // The learner has not published its name yet.
  assert.equal(leader.replica.machine.members.list().find(({ id }) => id === 2n)?.name, "");
  const promote = (): Promise<void> => leader.replica.leaderForwarder.promoteMember(2n);
  // Without the learner, two voters could never form a quorum.
  leader.connectedMs = () => undefined;
  assert.equal(await world.failure(promote()), "learner-not-ready");
  leader.connectedMs = () => 1;
  await world.value(promote());
  leader.connectedMs = undefined;
  await world.until(() => !learner.replica.isLearner);
  assert.deepEqual([...leader.replica.raftStatus().confState.voters].sort(), [1n, 2n]);
  await world.close();
});

test("the strict reconfiguration check rejects changes that could lose the quorum", async () => {
  const { world, leader, first, second } = await three({ strictReconfigCheck: true });
  const add = (id: bigint) =>
    leader.replica.changeMembership({
      kind: "member-add",
      member: { id, peerUrls: [`http://10.0.0.${id}:2380`], isLearner: false },
      learnersMax: 1,
    });
  // No member has published its name, so none counts as started.
  assert.equal(await world.failure(add(4n)), "not-enough-started");
  for (const member of world.members) await world.value(member.publish());
  leader.connectedMs = (id) => (id === first.id ? 1000 : undefined);
  assert.equal(await world.failure(add(4n)), "unhealthy");
  assert.equal(
    await world.failure(leader.replica.changeMembership({ kind: "member-remove", id: first.id })),
    "unhealthy",
  );
  // Removing a member that is down is allowed.
  leader.connectedMs = (id) => (id === first.id ? 60_000 : undefined);
  const gone = await world.value(leader.replica.changeMembership({ kind: "member-remove", id: second.id }));
  assert.equal(gone.result.kind, "membership");
  // Two voters remain, and both are needed.
  leader.connectedMs = () => undefined;
  assert.equal(await world.failure(add(4n)), "unhealthy");
  leader.connectedMs = undefined;
  assert.equal((await world.value(add(4n))).result.kind, "membership");
  assert.equal(await world.failure(add(5n)), "not-enough-started");
  const back = await world.value(
    leader.replica.changeMembership({
      kind: "member-update",
      id: second.id,
      peerUrls: ["http://10.0.0.3:2380"],
    }),
  );
  assert(back.result.kind === "rejected" && back.result.error.code === "member-not-found");
  first.crash();
  leader.crash();
});

test("concurrent membership changes are serialized", async () => {
  const { world, leader, first } = await three();
  const add = (id: bigint, at: WorldMember) =>
    at.replica.changeMembership({
      kind: "member-add",
      member: { id, peerUrls: [`http://10.0.0.${id}:2380`], isLearner: true },
      learnersMax: 9,
    });
  const outcomes = await world.value(Promise.all([add(4n, leader), add(5n, leader), add(6n, leader)]));
  assert.deepEqual(
    outcomes.map(({ result }) => result.kind),
    ["membership", "membership", "membership"],
  );
  await world.clock.advance(500);
  for (const member of [leader, first]) {
    assert.deepEqual([...member.replica.raftStatus().confState.learners].sort(), [4n, 5n, 6n]);
    assert.deepEqual(
      member.replica.machine.members.list().map(({ id }) => id),
      [1n, 2n, 3n, 4n, 5n, 6n],
    );
  }
  await world.close();
});

test("the cluster continues after the leader removes itself", async () => {
  const { world, leader, first } = await three();
  const outcome = await world.value(leader.replica.changeMembership({ kind: "member-remove", id: leader.id }));
  assert.equal(outcome.result.kind, "membership");
  await world.until(() => world.leader !== undefined && world.leader !== leader);
  await world.value(first.put("k", "v"));
  assert.equal(first.replica.machine.members.wasRemoved(leader.id), true);
  await world.close();
});

test("a write through a lagging follower waits for the successor of a removed leader", async () => {
  const { world, leader, first } = await three();
  // A follower that has applied the removal ignores the old leader's rejection, so this one must not see the removal yet.
  world.cut(leader, first);
  await world.value(leader.replica.changeMembership({ kind: "member-remove", id: leader.id }));
  assert.equal(leader.replica.roleState.role, "leader");
  assert.equal(first.replica.machine.members.wasRemoved(leader.id), false);
  world.healAll();
  await world.value(first.put("k", "v"));
  assert.notEqual(first.replica.roleState.leader, leader.id);
  await world.clock.advance(2000);
  assert.equal(first.replica.machine.mvcc.currentRevision, 2, "the write is applied once");
  await world.close();
});

test("a removed leader rejects writes at once, so that clients can retry on another member", async () => {
  const { world, leader } = await three();
  await world.value(leader.replica.changeMembership({ kind: "member-remove", id: leader.id }));
  await world.until(() => leader.replica.roleState.role !== "leader");
  const startMs = world.clock.nowMs();
  assert.equal(await world.failure(leader.put("k", "v")), "no-leader");
  assert.equal(world.clock.nowMs(), startMs);
  await world.close();
});

test("repeated leader changes lose no acknowledged writes", async () => {
  const { world } = await three();
  const acknowledged: string[] = [];
  for (let round = 0; round < 8; round++) {
    const leader = world.leader as WorldMember;
    for (const [index, member] of world.members.entries()) {
      const key = `k${round}-${index}`;
      await world.value(member.put(key, "x"));
      acknowledged.push(key);
    }
    leader.crash();
    await world.until(() => world.leader !== undefined);
    await leader.open();
    await world.until(() => leader.replica.roleState.leader !== undefined);
  }
  for (const member of world.members) {
    for (const key of acknowledged) assert.equal(await world.value(member.read(key)), "x", key);
  }
  await world.close();
});

test("applied entries leave the WAL's cache, unless an active follower still needs them", async (t) => {
  const { world, leader, first, second } = await three();
  const { mock } = t.mock.method(Wal.prototype, "forget");
  /** The number of members that have evicted the entry. */
  const evictionsOf = (index: number): number =>
    new Set(mock.calls.filter((call) => call.arguments[0] >= index).map((call) => call.this)).size;
  world.cut(second, leader, first);
  await world.value(first.put("k", "missed"));
  const index = first.replica.machine.appliedIndex;
  assert.equal(leader.local("k"), "missed");
  assert.equal(evictionsOf(index), 1);
  world.healAll();
  assert.equal(await world.value(second.read("k")), "missed");
  await world.value(leader.put("k", "next"));
  assert.equal(evictionsOf(index), 3);
  await world.close();
});

test("the appends to a returning follower take few disk reads each", async (t) => {
  const { world, leader, first, second } = await three();
  world.cut(second, leader, first);
  await world.clock.advance(3000);
  for (let i = 0; i < 20; i++) await world.value(leader.put("k", String(i)));
  const { mock } = t.mock.method(Wal.prototype, "entries");
  world.healAll();
  await world.clock.advance(3000);
  assert.equal(second.local("k"), "19");
  // The leader reads first.
  const reads = mock.calls.filter((call) => call.this === mock.calls[0]!.this);
  assert.equal(Math.max(...reads.map(({ result }) => result!.length)), 8);
  await world.close();
});

// Leadership and write availability when a member's storage stalls or fills up.
import assert from "node:assert/strict";
import { test } from "node:test";
import { World, type WorldMember } from "./world.ts";

async function three() {
  const world = await World.start(3);
  const leader = world.leader as WorldMember;
  const [first, second] = world.followers as [WorldMember, WorldMember];
  await world.value(leader.put("before", "x"));
  return { world, leader, first, second, term: leader.replica.roleState.term };
}

const termsOf = (world: World): number[] => [...new Set(world.members.map(({ replica }) => replica.roleState.term))];
const isAlarmed = ({ replica }: WorldMember): boolean => replica.machine.alarms.isRaised("no-space");

/** Proposes a put through `member` every second, ignoring the outcome. */
async function writeFor(world: World, member: WorldMember, seconds: number): Promise<void> {
  for (let second = 0; second < seconds; second++) {
    void Promise.allSettled([member.put("load", String(second))]);
    await world.clock.advance(1000);
  }
}

/** Makes the store's flushes fail for lack of space, and waits for the next one. */
async function fillDisks(world: World, writer: WorldMember, ...members: WorldMember[]): Promise<void> {
  for (const member of members) member.storeFault = "no-space";
  await world.value(writer.put("unflushed", "x"));
  await world.clock.advance(8000);
}

const stalls = {
  WAL: [(member: WorldMember) => member.stallDisk(), (member: WorldMember) => member.resumeDisk()],
  apply: [(member: WorldMember) => member.pauseApply(), (member: WorldMember) => member.resumeApply()],
} as const;

for (const [name, [stall, resume]] of Object.entries(stalls)) {
  test(`a leader whose ${name} stalls transfers leadership once, and rejects requests until it recovers`, async () => {
    const { world, leader, first, term } = await three();
    const grant = (id: bigint) => first.replica.proposeInternal({ kind: "lease-grant", id, ttlSeconds: 2 });
    await world.value(Promise.all([grant(1n), grant(2n)]));
    stall(leader);
    for (let second = 0; second < 10; second++) {
      assert.equal(await world.value(first.replica.leaderForwarder.renewLease(1n)), 2);
      await writeFor(world, first, 1);
    }
    assert.notEqual(world.leader, leader);
    assert.deepEqual(
      [1n, 2n].map((id) => first.replica.machine.leases.has(id)),
      [true, false],
    );
    assert.equal(await world.failure(leader.put("k", "rejected")), "stalled");
    assert.equal(await world.failure(leader.read("k")), "stalled");

    resume(leader);
    await writeFor(world, first, 2);
    assert.equal((await world.value(leader.put("k", "accepted"))).result.kind, "put");
    assert.deepEqual(termsOf(world), [term + 1]);
    await world.close();
  });
}

test("leadership stays when every WAL is equally slow", async () => {
  const { world, leader, term } = await three();
  for (const member of world.members) member.diskLatencyMs = 6000;
  for (let second = 0; second < 60; second++) {
    await writeFor(world, leader, 1);
    for (const { replica } of world.members) assert.equal(replica.health.stall, undefined);
  }
  for (const member of world.members) member.diskLatencyMs = 0;
  assert.notEqual(leader.local("load"), undefined);
  assert.deepEqual(termsOf(world), [term]);
  await world.close();
});

test("leadership stays when apply stalls on every member", async () => {
  const { world, leader, term } = await three();
  for (const member of world.members) member.pauseApply();
  await writeFor(world, leader, 30);
  assert.deepEqual(termsOf(world), [term]);
  await world.close();
});

test("members that stall in turn do not pass leadership around", async () => {
  const { world, leader, term } = await three();
  for (let round = 0; round < 9; round++) {
    const current = world.leader ?? leader;
    current.pauseApply();
    await writeFor(world, current, 5);
    current.resumeApply();
    await writeFor(world, current, 1);
  }
  assert.deepEqual(termsOf(world), [term + 2], "each member led once");
  await world.close();
});

test("a leader with a full disk keeps leading if the election would need its vote", async () => {
  const { world, leader, first, second, term } = await three();
  second.crash();
  await fillDisks(world, first, leader);
  await world.clock.advance(10_000);
  assert.equal(world.leader, leader);
  assert.equal(first.replica.roleState.term, term);
  assert(isAlarmed(first), "the cluster depends on the full disk");
  await world.close();
});

test("one full disk moves leadership and stops no writes; a second one raises the alarm until there is space", async () => {
  const { world, leader, first, second } = await three();
  await fillDisks(world, first, leader);
  assert.notEqual(world.leader, leader);
  assert.deepEqual(leader.replica.health.alarms(), [{ memberId: leader.id, type: "no-space" }]);
  assert.equal((await world.value(first.put("k", "accepted"))).result.kind, "put");

  await fillDisks(world, second, first);
  assert.equal(world.leader, second);
  assert.equal((await world.value(second.put("k", "rejected"))).result.kind, "rejected");
  assert.equal((await world.value(first.delete("k"))).result.kind, "delete-range");

  first.storeFault = undefined;
  await world.until(() => !isAlarmed(second));
  assert.equal((await world.value(second.put("k", "accepted"))).result.kind, "put");
  await world.close();
});

/** What makes the probes of a full member fail while the two others are healthy. Each returns its repair. */
const silences: { readonly [name: string]: (world: World, full: WorldMember) => () => void } = {
  "its probes time out, as after a pause": (world, full) => {
    for (const member of world.members) member.ignoresRequests = member !== full;
    return () => {
      for (const member of world.members) member.ignoresRequests = false;
    };
  },
  "it is cut off": (world, full) => {
    world.cut(full, ...world.members.filter((member) => member !== full));
    return () => world.healAll();
  },
  "it is cut off from the other follower": (world, full) => {
    world.cut(full, ...world.followers.filter((member) => member !== full));
    return () => world.healAll();
  },
};

for (const [name, silence] of Object.entries(silences)) {
  test(`a healthy majority keeps writing beside a full member when ${name}`, async () => {
    const { world, leader, first } = await three();
    await fillDisks(world, leader, first);
    const write = async (durationMs: number): Promise<void> => {
      for (const endMs = world.clock.nowMs() + durationMs; world.clock.nowMs() < endMs; await world.clock.advance(50))
        assert.equal((await world.value(leader.put("k", "accepted"))).result.kind, "put");
    };
    for (const durationMs of [300, 700, 1100, 2000, 6000]) {
      const repair = silence(world, first);
      await write(durationMs);
      repair();
      await write(2300);
    }
    assert(first.replica.health.canOthersWrite);
    await world.close();
  });
}

test("a full follower raises the alarm while the leader has lost the other follower", async () => {
  const { world, leader, first, second } = await three();
  await fillDisks(world, leader, first);
  second.crash();
  await world.until(() => isAlarmed(leader));
  await second.open();
  await world.until(() => !isAlarmed(leader));
  await world.close();
});

test("a restart with more disk space clears the alarm of a full disk, but not any other NOSPACE alarm", async () => {
  const world = await World.start(1);
  const member = world.leader as WorldMember;
  const restart = async (): Promise<void> => {
    member.crash();
    await member.open();
    await world.clock.advance(5000);
  };
  await fillDisks(world, member, member);
  assert(isAlarmed(member));
  member.storeFault = undefined;
  await restart();
  assert(!isAlarmed(member));

  const alarm = { memberId: member.id, type: "no-space" } as const;
  await world.value(member.replica.proposeInternal({ kind: "alarm", alarm, isRaised: true }));
  await world.clock.advance(5000);
  await restart();
  assert(isAlarmed(member));
  await world.close();
});

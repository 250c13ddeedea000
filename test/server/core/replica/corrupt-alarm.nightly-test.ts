// The leader disarms the CORRUPT alarm if and only if all voters pass a fresh scrub and have equal hashes.
import assert from "node:assert/strict";
import { test } from "node:test";
import { eventRowLength, putEventRow } from "../../../../server/core/state/mvcc/record.ts";
import { eventKeyOf } from "../../../../server/core/state/mvcc/revision.ts";
import { CorruptRecordError } from "../../../../server/core/storage/backend.ts";
import { World, type WorldMember } from "./world.ts";

const maintenanceIntervals = {
  corruptCheckIntervalMs: 0,
  corruptCheckDelayMs: 0,
  compactHashCheckIntervalMs: 0,
  scrubPeriodMs: 0,
};
const eventKey = eventKeyOf(2, 0);
const twoExaminationsMs = 20_000;

const leaderOf = (world: World): WorldMember => world.leader ?? assert.fail("no leader");
const alarmedIds = (world: World): bigint[] =>
  leaderOf(world)
    .replica.machine.alarms.list()
    .map(({ memberId }) => memberId);

/** Excludes the empty entry of each term, because a corrupt leader transfers leadership. */
const commandCountOf = ({ replica }: WorldMember): number => replica.machine.appliedIndex - replica.roleState.term;

async function cluster(size: number, autoDisarm = true): Promise<World> {
  const world = await World.start(size, { maintenanceIntervals, autoDisarm });
  for (const member of world.members) {
    await world.value(member.publish());
    member.core.transport.buildOf = () => "other";
  }
  await world.value(leaderOf(world).put("k", "sound"));
  await world.until(() => world.members.every((member) => member.local("k") === "sound"));
  return world;
}

async function raise(world: World, ...ids: readonly bigint[]): Promise<void> {
  for (const memberId of ids) {
    const alarm = { memberId, type: "corrupt" } as const;
    await world.value(leaderOf(world).replica.proposeInternal({ kind: "alarm", alarm, isRaised: true }, ""));
  }
}

/** Each fault returns the function that ends it. */
const faults = {
  "has a row with a bad checksum"(member: WorldMember) {
    const { backend } = member.core;
    const intact = Buffer.from(backend.get("events", eventKey) as Uint8Array);
    backend.replace("events", eventKey, Buffer.concat([intact, Buffer.from("x")]));
    return () => backend.replace("events", eventKey, intact);
  },
  "has another value with a valid checksum"(member: WorldMember) {
    const { backend } = member.core;
    const intact = Buffer.from(backend.get("events", eventKey) as Uint8Array);
    const row = { key: "k", createRevision: 2, modRevision: 2, version: 1, value: Buffer.from("other"), lease: 0n };
    putEventRow(backend.replaceSpace("events", eventKey, eventRowLength(row)), eventKey, "put", undefined, row);
    return () => backend.replace("events", eventKey, intact);
  },
  "has a bad row that no hash covers"({ core }: WorldMember) {
    core.backend.set("leaseKeys", "\xff".repeat(20), Buffer.from("junk"));
    return () => core.backend.remove("leaseKeys", "\xff".repeat(20));
  },
  "does not respond"(member: WorldMember) {
    member.rejectsRequests = true;
    return () => {
      member.rejectsRequests = false;
    };
  },
};

async function assertWritesResume(world: World): Promise<void> {
  await world.until(() => world.leader !== undefined && alarmedIds(world).length === 0, 90_000);
  await world.clock.advance(3000);
  assert.equal((await world.value(leaderOf(world).put("k", "later"))).result.kind, "put");
  for (const { failures, replica } of world.members)
    assert.deepEqual([failures, replica.maintenance.corruption.isCorrupt], [[], false]);
  await world.close();
}

for (const size of [1, 2, 3, 5]) {
  const all = Array.from({ length: size }, (_, index) => BigInt(index + 1));
  const alarmSets = new Set([[1n], all.slice(-2), all, [0n], [0n, 1n], [99n]].map(String));
  for (const ids of alarmSets) {
    test(`${size} intact voters: the alarms of members ${ids} are disarmed`, async () => {
      const world = await cluster(size);
      await raise(world, ...ids.split(",").map(BigInt));
      await assertWritesResume(world);
    });
  }

  test(`${size} voters: reads fail for a while on all, and none is repaired`, async () => {
    const world = await cluster(size);
    const ends = world.members.map(faults["has a row with a bad checksum"]);
    await Promise.all(world.members.map(({ replica }) => world.settled(replica.maintenance.keyHashes.at(0))));
    await world.clock.advance(3000);
    assert.deepEqual(alarmedIds(world), all);
    for (const end of ends) end();
    await assertWritesResume(world);
  });

  for (const [name, fault] of Object.entries(faults)) {
    // A single member has no peer that could differ from it or fail to reach it.
    if (size === 1 && !name.includes("bad")) continue;
    for (const role of size === 1 || name === "does not respond" ? ["last"] : ["leader", "last"]) {
      test(`${size} voters: the alarms stay while the ${role} one ${name}`, async () => {
        const world = await cluster(size);
        // The revision does not change during an alarm, so these hashes must not be used again.
        await world.value(leaderOf(world).replica.maintenance.checks.examine());
        await raise(world, 0n, ...all);
        const end = fault((role === "last" && world.followers.at(-1)) || leaderOf(world));
        const commandCount = commandCountOf(leaderOf(world));
        await world.clock.advance(twoExaminationsMs);
        assert.equal(commandCountOf(leaderOf(world)), commandCount, "an alarm has changed");
        end();
        await assertWritesResume(world);
      });
    }
  }
}

test("the alarm stays while a voter is down, and the others do not read their stores meanwhile", async (t) => {
  const world = await cluster(3);
  const down = world.followers[0] as WorldMember;
  const scrub = t.mock.method(leaderOf(world).replica.maintenance.scrubber, "run");
  await world.value(down.close());
  await raise(world, 0n);
  await world.clock.advance(twoExaminationsMs);
  assert.deepEqual([alarmedIds(world), scrub.mock.callCount()], [[0n], 0]);
  await down.open();
  await assertWritesResume(world);
});

test("the alarm stays while a voter's release cannot scrub on request", async () => {
  const world = await cluster(3);
  const { transport } = leaderOf(world).core;
  transport.buildOf = (id) => (id === world.followers[0]?.id ? undefined : "same");
  await raise(world, 0n);
  await world.clock.advance(twoExaminationsMs);
  assert.deepEqual(alarmedIds(world), [0n]);
  transport.buildOf = () => "same";
  await assertWritesResume(world);
});

test("the alarm stays with --auto-disarm=false", async () => {
  const world = await cluster(3, false);
  await raise(world, 0n);
  await world.clock.advance(twoExaminationsMs);
  assert.deepEqual(alarmedIds(world), [0n]);
  await world.close();
});

/** Calls `action` once, when the member begins its part of an examination's hash comparison. */
function onHashing({ replica }: WorldMember, action: () => void): void {
  const { keyHashes } = replica.maintenance;
  keyHashes.prepare = (revision) => {
    Reflect.deleteProperty(keyHashes, "prepare");
    action();
    return keyHashes.prepare(revision);
  };
}

test("corruption that a read finds during the examination keeps the alarm", async () => {
  const world = await cluster(2);
  const follower = world.followers[0] as WorldMember;
  const report = () => follower.replica.maintenance.corruption.report(new CorruptRecordError("current", "k"));
  report();
  let hasReported = false;
  onHashing(follower, () => {
    report();
    hasReported = true;
  });
  await world.until(() => hasReported);
  const { appliedIndex } = leaderOf(world).replica.machine;
  await world.clock.advance(4000);
  assert.deepEqual([alarmedIds(world), leaderOf(world).replica.machine.appliedIndex], [[follower.id], appliedIndex]);
  await assertWritesResume(world);
});

test("an alarm that is raised during the examination needs another one", async () => {
  const world = await cluster(3);
  await raise(world, 1n);
  const alarm = { memberId: 2n, type: "corrupt" } as const;
  const { replica } = leaderOf(world);
  onHashing(leaderOf(world), () => void replica.proposeInternal({ kind: "alarm", alarm, isRaised: true }, ""));
  await world.until(() => alarmedIds(world).includes(2n));
  await world.clock.advance(4000);
  assert(alarmedIds(world).includes(2n));
  await assertWritesResume(world);
});

test("a leader that is replaced during its examination leaves the decision to its successor", async () => {
  const world = await cluster(3);
  const first = leaderOf(world);
  await raise(world, 0n);
  onHashing(first, () => void first.replica.leaderTransfer.transferToBest());
  await world.until(() => world.leader !== undefined && world.leader !== first);
  await world.clock.advance(2000);
  assert.deepEqual(alarmedIds(world), [0n]);
  await assertWritesResume(world);
});

test("concurrent examinations do not restart each other's scrubs", async () => {
  const world = await cluster(3);
  const rounds = world.members.map(({ replica }, index) => replica.maintenance.checks.findProblems(BigInt(index)));
  for (const problems of await world.value(Promise.all(rounds))) assert.deepEqual([...problems.values()], ["", "", ""]);
  await world.close();
});

test("failed examinations are repeated less often, and take at most a fifth of the time", async (t) => {
  for (const [scrubMs, maxScrubs] of [
    [0, 7],
    [30_000, 2],
  ] as const) {
    const world = await cluster(1);
    const scrub = t.mock.method(
      leaderOf(world).replica.maintenance.scrubber,
      "run",
      () => new Promise<boolean>((resolve) => world.clock.setTimer(scrubMs, () => resolve(false))),
    );
    await raise(world, 0n);
    await world.clock.advance(300_000);
    assert.equal(scrub.mock.callCount(), maxScrubs);
    await world.close();
  }
});

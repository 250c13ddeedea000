// Key-value hashes are equal across members, regardless of concurrent work.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn } from "node:timers/promises";
import { noMetrics } from "../../../../lib/metrics.ts";
import type { Clock } from "../../../../lib/time/clock.ts";
import { KeyHashes } from "../../../../server/core/replica/maintenance/key-hashes.ts";
import { isAbortError } from "../../../../server/lib/abort.ts";
import { ManualClock } from "../../transport/support/memory-link.ts";
import { inTurn, World, type WorldMember } from "./world.ts";

/** Tiny steps, so that commands are applied incrementally. */
const commandSteps = { incrementalDeleteThreshold: 4, stepRows: 2, turnSteps: 1, maxEventsKept: 100 };

const compact = (member: WorldMember, revision: number) =>
  member.replica.propose({ kind: "compact", revision, isPhysical: false }, Buffer.from([0x08, revision]));

const deleteAll = (member: WorldMember) =>
  member.replica.propose(
    { kind: "delete-range", range: { kind: "interval", from: "a", to: "b" }, wantsPrevious: false },
    Buffer.from("\x0a\x01a\x12\x01b"),
  );

test("all members give the same hash at a revision, and of the last ten compactions", async () => {
  const world = await World.start(3);
  const leader = world.leader as WorldMember;
  await world.value(Promise.all(Array.from({ length: 30 }, (_, i) => leader.put(`a${i % 7}`, `${i}`))));
  const hashesAt = (revision: number) =>
    world.value(Promise.all(world.members.map(({ replica }) => replica.maintenance.keyHashes.at(revision))));
  const applied = () => world.until(() => world.members.every((m) => m.replica.machine.mvcc.currentRevision === 31));
  await applied();
  const before = await hashesAt(12);
  await world.value(Promise.all(Array.from({ length: 12 }, (_, i) => compact(leader, i + 9))));
  await world.until(() => world.members.every((m) => m.replica.machine.mvcc.compactRevision === 20));
  for (const revision of [0, 11, 12, 20, 25, 31]) {
    const [first, ...others] = await hashesAt(revision);
    for (const other of others) assert.deepEqual(other, first, `at ${revision}`);
    assert.deepEqual(first?.compactRevision, revision === 0 || revision > 20 ? 20 : revision - 1);
  }
  assert.equal((await hashesAt(12))[0]?.compactRevision, 11);
  assert.equal(before[0]?.compactRevision, -1);
  await assert.rejects(leader.replica.maintenance.keyHashes.at(10), { code: "compacted" });
  await assert.rejects(leader.replica.maintenance.keyHashes.at(32), { code: "future-revision" });
  await world.close();
});

test("a hash waits for an incremental delete and pins revisions against compaction", async () => {
  const world = await World.start(1, { commandSteps });
  const [member] = world.members as [WorldMember];
  await world.value(Promise.all(Array.from({ length: 40 }, (_, i) => member.put(`a${i}`, "x"))));
  const { keyHashes } = member.replica.maintenance;
  const deletion = deleteAll(member);
  const isUnderWay = (): boolean => !member.replica.machine.isAtCommandBoundary;
  const [during] = await inTurn(world, isUnderWay, () => [keyHashes.at(0)]);
  await world.value(deletion);
  const after = await world.value(keyHashes.at(0));
  assert.deepEqual(await world.value(during), after);
  const asked = keyHashes.at(20);
  await world.value(compact(member, 42));
  const sweep = member.replica.maintenance.waitForSweep(42);
  const { revision, compactRevision } = await world.value(asked);
  assert.deepEqual({ revision, compactRevision }, { revision: 20, compactRevision: -1 });
  await world.value(sweep);
  assert.equal(member.replica.machine.mvcc.position.sweptRevision, 42);
  await world.close();
});

test("a hash that loses its pin starts again on the compacted store", async () => {
  const world = await World.start(1);
  const [member] = world.members as [WorldMember];
  await world.value(Promise.all(Array.from({ length: 100 }, (_, i) => member.put(`a${i % 10}`, `${i}`))));
  const { machine, maintenance } = member.replica;
  // This hash makes no progress until the test runs its steps.
  const clock = new ManualClock();
  const options = { clock, metrics: noMetrics, waitForCommandBoundary: () => undefined, onCorruption: assert.fail };
  const keyHashes = new KeyHashes({ ...options, mvcc: machine.mvcc });
  const stalled = keyHashes.at(0);
  await nextTurn();
  await world.value(compact(member, 90));
  await world.value(maintenance.waitForSweep(90));
  clock.advance(1000);
  assert.deepEqual(await stalled, await world.value(maintenance.keyHashes.at(0)));
  keyHashes.close();
  await world.close();
});

test("a hash without waiters is canceled, and a closed member rejects requests", async () => {
  const world = await World.start(1);
  const [member] = world.members as [WorldMember];
  await world.value(Promise.all(Array.from({ length: 100 }, (_, i) => member.put(`a${i}`, "x"))));
  const { keyHashes } = member.replica.maintenance;
  const gone = new AbortController();
  const hash = keyHashes.at(0, gone.signal);
  gone.abort();
  await assert.rejects(hash, isAbortError);
  await world.value(compact(member, 101));
  await world.value(member.replica.maintenance.waitForSweep(101));
  const late = keyHashes.at(0);
  const rejected = assert.rejects(late, { code: "stopped" });
  await world.close();
  await rejected;
  await assert.rejects(keyHashes.at(0), { code: "stopped" });
});

test("compaction hashes are suspended after one takes too long", async () => {
  const world = await World.start(1);
  const [member] = world.members as [WorldMember];
  await world.value(Promise.all(Array.from({ length: 300 }, (_, i) => member.put(`a${i}`, "x"))));
  const due: (() => void)[] = [];
  let nowMs = 0;
  const setTimer = (_: number, callback: () => void) => ({ cancel: () => undefined, at: due.push(callback) });
  // Each clock read advances time by six seconds, so every step appears slow.
  const clock: Clock = { nowMs: () => (nowMs += 6000), wallMs: () => 0, setTimer, nextTurn: (turn) => due.push(turn) };
  const { mvcc } = member.replica.machine;
  const options = {
    mvcc,
    clock,
    metrics: noMetrics,
    waitForCommandBoundary: () => undefined,
    onCorruption: assert.fail,
  };
  const keyHashes = new KeyHashes(options);
  const stepsAfterCompaction = async (revision: number): Promise<number> => {
    await world.value(compact(member, revision));
    keyHashes.onCompacted();
    let steps = 0;
    for (let next = due.shift(); next !== undefined; next = due.shift(), steps++) next();
    return steps;
  };
  const steps = [await stepsAfterCompaction(90), await stepsAfterCompaction(91)];
  nowMs += 3600 * 1000;
  steps.push(await stepsAfterCompaction(101));
  assert.deepEqual(steps, [2, 0, 2]);
  assert.deepEqual(keyHashes.ofCompactions, []);
  keyHashes.close();
  await world.close();
});

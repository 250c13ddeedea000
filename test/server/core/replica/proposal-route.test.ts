// Which proposals are retried or held, and that none is applied twice.
import assert from "node:assert/strict";
import { test } from "node:test";
import { noMetrics } from "../../../../lib/metrics.ts";
import type { Message } from "../../../../server/core/raft/message.ts";
import type { ProposeOutcome } from "../../../../server/core/raft/raw-node.ts";
import type { Entry, RoleState } from "../../../../server/core/raft/types.ts";
import { ProposalRoute } from "../../../../server/core/replica/proposals/route.ts";
import { ProposalTable } from "../../../../server/core/replica/proposals/table.ts";
import type { Command } from "../../../../server/core/state/command.ts";
import type { ProposalId } from "../../../../server/core/state/command-codec.ts";
import { VirtualClock } from "../../../support/virtual-clock.ts";

const command: Command = { kind: "compact", revision: 5, isPhysical: false };
const electionTimeoutMs = 1000;
const follower = (leader: bigint | undefined): RoleState => ({ role: "follower", term: 1, leader });
const entry = (index: number, term: number): Entry => ({ index, term, kind: "no-op", data: new Uint8Array() });

function setUp() {
  const clock = new VirtualClock();
  const table = new ProposalTable({ proposer: 1, clock, timeoutMs: 7000, metrics: noMetrics });
  const answers: ProposeOutcome[] = [];
  const proposed: Uint8Array[] = [];
  const sent: Message[] = [];
  const route = new ProposalRoute({
    transport: { send: (messages) => void sent.push(...messages) },
    node: {
      propose: (data) => {
        proposed.push(data);
        return answers.shift() ?? { kind: "rejected", reason: "no-leader" };
      },
    },
    table,
    clock,
    electionTimeoutMs,
    isSoleVoter: () => false,
    isRemoved: () => false,
    schedule: () => undefined,
  });
  const outcomes: string[] = [];
  const propose = (what: Command = command, sizeBytes = 1) => {
    const id = table.nextId();
    const data = new Uint8Array(sizeBytes);
    data[0] = id.sequence;
    route.propose(id, what, data, {
      onOutcome: () => outcomes.push(`${id.sequence} done`),
      onFailure: (error) => outcomes.push(`${id.sequence} ${error.code}`),
    });
    return id;
  };
  return { clock, table, route, answers, proposed, sent, outcomes, propose };
}

test("a proposal overwritten only in the local log is not retried", async () => {
  const { clock, answers, proposed, outcomes, propose } = setUp();
  answers.push({ kind: "accepted", index: 7, term: 1 }, { kind: "accepted", index: 7, term: 3 });
  propose();
  propose();
  await clock.advance(3000);
  assert.deepEqual(outcomes, ["1 leader-changed"]);
  assert.equal(proposed.length, 2);
});

test("a proposal is retried once another entry is committed at its index", async () => {
  const { clock, table, route, answers, proposed, outcomes, propose } = setUp();
  answers.push({ kind: "accepted", index: 7, term: 1 }, { kind: "forwarded", to: 2n, sequence: 1 });
  const id = propose();
  route.onEntry(entry(7, 2), undefined);
  await clock.advance(0);
  assert.equal(proposed.length, 2);
  assert.equal(proposed[0], proposed[1]);
  table.resolve(id, { result: { kind: "compact", revision: 5 } } as never);
  await clock.advance(0);
  assert.deepEqual(outcomes, ["1 done"]);
});

test("pending proposals are resent with their sequence numbers after a reconnect", () => {
  const { table, route, answers, sent, propose } = setUp();
  const ids = [1, 2, 3].map((sequence) => {
    answers.push({ kind: "forwarded", to: 2n, sequence });
    return propose();
  });
  const way = { type: "propose", to: 2n, from: 1n, term: 4, session: 9 } as const;
  const proposalOf = (sequence: number) => ({ kind: "normal", data: new Uint8Array([sequence]) }) as const;
  route.onForwarded({ ...way, sequence: 1, proposals: [proposalOf(1), proposalOf(2)] });
  table.resolve(ids[0] as ProposalId, { result: { kind: "compact", revision: 5 } } as never);
  route.onConnected(3n);
  assert.deepEqual(sent, [], "another member's connection");
  route.onConnected(2n);
  assert.deepEqual(sent, [{ ...way, sequence: 2, proposals: [proposalOf(2)] }], "the third one has not left yet");
});

test("a proposal that is being applied is not retried when entries of a later term follow", async () => {
  const { clock, table, route, answers, proposed, outcomes, propose } = setUp();
  answers.push({ kind: "forwarded", to: 2n, sequence: 1 });
  const id = propose();
  route.onForwarded({
    type: "propose",
    to: 2n,
    from: 1n,
    term: 1,
    session: 1,
    sequence: 1,
    proposals: [{ kind: "normal", data: new Uint8Array() }],
  });
  table.begin(id);
  route.onEntry(entry(7, 1), id);
  route.onEntry(entry(8, 2), undefined);
  await clock.advance(0);
  assert.deepEqual([proposed.length, outcomes], [1, []]);
  table.resolve(id, { result: { kind: "compact", revision: 5 } } as never);
  assert.deepEqual(outcomes, ["1 done"]);
});

test("the lessor's own proposals are neither held nor retried", async () => {
  const { clock, route, answers, proposed, outcomes, propose } = setUp();
  answers.push({ kind: "rejected", reason: "leader-transfer" }, { kind: "accepted", index: 7, term: 1 });
  propose({ kind: "lease-checkpoint", checkpoints: [] });
  propose({ kind: "lease-revoke", id: 1n, expiry: { term: 1 } });
  route.onEntry(entry(7, 2), undefined);
  await clock.advance(3000);
  assert.deepEqual(outcomes, ["1 leader-changed", "2 leader-changed"]);
  assert.equal(proposed.length, 2);
});

test("proposals are held for one election timeout after the leader is lost, then fail at once", async () => {
  const { clock, route, outcomes, propose } = setUp();
  propose();
  await clock.advance(0);
  assert.deepEqual(outcomes, ["1 no-leader"], "a member that never had a leader expects none");
  route.onRoleState(follower(2n));
  route.onRoleState(follower(undefined));
  propose();
  await clock.advance(electionTimeoutMs);
  assert.equal(outcomes.length, 1);
  await clock.advance(1000);
  assert.deepEqual(outcomes.slice(1), ["2 no-leader"]);
  propose();
  await clock.advance(0);
  assert.deepEqual(outcomes.slice(2), ["3 no-leader"]);
});

test("a proposal waits if Raft has lost the leader but has not reported the change yet", async () => {
  for (const before of [follower(2n), { role: "leader", term: 1, leader: 1n } as const]) {
    const { clock, route, answers, proposed, outcomes, propose } = setUp();
    route.onRoleState(before);
    propose();
    route.onRoleState(follower(undefined));
    answers.push({ kind: "forwarded", to: 3n, sequence: 1 });
    route.onRoleState(follower(3n));
    await clock.advance(0);
    assert.deepEqual([outcomes, proposed.length], [[], 2], before.role);
    route.close();
  }
});

test("held proposals go to the next leader in order", async () => {
  const { clock, route, answers, proposed, outcomes, propose } = setUp();
  route.onRoleState(follower(2n));
  route.onRoleState(follower(undefined));
  for (let count = 0; count < 3; count++) propose();
  for (let sequence = 1; sequence <= 3; sequence++) answers.push({ kind: "forwarded", to: 3n, sequence });
  route.onRoleState(follower(3n));
  await clock.advance(0);
  assert.deepEqual(
    proposed.slice(3).map(([sequence]) => sequence),
    [1, 2, 3],
  );
  route.onRejections([{ sequence: 2, count: 1, reason: "leader-not-ready" }]);
  await clock.advance(0);
  assert.deepEqual(outcomes, ["2 too-many-requests"]);
  route.close();
});

const mebibyte = 1024 * 1024;

/** Creates a follower whose leader accepts every proposal. */
function setUpFollower() {
  const all = setUp();
  all.route.onRoleState(follower(2n));
  for (let sequence = 1; sequence <= 10; sequence++) all.answers.push({ kind: "forwarded", to: 2n, sequence });
  const carryOut = async (id: ProposalId) => {
    const data = all.table.dataOf(id) as Uint8Array;
    all.table.resolve(id, { result: { kind: "compact", revision: 5 } } as never);
    all.route.onEntry({ ...entry(id.sequence, 1), data }, id);
    await all.clock.advance(0);
  };
  const sequences = () => all.proposed.map(([sequence]) => sequence);
  return { ...all, carryOut, sequences };
}

test("proposals beyond the in-flight limit are held, and only small ones overtake them", async () => {
  const { sequences, propose, carryOut, route } = setUpFollower();
  // The link has just carried this much, so the bulk window is not the limit.
  await carryOut(propose(command, 64 * mebibyte));
  const first = propose(command, 10 * mebibyte);
  const second = propose(command, 42 * mebibyte);
  propose(command, 20 * mebibyte);
  propose(command, mebibyte);
  propose(command, 1000);
  assert.deepEqual(sequences(), [1, 2, 3, 6]);
  await carryOut(first);
  assert.deepEqual(sequences(), [1, 2, 3, 6], "less than half must be on its way before the rest follows");
  await carryOut(second);
  assert.deepEqual(sequences(), [1, 2, 3, 6, 4, 5]);
  route.close();
});

test("large proposals in flight are limited to what the link has recently carried", async () => {
  const { clock, sequences, propose, carryOut, route } = setUpFollower();
  const large = () => propose(command, 4 * mebibyte);
  const ids = Array.from({ length: 8 }, large);
  const small = propose(command, 1000);
  assert.deepEqual(sequences(), [1, 9], "a small write waits behind one window at most");
  await carryOut(small);
  for (const id of ids.slice(0, 2)) await carryOut(id);
  assert.deepEqual(sequences(), [1, 9, 2, 3, 4], "the window grows while the link keeps up");
  await clock.advance(2 * electionTimeoutMs);
  for (const id of ids.slice(2, 4)) await carryOut(id);
  assert.deepEqual(sequences(), [1, 9, 2, 3, 4, 5], "the window shrinks when the link slows down");
  route.close();
});

test("a large proposal occupies the window after its request has timed out, until the leader changes", async () => {
  const { clock, sequences, propose, outcomes, route } = setUpFollower();
  propose(command, 4 * mebibyte);
  await clock.advance(8000);
  assert.deepEqual(outcomes, ["1 timed-out"]);
  propose(command, 4 * mebibyte);
  await clock.advance(1000);
  assert.deepEqual(sequences(), [1]);
  route.onRoleState(follower(3n));
  await clock.advance(0);
  assert.deepEqual(sequences(), [1, 2]);
  route.close();
});

test("a proposal larger than the in-flight limit is sent on its own", async () => {
  const { sequences, propose, carryOut, route } = setUpFollower();
  const first = propose(command, mebibyte);
  propose(command, 60 * mebibyte);
  assert.deepEqual(sequences(), [1]);
  await carryOut(first);
  assert.deepEqual(sequences(), [1, 2]);
  route.close();
});

test("a proposal rejected by a full leader is retried until shortly before its timeout", async () => {
  const { clock, route, answers, proposed, outcomes, propose } = setUp();
  route.onRoleState(follower(2n));
  answers.push({ kind: "forwarded", to: 2n, sequence: 1 });
  propose();
  for (let count = 0; count < 100; count++) answers.push({ kind: "rejected", reason: "uncommitted-full" });
  route.onRejections([{ sequence: 1, count: 1, reason: "uncommitted-full" }]);
  await clock.advance(5000);
  assert.deepEqual(outcomes, []);
  assert.ok(proposed.length > 10);
  await clock.advance(1500);
  assert.deepEqual(outcomes, ["1 too-many-requests"]);
});

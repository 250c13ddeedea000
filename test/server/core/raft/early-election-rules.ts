// Rules of early elections, which start on a hint that the leader has exited.
import assert from "node:assert/strict";
import type { RaftOptions } from "../../../../server/core/raft/config.ts";
import type { MemberId } from "../../../../server/core/raft/types.ts";
import { Group } from "./group.ts";
import type { Host } from "./host.ts";
import { addVoter, alone, append, change, changeEntry, id, message, type Rule, rule, take } from "./rule.ts";

const raft = { electionTicks: 100, heartbeatTicks: 10 } as const;
/** Enough for every voter to have had its turn, and far below the election timeout. */
const earlyTicks = 12;

/** Returns a group that member 1 leads in term 2. */
function groupOf(size: number, options: Partial<RaftOptions> = {}, learners: readonly MemberId[] = []): Group {
  const voters = Array.from({ length: size }, (_, at) => BigInt(at + 1));
  const group = new Group({ voters, learners, raft: { ...raft, ...options } });
  group.elect(1n);
  return group;
}

function hint(group: Group, ...ids: readonly MemberId[]): void {
  for (const each of ids) group.host(each).node.reportExited(1n);
}

/** Asserts that there is one leader, which the first election after member 1's has elected. */
function assertSuccessor(group: Group, expected?: MemberId): void {
  const [leader, ...others] = group.leaders.filter((each) => each !== 1n);
  assert(leader !== undefined && others.length === 0, `leaders: ${group.leaders}`);
  assert.equal(leader, expected ?? leader);
  const candidates = group.trace.flatMap(({ type, term, from }) => (type === "vote-request" && term > 2 ? from : []));
  assert.deepEqual(new Set(candidates), new Set([leader]));
  assert.equal(group.host(leader).node.status().term, 3);
}

/** Returns member 1, which follows member 2 in term 2 and suspects it. */
function suspecting(host: Host = alone({ raft })): Host {
  host.node.step(append(2n, 2, id(1, 1), []));
  assert.equal(host.node.reportExited(2n), true);
  host.settle();
  return host;
}

const preVote = (from: MemberId, term = 3) =>
  message("pre-vote-response", from, term, { granted: true, committed: id(0, 0) });

export const earlyElectionRules: readonly Rule[] = [
  rule("early election: one member is elected, in whatever order and however far apart the hints arrive", () => {
    for (const order of [
      [2n, 3n],
      [3n, 2n],
      [2n, 3n, 4n, 5n],
      [5n, 4n, 3n, 2n],
      [4n, 2n, 5n, 3n],
    ])
      for (const gapTicks of [0, 1, 2, 5]) {
        const group = groupOf(order.length + 1);
        group.host(1n).crash();
        for (const each of order) {
          hint(group, each);
          group.tick(gapTicks);
        }
        group.tick(earlyTicks);
        assertSuccessor(group);
      }
  }),

  rule("early election: of two members whose requests cross, only one becomes a candidate", () => {
    for (const size of [3, 5]) {
      const group = groupOf(size);
      const followers = [...group.hosts.keys()].slice(1);
      group.host(1n).crash();
      hint(group, ...followers);
      // Every member's turn comes before any request is delivered.
      for (const each of followers) for (let ticks = 0; ticks < earlyTicks; ticks++) group.host(each).node.tick();
      group.settle();
      assertSuccessor(group, 2n);
    }
  }),

  rule("early election: after a split vote, the first candidate retries well before the timeout", () => {
    for (const [behind, expected] of [
      [[], 2n],
      [[2n, 4n, 5n], 3n],
    ] as const) {
      const group = groupOf(5);
      for (const each of behind) group.cut(1n, each);
      group.propose(1n, "a");
      group.host(1n).crash();
      // Member 4 votes for member 2 and member 5 for member 3. The two learn of each other only as candidates.
      group.intercept = (sent) => {
        const link = `${sent.from}>${sent.to}`;
        if (sent.type === "pre-vote-request" && (sent.from > 3n || sent.to <= 3n)) return undefined;
        return sent.type === "vote-request" && ["2>5", "3>4"].includes(link) ? undefined : sent;
      };
      hint(group, 2n, 3n, 4n, 5n);
      for (let ticks = 0; ticks < 2; ticks++) group.host(3n).node.tick();
      group.settle();
      const roles = [2n, 3n].map((each) => group.host(each).node.status().role);
      assert.deepEqual(roles, ["candidate", "candidate"]);
      group.intercept = (sent) => sent;
      group.tick(raft.electionTicks / 5);
      assert.deepEqual([group.leaders, group.host(expected).node.status().term], [[expected], 4]);
    }
  }),

  rule("early election: voters take turns, not counting the leader and learners", () => {
    const group = new Group({ voters: [2n, 3n, 4n, 5n], learners: [1n], raft });
    group.elect(2n);
    for (const { node } of group.hosts.values()) node.reportExited(2n);
    group.intercept = () => undefined;
    group.trace.length = 0;
    const asking = [0, 2, 2].map((ticks) => {
      group.settle();
      group.tick(ticks);
      return [...new Set(group.trace.flatMap(({ type, from }) => (type === "pre-vote-request" ? from : [])))];
    });
    assert.deepEqual(asking, [[3n], [3n, 4n], [3n, 4n, 5n]]);
  }),

  rule("early election: the next voter takes over if the first is behind or down", () => {
    for (const size of [3, 5]) {
      const group = groupOf(size);
      group.cut(1n, 2n);
      group.propose(1n, "a");
      group.host(1n).crash();
      hint(group, ...[...group.hosts.keys()].slice(1));
      if (size === 5) group.host(2n).crash();
      group.tick(earlyTicks);
      assertSuccessor(group, 3n);
      assert.deepEqual(group.applied(3n), ["a"]);
    }
  }),

  rule("early election: hints on a minority change nothing, whatever their links to the leader", () => {
    for (const hinted of [[2n], [3n], [2n, 3n]])
      for (const broken of ["none", "to", "from", "both"]) {
        const group = groupOf(hinted.length * 2 + 1, {}, [9n]);
        for (const each of hinted) {
          if (broken === "to" || broken === "both") group.cut(each, 1n);
          if (broken === "from" || broken === "both") group.cut(1n, each);
        }
        for (let ticks = 0; ticks < 40; ticks++) {
          hint(group, ...hinted, 9n);
          group.tick();
        }
        for (const { node } of group.hosts.values())
          assert.deepEqual([node.status().term, node.status().leader], [2, 1n]);
      }
  }),

  rule("early election: a message from the leader ends the suspicion, so that false hints do not add up", () => {
    const group = groupOf(3);
    for (const each of [2n, 3n, 2n]) {
      hint(group, each);
      group.tick(earlyTicks);
    }
    assert.equal(group.host(1n).node.status().role, "leader");
  }),

  rule("early election: a suspecting follower keeps its reads and forwards proposals", () => {
    const group = groupOf(3);
    const { node, readStates } = group.host(2n);
    node.readIndex();
    hint(group, 2n);
    group.propose(2n, "a");
    assert.deepEqual([readStates.map(({ kind }) => kind), group.applied(2n)], [["confirmed"], ["a"]]);
  }),

  rule("early election: a live leader that a majority has replaced confirms no read and commits nothing", () => {
    const group = groupOf(3);
    group.isolate(1n);
    hint(group, 2n, 3n);
    group.settle();
    assert.deepEqual(group.leaders, [1n, 2n]);
    group.propose(2n, "new");
    group.host(1n).node.readIndex();
    group.propose(1n, "old");
    group.heal();
    group.tick(earlyTicks);
    assert.deepEqual(
      group.host(1n).readStates.map(({ kind }) => kind),
      ["dropped"],
    );
    assert.deepEqual(group.applied(1n), ["new"]);
  }),

  rule("early election: a hint is ignored if it names another member, or if pre-vote is disabled", () => {
    assert.equal(groupOf(3).host(2n).node.reportExited(3n), false);
    assert.equal(groupOf(3).host(1n).node.reportExited(1n), false);
    assert.equal(groupOf(3, { preVote: false }).host(2n).node.reportExited(1n), false);
  }),

  rule("early election: only pre-votes for the next term that arrive during this suspicion count", () => {
    const host = suspecting(alone({ voters: [1n, 2n, 3n, 4n, 5n], raft }));
    host.node.step(preVote(3n));
    suspecting(host);
    for (const response of [preVote(4n), preVote(5n, 2), preVote(5n, 4)]) host.node.step(response);
    assert.equal(host.node.status().role, "follower");
    host.node.step(preVote(5n));
    assert.equal(host.node.status().role, "candidate");
  }),

  rule("early election: learners and members with an unapplied configuration change do not ask", () => {
    const learner = suspecting(alone({ voters: [2n, 3n], learners: [1n], raft }));
    assert.deepEqual(take(learner, "pre-vote-request"), []);
    const host = alone({ log: [changeEntry(2, 2, change(addVoter(4n)))], raft });
    host.node.step(append(2n, 2, id(2, 2), [], 2));
    host.node.reportExited(2n);
    host.collect();
    assert.deepEqual(take(host, "pre-vote-request"), []);
  }),

  rule("early election: if the other voter gets no hint, a leader is elected after the timeout", () => {
    const group = groupOf(3);
    group.host(1n).crash();
    hint(group, 2n);
    group.tick(raft.electionTicks - 1);
    assert.deepEqual(group.leaders, []);
    group.tick(raft.electionTicks + 1);
    assertSuccessor(group);
  }),
];

// Rules for membership changes and leadership transfer: Raft §6; dissertation §3.10 and chapter 4.
import assert from "node:assert/strict";
import type { ConfChange } from "../../../../server/core/raft/conf-change.ts";
import { type MemberId, noBytes } from "../../../../server/core/raft/types.ts";
import { Group } from "./group.ts";
import {
  addLearner,
  addVoter,
  alone,
  append,
  change,
  changeEntry,
  encode,
  id,
  lead,
  message,
  type Rule,
  remove,
  rule,
  take,
} from "./rule.ts";

const voters: readonly MemberId[] = [1n, 2n, 3n];
const accepted = (from: MemberId, term: number, index: number) =>
  message("append-accepted", from, term, { index, commit: 0 });

function changeAndSettle(group: Group, what: ConfChange): void {
  const [leader] = group.leaders;
  assert(leader !== undefined);
  assert.equal(group.host(leader).node.proposeConfChange(what).kind, "accepted");
  group.settle();
  group.tick(2);
}

export const memberRules: readonly Rule[] = [
  rule("§4.1: a leader proposes no membership change before it has applied an entry of its term", () => {
    const host = alone();
    const term = lead(host);
    host.settle();
    const what = change(addVoter(4n));
    assert.deepEqual(host.node.proposeConfChange(what), { kind: "rejected", reason: "leader-not-ready" });
    host.node.step(accepted(2n, term, 2));
    host.collect();
    assert.deepEqual(host.node.proposeConfChange(what), { kind: "rejected", reason: "leader-not-ready" });
    host.settle();
    assert.equal(host.node.proposeConfChange(what).kind, "accepted");
  }),

  rule("§4.1: one membership change at a time, from proposal to application", () => {
    const host = alone();
    const term = lead(host);
    host.settle();
    host.node.step(accepted(2n, term, 2));
    host.settle();
    assert.equal(host.node.proposeConfChange(change(addVoter(4n))).kind, "accepted");
    const second = change(addVoter(5n));
    assert.deepEqual(host.node.proposeConfChange(second), { kind: "rejected", reason: "conf-change-in-flight" });
    host.settle();
    host.node.step(accepted(2n, term, 3));
    host.collect();
    assert.deepEqual(host.node.proposeConfChange(second), { kind: "rejected", reason: "conf-change-in-flight" });
    host.settle();
    assert.equal(host.node.proposeConfChange(second).kind, "accepted");
  }),

  rule("an invalid configuration change is rejected before it is appended", () => {
    const group = new Group({ voters: [1n], learners: [2n] });
    group.elect(1n);
    const { node } = group.host(1n);
    const last = node.status().lastIndex;
    for (const what of [change(remove(1n)), change(addLearner(1n))])
      assert.deepEqual(node.proposeConfChange(what), { kind: "rejected", reason: "conf-change-invalid" });
    assert.equal(node.status().lastIndex, last);
  }),

  rule("§4.2.1: a newcomer with an empty disk catches up as a learner and is promoted", () => {
    const group = new Group({ voters });
    group.elect(1n);
    group.propose(1n, "a");
    group.host(1n).compact();
    group.join(4n);
    changeAndSettle(group, change(addLearner(4n)));
    group.propose(1n, "b");
    assert.deepEqual(group.host(4n).applied.confState, group.host(1n).applied.confState);
    assert.deepEqual(group.applied(4n).at(-1), "b");
    // A learner is not counted.
    group.isolate(2n);
    group.isolate(3n);
    group.propose(1n, "c");
    assert.deepEqual(group.applied(1n).at(-1), "b");
    group.heal();
    group.tick(2);
    changeAndSettle(group, change(addVoter(4n)));
    assert.deepEqual(group.host(4n).applied.confState.voters, [1n, 2n, 3n, 4n]);
    assert.equal(group.host(4n).node.status().lastIndex, group.host(1n).node.status().lastIndex);
  }),

  rule("§4.2.2: a leader that removes itself commits that, hands over, and there is no gap", () => {
    const group = new Group({ voters });
    group.elect(1n);
    changeAndSettle(group, change(remove(1n)));
    assert.equal(group.host(1n).node.status().role, "follower");
    assert.equal(group.leaders.length, 1, "expected a new leader before the election timeout");
    assert.deepEqual(group.host(1n).applied.confState.voters, [2n, 3n]);
    const [leader] = group.leaders;
    group.host(1n).crash();
    group.propose(leader as MemberId, "after");
    assert.deepEqual(group.applied(2n), ["after"]);
  }),

  rule("a leader that removes itself stays leader until the others have durably recorded the commit", () => {
    const group = new Group({ voters: [1n, 2n] });
    group.elect(1n);
    // 2 appends the entry but does not learn that it is committed.
    group.intercept = (sent) =>
      (sent.type === "append" || sent.type === "heartbeat") && sent.to === 2n ? { ...sent, commit: 0 } : sent;
    group.host(1n).node.proposeConfChange(change(remove(1n)));
    group.tick(3);
    assert.deepEqual(group.host(1n).applied.confState.voters, [2n]);
    assert.equal(group.host(1n).node.status().role, "leader");
    assert.deepEqual(group.host(1n).node.propose(encode("late")), { kind: "rejected", reason: "no-leader" });
    group.intercept = (sent) => sent;
    group.tick(3);
    assert.equal(group.host(1n).node.status().role, "follower");
    group.host(1n).crash();
    group.host(2n).crash();
    group.host(2n).start();
    group.tick(30);
    assert.deepEqual(group.leaders, [2n]);
  }),

  rule("a removed member helps the remaining ones learn that its removal is committed", () => {
    const group = new Group({ voters: [1n, 2n] });
    group.elect(1n);
    group.intercept = (sent) =>
      (sent.type === "append" || sent.type === "heartbeat") && sent.to === 2n ? { ...sent, commit: 0 } : sent;
    group.host(1n).node.proposeConfChange(change(remove(1n)));
    group.settle();
    // It crashes and loses leadership. Its log is longer than the other member's, so it denies its vote.
    group.isolate(1n);
    group.host(1n).flush();
    group.host(1n).crash();
    group
      .host(1n)
      .disk.append([{ term: 2, index: group.host(1n).disk.lastIndex() + 1, kind: "normal", data: noBytes }]);
    group.host(1n).start();
    group.heal();
    group.intercept = (sent) => sent;
    group.tick(60);
    assert.deepEqual(group.leaders, [2n]);
    assert.deepEqual(group.host(2n).applied.confState.voters, [2n]);
  }),

  rule("a configuration change is applied and announced only once its commit is durable", () => {
    const host = alone();
    const term = lead(host);
    host.settle();
    host.node.step(accepted(2n, term, 2));
    host.settle();
    host.node.proposeConfChange(change(remove(3n)));
    host.settle();
    host.outgoing = [];
    host.node.step(accepted(2n, term, 3));
    host.collect();
    assert.deepEqual([host.node.status().commit, host.toApply], [3, []]);
    assert.deepEqual(
      host.saves.map(({ hardState }) => hardState.commit),
      [3],
    );
    assert.deepEqual(
      take(host, "append").filter(({ commit }) => commit > 2),
      [],
    );
    host.completeSaves();
    host.collect();
    assert.deepEqual(
      host.toApply.map(({ index }) => index),
      [3],
    );
    // 3 receives the commit of its removal before its progress is dropped.
    host.settle();
    assert.deepEqual(
      new Set(
        take(host, "append")
          .filter(({ commit }) => commit === 3)
          .map(({ to }) => to),
      ),
      new Set([2n]),
    );
  }),

  rule("a change found while a snapshot is being installed is applied to the membership before it", () => {
    const host = alone();
    const log = [changeEntry(2, 2, change(addVoter(4n)))];
    host.node.step(append(2n, 2, id(1, 1), log, 2));
    for (let i = 0; i < 2; i++) {
      host.collect();
      host.completeSaves();
    }
    host.collect();
    assert.deepEqual(
      host.toApply.map(({ index }) => index),
      [2],
    );
    const confState = { ...host.applied.confState, voters: [1n, 2n, 4n] };
    host.node.step(message("snapshot", 2n, 2, { snapshot: { ...id(2, 9), confState } }));
    host.collect();
    host.applyNext();
    assert.deepEqual(host.applied.confState.voters, [1n, 2n, 3n, 4n]);
    host.settle();
    assert.deepEqual(host.node.status().confState.voters, [1n, 2n, 4n]);
  }),

  rule("§4.2.3: requests from a removed member are ignored", () => {
    const group = new Group({ voters: [1n, 2n, 3n, 4n] });
    group.elect(1n);
    group.isolate(4n);
    changeAndSettle(group, change(remove(4n)));
    group.heal();
    const { term } = group.host(1n).node.status();
    group.trace.length = 0;
    group.tick(60);
    const asked = group.trace.filter(({ from }) => from === 4n);
    assert(asked.some(({ type }) => type === "pre-vote-request"));
    assert.deepEqual(
      group.trace.filter(({ from, to }) => to === 4n && from !== 4n),
      [],
    );
    assert.deepEqual([group.leaders, group.host(1n).node.status().term], [[1n], term]);
    // Even a request with a high term or the transfer flag is ignored.
    group.host(2n).node.step({ type: "vote-request", from: 4n, to: 2n, term: 99, last: id(98, 99), transfer: true });
    group.settle();
    assert.equal(group.host(2n).node.status().term, term);
  }),

  rule("§3.10: the transferee is brought up to date and then becomes leader", () => {
    const group = new Group({ voters });
    group.elect(1n);
    group.isolate(3n);
    group.propose(1n, "a");
    group.heal();
    assert.deepEqual(group.host(1n).node.transferLeader(3n), { kind: "accepted" });
    group.tick(3);
    assert.deepEqual(group.leaders, [3n]);
    assert.deepEqual(group.applied(3n), ["a"]);
  }),

  rule("§3.10: proposals are rejected during a transfer and accepted again after an election timeout", () => {
    const group = new Group({ voters });
    group.elect(1n);
    group.isolate(3n);
    const { node } = group.host(1n);
    node.transferLeader(3n);
    group.tick(9);
    assert.equal(node.status().transferee, 3n);
    assert.deepEqual(node.propose(encode("a")), { kind: "rejected", reason: "leader-transfer" });
    group.tick(1);
    assert.equal(node.status().transferee, undefined);
    group.propose(1n, "a");
    assert.deepEqual(group.applied(2n), ["a"]);
  }),

  rule("a departing leader transfers to the most up-to-date responsive voter", () => {
    const group = new Group({ voters: [1n, 2n, 3n, 4n], learners: [5n] });
    group.elect(1n);
    const { node } = group.host(1n);
    // Both followers are up to date, but only one responds.
    group.isolate(2n);
    group.tick(4);
    assert.equal(node.bestTransferee, 3n);
    group.isolate(3n);
    group.propose(1n, "a");
    assert.equal(node.bestTransferee, 4n);
    group.tick(9);
    assert.deepEqual(node.transferLeader(2n), { kind: "rejected", reason: "not-ready" });
    assert.equal(group.host(4n).node.bestTransferee, undefined);
  }),

  rule("leadership is not handed to a member that waits for a snapshot", () => {
    const group = new Group({ voters });
    group.elect(1n);
    group.isolate(3n);
    for (let i = 0; i < 3; i++) group.propose(1n, `${i}`);
    group.host(1n).compact();
    group.heal();
    // The snapshot is still in flight.
    const { node } = group.host(1n);
    group.intercept = (sent) => {
      if (sent.type === "snapshot") {
        assert.deepEqual(node.transferLeader(3n), { kind: "rejected", reason: "not-ready" });
        group.isolate(2n);
        assert.equal(node.bestTransferee, 2n);
      }
      return sent;
    };
    group.tick(2);
    assert.equal(group.trace.filter(({ type }) => type === "snapshot").length, 1);
    group.heal();
    group.tick(2);
    assert.deepEqual(node.transferLeader(3n), { kind: "accepted" });
  }),

  rule("a transfer ends when its target is removed, and a new one replaces it", () => {
    const group = new Group({ voters });
    group.elect(1n);
    group.isolate(3n);
    const { node } = group.host(1n);
    assert.equal(node.proposeConfChange(change(remove(3n))).kind, "accepted");
    node.transferLeader(3n);
    assert.equal(node.status().transferee, 3n);
    group.settle();
    assert.equal(node.status().transferee, undefined);
    node.transferLeader(2n);
    group.settle();
    assert.deepEqual(group.leaders, [2n]);
  }),

  rule("leadership is handed only to another voter, by the leader", () => {
    const group = new Group({ voters: [1n, 2n], learners: [3n] });
    group.elect(1n);
    const rejection = (from: MemberId, target: MemberId) => {
      const outcome = group.host(from).node.transferLeader(target);
      return outcome.kind === "rejected" ? outcome.reason : "accepted";
    };
    assert.deepEqual(
      [rejection(1n, 1n), rejection(1n, 3n), rejection(1n, 9n), rejection(2n, 1n)],
      ["already-leader", "not-voter", "unknown-member", "not-leader"],
    );
  }),
];

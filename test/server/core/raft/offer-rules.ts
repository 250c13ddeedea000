// Rules for commit offers, with which a follower commits together with the leader.
import assert from "node:assert/strict";
import type { MemberId } from "../../../../server/core/raft/types.ts";
import type { Host } from "./host.ts";
import {
  addLearner,
  alone,
  append,
  change,
  encode,
  entriesOf,
  entry,
  id,
  type LoneOptions,
  lead,
  message,
  type Rule,
  rule,
  take,
} from "./rule.ts";

const raft = { holdCommits: true, acceptsOffers: () => true, heartbeatTicks: 3 };

const accepted = (from: MemberId, term: number, index: number) =>
  message("append-accepted", from, term, { index, commit: 0 });

/**
 * Member 1 leads. All members have its no-op (entry 2) and know that it is committed. Except for the `unwatched`, they have
 * asked for that commit, more than a heartbeat interval ago.
 */
function leading(
  options: LoneOptions = {},
  unwatched: readonly MemberId[] = [],
): { readonly host: Host; readonly term: number } {
  const host = alone({ ...options, raft: { ...raft, ...options.raft } });
  const term = lead(host);
  host.settle();
  for (const { id: member } of host.node.status().progress.slice(1)) {
    host.node.step(accepted(member, term, 2));
    if (!unwatched.includes(member)) host.node.step(message("commit-request", member, term, { index: 2 }));
  }
  host.node.announceCommit(2);
  host.settle();
  for (let i = 0; i <= raft.heartbeatTicks; i++) host.node.tick();
  host.settle();
  host.outgoing = [];
  return { host, term };
}

/** Removes the sent offers, and returns the recipient and index of each. */
const offers = (host: Host): readonly string[] => take(host, "commit-offer").map(({ to, index }) => `${to}: ${index}`);

function write(host: Host, text = "a"): readonly string[] {
  host.node.propose(encode(text));
  host.settle();
  return offers(host);
}

function tick(host: Host, term: number, count: number): void {
  for (let i = 0; i < count; i++) {
    host.node.tick();
    for (const from of [2n, 3n]) host.node.step(message("heartbeat-response", from, term, { round: 0, commit: 0 }));
    host.settle();
  }
}

export const offerRules: readonly Rule[] = [
  rule("a leader offers an entry once it is durable, and does not send its commit index afterwards", () => {
    const { host, term } = leading();
    host.node.propose(encode("a"));
    host.collect();
    host.node.step(accepted(2n, term, 2));
    host.collect();
    assert.deepEqual(offers(host), []);
    host.settle();
    assert.deepEqual(offers(host), ["2: 3", "3: 3"]);
    host.outgoing = [];
    host.node.step(accepted(2n, term, 3));
    host.settle();
    assert.equal(host.node.heldCommit, undefined);
    assert.deepEqual(host.outgoing, []);
  }),

  rule("a leader offers only to a voter with which it is a quorum, and only if all members understand offers", () => {
    assert.deepEqual(write(leading({ voters: [1n, 2n] }).host), ["2: 3"]);
    assert.deepEqual(write(leading({ voters: [1n, 2n, 3n, 4n] }).host), []);
    assert.deepEqual(write(leading({ voters: [1n, 2n, 3n, 4n, 5n] }).host), []);
    assert.deepEqual(write(leading({ learners: [4n] }).host), ["2: 3", "3: 3"]);
    assert.deepEqual(write(leading({ raft: { acceptsOffers: (member) => member === 3n } }).host), []);
    assert.deepEqual(write(leading({ learners: [4n], raft: { acceptsOffers: (member) => member !== 4n } }).host), []);
  }),

  rule("an offer ends before a configuration change until that is applied", () => {
    const { host, term } = leading();
    host.node.propose(encode("a"));
    host.node.proposeConfChange(change(addLearner(4n)));
    assert.deepEqual(write(host), ["2: 3", "3: 3"]);
    tick(host, term, 1);
    assert.deepEqual(offers(host), []);
    host.node.step(accepted(2n, term, 4));
    host.settle();
    assert.deepEqual(offers(host), ["2: 5", "3: 5"]);
  }),

  rule("a follower commits the offered entries that are durable on its own disk", () => {
    const host = alone();
    host.node.step(append(2n, 2, id(1, 1), entriesOf(2, 2, 2)));
    host.node.step(message("commit-offer", 2n, 2, { index: 3 }));
    host.collect();
    assert.equal(host.node.status().commit, 1);
    host.settle();
    assert.equal(host.node.status().commit, 3);
    host.node.step(message("commit-offer", 2n, 2, { index: 9 }));
    assert.equal(host.node.status().commit, 4);
  }),

  rule("an offer commits no entry of an earlier term, which the leader may not have", () => {
    const host = alone({ log: entriesOf(2, 2) });
    host.node.step(append(2n, 3, id(1, 1), []));
    host.node.step(message("commit-offer", 2n, 3, { index: 3 }));
    host.settle();
    assert.equal(host.node.status().commit, 1);
    host.node.step(append(2n, 3, id(2, 2), [entry(3, 3)]));
    host.settle();
    assert.equal(host.node.status().commit, 3);
  }),

  rule("an offer ends with its term", () => {
    const host = alone();
    host.node.step(append(2n, 2, id(1, 1), []));
    host.node.step(message("commit-offer", 2n, 2, { index: 2 }));
    host.node.step(append(3n, 3, id(1, 1), entriesOf(3)));
    host.settle();
    assert.equal(host.node.status().commit, 1);
  }),

  rule("the read index covers the offered entries, for the leader, a voter and a learner", () => {
    const { host, term } = leading({ learners: [4n] });
    write(host);
    host.node.readIndex();
    for (const from of [3n, 4n]) host.node.step(message("read-request", from, term, { session: 7, id: 1 }));
    host.settle();
    host.node.step(message("heartbeat-response", 3n, term, { round: 1, commit: 0 }));
    host.settle();
    assert.equal(host.node.status().commit, 2);
    assert.deepEqual(host.readStates, [{ kind: "confirmed", id: 1, index: 3, term }]);
    assert.deepEqual(
      take(host, "read-response").map(({ to, index }) => `${to}: ${index}`),
      ["3: 3", "4: 3"],
    );
  }),

  rule("the read index covers the entries that were offered before the term's first commit", () => {
    const host = alone({ log: entriesOf(2), raft });
    const term = lead(host);
    for (const from of [2n, 3n]) {
      host.node.step(accepted(from, term, 2));
      host.node.step(message("commit-request", from, term, { index: 2 }));
    }
    assert.deepEqual(write(host), ["2: 4", "3: 4"]);
    host.node.readIndex();
    host.node.step(accepted(3n, term, 3));
    host.settle();
    host.node.step(message("heartbeat-response", 3n, term, { round: 1, commit: 0 }));
    host.settle();
    assert.deepEqual(host.readStates, [{ kind: "confirmed", id: 1, index: 4, term }]);
  }),

  rule("reads do not wait for a bulk transfer, because it is not offered", () => {
    const { host, term } = leading();
    assert.deepEqual(write(host, "a".repeat(100_000)), []);
    host.node.step(message("read-request", 3n, term, { session: 7, id: 1 }));
    host.settle();
    assert.equal(take(host, "read-response")[0]?.index, 2);
  }),

  rule("after a follower has lagged for a heartbeat interval, there are no offers for an election timeout", () => {
    const { host, term } = leading();
    write(host);
    host.node.step(accepted(2n, term, 3));
    tick(host, term, 6);
    host.node.step(accepted(3n, term, 3));
    assert.deepEqual(write(host), []);
    for (const from of [2n, 3n]) host.node.step(accepted(from, term, 4));
    tick(host, term, 10);
    assert.deepEqual(write(host), ["2: 5", "3: 5"]);
  }),

  rule("while one follower is unreachable or catches up, reads do not depend on the disk of the other", () => {
    const { host, term } = leading();
    host.node.reportUnreachable(3n);
    assert.deepEqual(write(host), []);
    host.node.step(message("read-request", 2n, term, { session: 7, id: 1 }));
    host.settle();
    assert.equal(take(host, "read-response")[0]?.index, 2);
  }),

  rule("a follower that has never asked for a commit gets offers only for its own proposals", () => {
    const { host, term } = leading({}, [3n]);
    assert.deepEqual(write(host), ["2: 3"]);
    const proposals = [{ kind: "normal", data: encode("a") }] as const;
    host.node.step(message("propose", 3n, term, { session: 7, sequence: 1, proposals }));
    host.settle();
    assert.deepEqual(offers(host), ["3: 3", "3: 4"]);
    tick(host, term, 1);
    assert.deepEqual(offers(host), ["2: 4"]);
    tick(host, term, 1);
    assert.deepEqual(write(host), ["2: 5"]);
  }),

  rule("within a tick, only a follower that waits for commits gets further offers", () => {
    const { host, term } = leading();
    assert.deepEqual(write(host), ["2: 3", "3: 3"]);
    assert.deepEqual(write(host), []);
    const proposals = [{ kind: "normal", data: encode("a") }] as const;
    host.node.step(message("propose", 3n, term, { session: 7, sequence: 1, proposals }));
    host.settle();
    assert.deepEqual(offers(host), ["3: 4", "3: 5"]);
    host.node.step(message("commit-request", 2n, term, { index: 3 }));
    host.settle();
    assert.deepEqual(offers(host), ["2: 5"]);
    assert.deepEqual(write(host), ["2: 6"]);
  }),
];

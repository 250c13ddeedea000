// ReadIndex rules: dissertation §6.4.
import assert from "node:assert/strict";
import type { ConfChange } from "../../../../server/core/raft/conf-change.ts";
import { bootstrapSnapshot } from "../../../../server/core/raft/config.ts";
import type { MemberId } from "../../../../server/core/raft/types.ts";
import { Group } from "./group.ts";
import { Host } from "./host.ts";
import {
  addVoter,
  alone,
  append,
  change,
  entriesOf,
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
const answered = (from: MemberId, term: number, round: number) =>
  message("heartbeat-response", from, term, { round, commit: 0 });

/** Member 1 leads and has committed its no-op. */
function leading(learners: readonly MemberId[] = []): { readonly host: Host; readonly term: number } {
  const host = alone({ learners });
  const term = lead(host);
  host.settle();
  host.node.step(accepted(2n, term, 2));
  host.settle();
  host.outgoing = [];
  return { host, term };
}

function ask(host: Host): number {
  const outcome = host.node.readIndex();
  assert(outcome.kind === "accepted");
  return outcome.id;
}

/** The round that the last heartbeats carried. */
function roundOf(host: Host): number {
  host.settle();
  return take(host, "heartbeat").at(-1)?.round ?? -1;
}

const subsetsOf = (ids: readonly MemberId[]): MemberId[][] =>
  ids.reduce<MemberId[][]>((subsets, member) => subsets.flatMap((subset) => [subset, [...subset, member]]), [[]]);

/**
 * Leader 1 proposes `confChange`. After `delivered` messages, the members of `far` are partitioned from the others and try
 * to take over. Then every member reads. `isDeposed` means that member 1 still leads, but has missed a commit.
 */
function readAcrossPartition(
  group: Group,
  confChange: ConfChange | undefined,
  delivered: number,
  far: readonly MemberId[],
): { readonly isDeposed: boolean; readonly isChangeComplete: boolean } {
  let count = 0;
  group.intercept = (sent) =>
    count++ < delivered || far.includes(sent.from) === far.includes(sent.to) ? sent : undefined;
  if (confChange !== undefined) group.host(1n).node.proposeConfChange(confChange);
  group.settle();
  const isChangeComplete = count <= delivered;
  count = delivered;
  for (const to of far) {
    group.host(to).node.step({ type: "timeout-now", from: 1n, to, term: 2 });
    group.settle();
  }
  const hosts = [...group.hosts.values()];
  const committed = Math.max(...hosts.map(({ node }) => node.status().commit));
  for (const { node } of hosts) node.readIndex();
  group.settle();
  for (const host of hosts) {
    const isStale = host.readStates.some((state) => state.kind === "confirmed" && state.index < committed);
    const scenario = `${hosts.length} members, ${confChange?.kind} ${confChange?.id}, [${far}] cut after ${delivered} messages`;
    assert(!isStale, `stale read at member ${host.id}: ${scenario}`);
  }
  const isDeposed = group.leaders.includes(1n) && group.host(1n).node.status().commit < committed;
  return { isDeposed, isChangeComplete };
}

export const readRules: readonly Rule[] = [
  rule("§6.4: a read is answered after a quorum has answered a round that began after it", () => {
    const { host, term } = leading();
    const read = ask(host);
    const round = roundOf(host);
    assert.deepEqual(host.readStates, []);
    host.node.step(answered(3n, term, round));
    host.settle();
    assert.deepEqual(host.readStates, [{ kind: "confirmed", id: read, index: 2, term: 2 }]);
  }),

  rule("§6.4: a deposed leader that is unaware of it confirms no read", () => {
    const group = new Group({ voters });
    group.elect(1n);
    group.propose(1n, "a");
    group.isolate(1n);
    ask(group.host(1n));
    group.settle();
    group.host(2n).node.step({ type: "timeout-now", from: 1n, to: 2n, term: 2 });
    group.settle();
    group.propose(2n, "b");
    assert.equal(group.host(1n).node.status().role, "leader");
    group.settle();
    assert.deepEqual(group.host(1n).readStates, []);
    group.heal();
    group.tick(3);
    assert.deepEqual(group.host(1n).readStates, [{ kind: "dropped", id: 1 }]);
  }),

  rule("§6.4, step 1: a new leader answers no read before it has committed an entry of its term", () => {
    // A former leader committed up to index 3, but this member's commit index is 1.
    const host = alone({ log: entriesOf(2, 2) });
    const term = lead(host);
    const read = ask(host);
    const round = Math.max(roundOf(host), 1);
    for (const from of [2n, 3n]) host.node.step(answered(from, term, round));
    host.settle();
    assert.deepEqual(host.readStates, []);
    host.node.step(accepted(2n, term, 4));
    host.node.step(answered(2n, term, roundOf(host)));
    host.settle();
    assert.deepEqual(host.readStates, [{ kind: "confirmed", id: read, index: 4, term: 3 }]);
  }),

  rule("answers to a round from before a read confirm nothing for it, however late they come", () => {
    const { host, term } = leading();
    ask(host);
    const early = roundOf(host);
    const late = ask(host);
    host.node.step(answered(2n, term, early));
    host.settle();
    assert.deepEqual(
      host.readStates.map(({ id: read }) => read),
      [late - 1],
    );
    host.node.step(answered(2n, term, early));
    host.node.step(answered(3n, term, early));
    // A response to a round that was never started does not confirm it either.
    host.node.step(answered(3n, term, early + 100));
    host.settle();
    assert.equal(host.readStates.length, 1);
    host.node.step(answered(3n, term, early + 1));
    host.settle();
    assert.deepEqual(
      host.readStates.map(({ id: read }) => read),
      [late - 1, late],
    );
  }),

  rule("the reads of one turn share a round, and heartbeats repeat a round that was lost", () => {
    const { host, term } = leading();
    for (let i = 0; i < 1000; i++) ask(host);
    host.settle();
    const heartbeats = take(host, "heartbeat");
    assert.equal(heartbeats.length, 2);
    host.node.tick();
    host.settle();
    const again = take(host, "heartbeat");
    assert.deepEqual(
      again.map(({ round }) => round),
      heartbeats.map(({ round }) => round),
    );
    host.node.step(answered(2n, term, again[0]?.round ?? 0));
    host.settle();
    assert.equal(host.readStates.length, 1000);
  }),

  rule("pending reads are dropped when leadership is lost, and not confirmed in a later term", () => {
    const { host, term } = leading([4n]);
    const read = ask(host);
    host.node.step(message("read-request", 4n, term, { session: 5, id: 1 }));
    roundOf(host);
    host.node.step(append(3n, term + 1, id(term, 2), []));
    host.settle();
    assert.deepEqual(host.readStates, [{ kind: "dropped", id: read }]);
    for (let ticks = 0; ticks < 30; ticks++) host.node.tick();
    const next = lead(host);
    host.settle();
    host.node.step(accepted(2n, next, host.node.status().lastIndex));
    ask(host);
    host.node.step(answered(2n, next, roundOf(host)));
    host.settle();
    assert.deepEqual(take(host, "read-response"), []);
    assert.equal(host.readStates.length, 2);
  }),

  rule("a follower forwards reads with unique IDs and retries lost requests", () => {
    const group = new Group({ voters });
    assert.deepEqual(group.host(2n).node.readIndex(), { kind: "rejected", reason: "no-leader" });
    group.elect(1n);
    group.propose(1n, "a");
    const reads = [ask(group.host(2n)), ask(group.host(2n))];
    assert.equal(new Set(reads).size, 2);
    let lost = 0;
    group.intercept = (sent) => (sent.type === "read-response" && ++lost <= 2 ? undefined : sent);
    group.settle();
    assert.deepEqual(group.host(2n).readStates, []);
    group.tick(5);
    assert.deepEqual(
      group.host(2n).readStates,
      reads.map((read) => ({ kind: "confirmed", id: read, index: 3, term: 2 })),
    );
    assert.equal(lost, 3);
  }),

  rule("a doubled or late answer to an old read confirms no newer one, not even after a restart", () => {
    const host = alone();
    host.node.step(append(2n, 2, id(1, 1), []));
    ask(host);
    host.settle();
    const [request] = take(host, "read-request");
    assert(request !== undefined);
    const answer = message("read-response", 2n, 2, { session: request.session, id: request.id, index: 5 });
    host.node.step(answer);
    host.settle();
    assert.equal(host.readStates.length, 1);
    ask(host);
    host.settle();
    host.node.step(answer);
    host.settle();
    assert.equal(host.readStates.length, 1);
    host.crash();
    host.start();
    host.node.step(append(2n, 2, id(1, 1), []));
    ask(host);
    host.settle();
    host.node.step(answer);
    host.settle();
    assert.deepEqual(host.readStates, []);
  }),

  rule("a follower's reads are dropped when it loses its leader", () => {
    const host = alone();
    host.node.step(append(2n, 2, id(1, 1), []));
    const read = ask(host);
    for (let ticks = 0; ticks < 30; ticks++) host.node.tick();
    host.settle();
    assert.deepEqual(host.readStates, [{ kind: "dropped", id: read }]);
  }),

  rule("a follower's read takes two messages if the follower and the leader are a quorum", () => {
    const group = new Group({ voters });
    group.elect(1n);
    group.trace.length = 0;
    const read = ask(group.host(2n));
    group.settle();
    assert.deepEqual(
      group.trace.map(({ type }) => type),
      ["read-request", "read-response"],
    );
    assert.deepEqual(group.host(2n).readStates, [{ kind: "confirmed", id: read, index: 2, term: 2 }]);
  }),

  rule("a follower's read waits for the first commit of the term", () => {
    const host = alone({ log: entriesOf(2, 2) });
    const term = lead(host);
    host.node.step(message("read-request", 2n, term, { session: 5, id: 1 }));
    host.settle();
    host.node.step(accepted(2n, term, 4));
    host.node.step(answered(2n, term, roundOf(host)));
    host.settle();
    assert.deepEqual(
      take(host, "read-response").map(({ index }) => index),
      [4],
    );
  }),

  rule("a read request of another term gets no response", () => {
    for (const offset of [-1, 1]) {
      const { host, term } = leading();
      host.node.step(message("read-request", 2n, term + offset, { session: 5, id: 1 }));
      host.settle();
      assert.deepEqual(take(host, "read-response"), []);
    }
  }),

  rule("learners cannot confirm a read", () => {
    const group = new Group({ voters: [1n, 2n], learners: [3n] });
    group.elect(1n);
    group.isolate(2n);
    ask(group.host(1n));
    group.tick(2);
    assert.deepEqual(group.host(1n).readStates, []);
  }),

  rule("reads that wait are limited", () => {
    const host = new Host({ id: 1n, bootstrap: bootstrapSnapshot(voters), raft: { maxReads: 3 } });
    lead(host);
    for (let i = 0; i < 3; i++) ask(host);
    assert.deepEqual(host.node.readIndex(), { kind: "rejected", reason: "too-many-reads" });
  }),
];

/** Slower than the other rules, so mutants face it last. */
export const readSweeps: readonly Rule[] = [
  rule("no read is stale, whichever members are partitioned during a configuration change", () => {
    const learner = 9n;
    const changes = [undefined, ...[addVoter(learner), remove(1n), remove(2n)].map(change)];
    // A member with a slow disk reads under the old configuration, in which it still trusts a removed leader.
    const variants = changes.flatMap((confChange) => [false, true].map((isLagging) => ({ confChange, isLagging })));
    let deposed = 0;
    for (let size = 2; size <= 4; size++) {
      const ids = Array.from({ length: size }, (_, index) => BigInt(index + 1));
      for (const far of subsetsOf([...ids.slice(1), learner])) {
        for (const { confChange, isLagging } of variants) {
          for (let delivered = 0, isLast = false; !isLast; delivered++) {
            const group = new Group({ voters: ids, learners: [learner] });
            group.elect(1n);
            if (isLagging) group.slowDisks.add(2n);
            const { isDeposed, isChangeComplete } = readAcrossPartition(group, confChange, delivered, far);
            if (isDeposed) deposed++;
            isLast = isChangeComplete;
          }
        }
      }
    }
    assert(deposed >= 100, `only ${deposed} scenarios had a deposed leader`);
  }),
];

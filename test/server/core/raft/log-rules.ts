// Log replication rules: Raft §5.3, §5.4; dissertation §10.2.1 (asynchronous writes); flow control.
import assert from "node:assert/strict";
import { entrySizeBytes, type MemberId } from "../../../../server/core/raft/types.ts";
import { Group } from "./group.ts";
import { alone, append, encode, entriesOf, entry, id, lead, message, type Rule, rule, take, termsOf } from "./rule.ts";

const voters: readonly MemberId[] = [1n, 2n, 3n];
const accepted = (from: MemberId, term: number, index: number) =>
  message("append-accepted", from, term, { index, commit: 0 });

/** Creates a leaderless group whose members have logs with the given terms. */
function groupWithLogs(logs: readonly (readonly number[])[], term: number): Group {
  const group = new Group({ voters: logs.map((_terms, i) => BigInt(i + 1)) });
  for (const [i, terms] of logs.entries()) {
    const host = group.host(BigInt(i + 1));
    host.crash();
    host.disk.append(entriesOf(...terms));
    host.disk.hardState = { term, vote: undefined, commit: 1 };
    host.start();
  }
  return group;
}

export const logRules: readonly Rule[] = [
  rule("§5.3: an entry is committed when a majority holds it, and then applied in order everywhere", () => {
    for (const size of [1, 2, 3, 4, 5]) {
      const members = Array.from({ length: size }, (_, i) => BigInt(i + 1));
      const group = new Group({ voters: members });
      group.elect(1n);
      for (let i = 0; i < 5; i++) group.propose(1n, `entry ${i}`);
      for (const member of members)
        assert.deepEqual(group.applied(member), ["entry 0", "entry 1", "entry 2", "entry 3", "entry 4"]);
    }
  }),

  rule("§5.3: a follower accepts entries only after a matching previous entry", () => {
    for (const [previous, isTaken] of [
      [id(1, 1), true],
      [id(2, 2), true],
      [id(3, 3), true],
      [id(2, 3), false],
      [id(3, 4), false],
      [id(9, 9), false],
    ] as const) {
      const host = alone({ log: entriesOf(2, 3) });
      host.node.step(append(2n, 9, previous, [entry(9, previous.index + 1)]));
      host.settle();
      assert.equal(take(host, "append-accepted").length, isTaken ? 1 : 0, `${previous.term}/${previous.index}`);
      assert.equal(take(host, "append-rejected").length, isTaken ? 0 : 1);
    }
  }),

  rule("§5.3: conflicting entries are overwritten and other entries are kept", () => {
    for (const [previous, sent, result] of [
      [id(3, 3), entriesOf(2, 3, 4).slice(2), [2, 3, 4]],
      [id(2, 2), [entry(4, 3), entry(4, 4)], [2, 4, 4]],
      [id(1, 1), [entry(2, 2)], [2, 3]],
      [id(1, 1), [entry(2, 2), entry(3, 3)], [2, 3]],
      [id(1, 1), [entry(4, 2)], [4]],
    ] as const) {
      const host = alone({ log: entriesOf(2, 3) });
      host.node.step(append(2n, 9, previous, sent));
      host.settle();
      assert.deepEqual(termsOf(host), result);
    }
  }),

  rule("§5.3, figure 7: a leader repairs every kind of divergent log", () => {
    const leader = [1, 1, 1, 4, 4, 5, 5, 6, 6, 6];
    for (const follower of [
      [1, 1, 1, 4, 4, 5, 5, 6, 6],
      [1, 1, 1, 4],
      [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6],
      [1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7],
      [1, 1, 1, 4, 4, 4, 4],
      [1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3],
    ]) {
      // The third member makes the majority.
      const group = groupWithLogs([leader, follower, [1]], 8);
      group.cut(1n, 2n);
      group.cut(2n, 1n);
      group.elect(1n);
      group.heal();
      group.tick(3);
      assert.deepEqual(termsOf(group.host(2n)), [...leader, group.host(1n).node.status().term], String(follower));
    }
  }),

  rule(
    "§5.4.2, figure 8: entries of an earlier term are committed by an entry of the present one, not by counting",
    () => {
      const host = alone({ log: entriesOf(2), term: 3 });
      const term = lead(host);
      host.settle();
      assert.equal(term, 4);
      host.node.step(accepted(2n, 4, 2));
      host.node.step(accepted(3n, 4, 2));
      assert.equal(host.node.status().commit, 1);
      host.node.step(accepted(2n, 4, 3));
      assert.equal(host.node.status().commit, 3);
    },
  ),

  rule("§5.4.2, figure 8: an entry of an old term can be lost despite a majority, so it must not be applied", () => {
    // State after (a) and (b): 1 led term 2; 5 led term 3 and appended an entry.
    const group = groupWithLogs([[1, 2], [1, 2], [1], [1], [1, 3]], 3);
    group.isolate(5n);
    group.cut(1n, 4n);
    // (c): 1 leads again and replicates its old entry to 3, but no entry of the new term.
    group.intercept = (sent) =>
      sent.type === "append" ? { ...sent, entries: sent.entries.filter(({ term }) => term <= 3) } : sent;
    group.elect(1n);
    group.tick(2);
    assert.deepEqual(termsOf(group.host(3n)), [1, 2]);
    // (d): 1 crashes, and 5 is elected by members that do not have the new term's entry.
    group.host(1n).crash();
    group.intercept = (sent) => sent;
    group.heal();
    group.tick(60);
    const [leader] = group.leaders;
    assert(leader !== undefined);
    group.propose(leader, "after");
    group.host(1n).start();
    group.tick(10);
    const histories = [...group.hosts.values()].map((host) =>
      host.history.map(({ term, index }) => `${term}/${index}`),
    );
    const [first, ...rest] = histories;
    for (const history of rest) assert.deepEqual(history, first);
  }),

  rule("§5.3: a follower acknowledges what is durable, a leader counts itself when it is", () => {
    const group = new Group({ voters });
    group.elect(1n);
    group.slowDisks.add(2n);
    group.slowDisks.add(3n);
    group.propose(1n, "a");
    assert.deepEqual(group.applied(1n), []);
    group.host(2n).completeSaves();
    group.settle();
    assert.deepEqual(group.applied(1n), ["a"]);
    // Now the leader's disk is slow, so both followers are needed.
    group.slowDisks.clear();
    group.slowDisks.add(1n);
    group.isolate(3n);
    group.propose(1n, "b");
    const { commit } = group.host(1n).node.status();
    assert.equal(group.host(1n).node.status().lastIndex, commit + 1);
    group.heal();
    group.tick(2);
    assert.equal(group.host(1n).node.status().commit, commit + 1);
    // The entry is committed, but the leader applies it only once it is locally durable.
    assert.deepEqual([group.applied(1n), group.applied(2n)], [["a"], ["a", "b"]]);
    group.slowDisks.clear();
    group.settle();
    assert.deepEqual(group.applied(1n), ["a", "b"]);
  }),

  rule("a late save acknowledgement does not cover overwritten entries, even identical ones", () => {
    const host = alone();
    const [old] = entriesOf(2);
    assert(old !== undefined);
    host.node.step(append(2n, 2, id(1, 1), [old]));
    host.collect();
    host.node.step(append(3n, 3, id(1, 1), [entry(3, 2)]));
    host.collect();
    host.node.step(append(2n, 4, id(1, 1), [old]));
    host.collect();
    assert.equal(host.saves.length, 3);
    for (const durable of [1, 1, 2]) {
      host.completeSaves(1);
      assert.equal(host.node.status().durable, durable);
    }
  }),

  rule("a crash during a save does not commit the entries that it would have overwritten", () => {
    const host = alone({ log: entriesOf(2, 2) });
    host.node.step(append(2n, 3, id(1, 1), [entry(3, 2), entry(3, 3)], 3));
    host.collect();
    // The hard state reached the disk, but the entries did not.
    host.crash(0, 0);
    host.start();
    host.settle();
    assert.deepEqual([host.node.status().term, host.node.status().lastTerm], [3, 2]);
    assert.deepEqual(host.history, []);
  }),

  rule("a delayed or duplicated append does not truncate the log", () => {
    const host = alone();
    const entries = entriesOf(2, 2, 2, 2);
    host.node.step(append(2n, 2, id(1, 1), entries, 3));
    host.settle();
    host.node.step(append(2n, 2, id(1, 1), entries.slice(0, 1), 1));
    host.node.step(append(2n, 2, id(2, 3), entries.slice(2, 3), 1));
    host.settle();
    assert.deepEqual(termsOf(host), [2, 2, 2, 2]);
    assert.equal(host.node.status().commit, 3);
  }),

  rule(
    "figure 2, AppendEntries 5: the commit index follows the leader's, but not beyond what was just confirmed",
    () => {
      for (const [commit, sent, expected] of [
        [2, 1, 2],
        [9, 1, 2],
        [9, 0, 1],
        [1, 2, 1],
      ] as const) {
        // The leader may not have the entries after index 1.
        const host = alone({ log: entriesOf(2, 2, 2) });
        host.node.step(append(2n, 5, id(1, 1), entriesOf(2, 2, 2).slice(0, sent), commit));
        host.settle();
        assert.equal(host.node.status().commit, expected);
        assert.deepEqual(
          take(host, "append-accepted").map(({ index }) => index),
          [1 + sent],
        );
      }
    },
  ),

  rule("§5.3, end: catching up a log of many terms takes round trips by terms, not by entries", () => {
    const shared = Array.from({ length: 50 }, () => 1);
    const ours = [...shared, ...Array.from({ length: 500 }, (_, i) => 2 + 2 * Math.floor(i / 100))];
    const theirs = [...shared, ...Array.from({ length: 1000 }, (_, i) => 3 + 2 * Math.floor(i / 250))];
    const group = groupWithLogs([ours, theirs, shared], 20);
    group.cut(1n, 2n);
    group.cut(2n, 1n);
    group.elect(1n);
    group.heal();
    group.trace.length = 0;
    group.tick(3);
    const rejections = group.trace.filter(({ type, from }) => type === "append-rejected" && from === 2n).length;
    assert(rejections <= 10, `${rejections} rejections`);
    assert.deepEqual(termsOf(group.host(2n)), termsOf(group.host(1n)));
  }),

  rule("in-flight appends stay within the message and byte limits", () => {
    for (const raft of [
      { maxInflightMessages: 4, maxAppendBytes: 100 },
      { maxInflightBytes: 400, maxAppendBytes: 100 },
    ]) {
      const host = alone({ raft });
      const term = lead(host);
      host.settle();
      host.node.step(accepted(2n, term, 2));
      host.settle();
      host.outgoing = [];
      for (let i = 0; i < 50; i++) {
        host.node.propose(encode(`${i}`.padEnd(60)));
        host.settle();
      }
      const sent = take(host, "append").filter(({ to }) => to === 2n);
      const bytes = sent.flatMap(({ entries }) => entries).reduce((sum, one) => sum + entrySizeBytes(one), 0);
      assert(sent.length <= (raft.maxInflightMessages ?? 256) + 1, `${sent.length} messages`);
      assert(bytes <= (raft.maxInflightBytes ?? 1e6) + 200, `${bytes} bytes`);
      // An acknowledgement frees the window, and the pending entries are sent.
      const last = sent.flatMap(({ entries }) => entries).at(-1)?.index ?? 0;
      host.node.step(accepted(2n, term, last));
      host.settle();
      assert.equal(take(host, "append").find(({ to }) => to === 2n)?.entries[0]?.index, last + 1);
    }
  }),

  rule("a thousand proposals of one turn travel in one append", () => {
    const host = alone();
    const term = lead(host);
    host.settle();
    for (const from of [2n, 3n]) host.node.step(accepted(from, term, 2));
    host.settle();
    host.outgoing = [];
    for (let i = 0; i < 1000; i++) host.node.propose(encode(`${i}`));
    host.settle();
    assert.deepEqual(
      take(host, "append").map(({ entries }) => entries.length),
      [1000, 1000],
    );
  }),

  rule("without a quorum, a leader rejects proposals beyond the byte limit until entries commit", () => {
    const host = alone({ raft: { maxUncommittedBytes: 1000 } });
    const term = lead(host);
    host.settle();
    let taken = 0;
    while (host.node.propose(encode("x".repeat(76))).kind === "accepted" && taken < 100) taken++;
    assert.equal(taken, 9);
    assert.deepEqual(host.node.propose(encode("")), { kind: "accepted", index: 12, term });
    assert.deepEqual(host.node.propose(encode("x".repeat(76))), { kind: "rejected", reason: "uncommitted-full" });
    assert.equal(host.node.status().uncommittedBytes, 24 + 9 * 100 + 24);
    host.settle();
    host.node.step(accepted(2n, term, 12));
    host.settle();
    assert.equal(host.node.status().uncommittedBytes, 0);
    // A single proposal is accepted regardless of its size; otherwise it never could be.
    assert.equal(host.node.propose(encode("x".repeat(5000))).kind, "accepted");
    assert.deepEqual(host.node.propose(encode("y")), { kind: "rejected", reason: "uncommitted-full" });
  }),

  rule("entries being applied stay within their limit, and a snapshot frees it", () => {
    const host = alone({ raft: { maxApplyBytes: 60, maxApplyingBytes: 100 } });
    host.node.step(append(2n, 2, id(1, 1), entriesOf(2, 2, 2, 2, 2, 2, 2, 2), 9));
    host.collect();
    host.completeSaves();
    host.collect();
    assert.deepEqual(
      host.toApply.map(({ index }) => index),
      [2, 3, 4, 5],
    );
    host.node.step(message("snapshot", 2n, 2, { snapshot: { ...id(2, 20), confState: host.applied.confState } }));
    host.collect();
    host.completeSaves();
    host.node.step(append(2n, 2, id(2, 20), [entry(2, 21)], 21));
    host.settle();
    assert.equal(host.applied.index, 21);
  }),

  rule("a member whose log is shorter than what it acknowledged stops", () => {
    const host = alone();
    host.node.step(append(2n, 2, id(1, 1), []));
    assert.throws(() => host.node.step(message("heartbeat", 2n, 2, { commit: 5, round: 0 })), /acknowledged index 5/);
  }),

  rule(
    "a member that forgot the term in which it acknowledged entries stops instead of committing its own tail",
    () => {
      const host = alone();
      host.node.step(append(2n, 2, id(1, 1), [entry(2, 2), entry(2, 3)]));
      assert.throws(() => host.node.step(message("heartbeat", 3n, 3, { commit: 3, round: 0 })), /acknowledged index 3/);
    },
  ),

  rule("a heartbeat carries the commit index no further than the member is known to agree", () => {
    const host = alone();
    const term = lead(host);
    host.settle();
    host.node.step(accepted(2n, term, 2));
    host.settle();
    assert.equal(host.node.status().commit, 2);
    host.outgoing = [];
    host.node.tick();
    host.collect();
    assert.deepEqual(
      take(host, "heartbeat").map(({ to, commit }) => [to, commit]),
      [
        [2n, 2],
        [3n, 0],
      ],
    );
  }),
];

// A member that restarts with its old ID and an empty data directory has lost acknowledged entries. It must not vote,
// and must log how to recover.
import assert from "node:assert/strict";
import { test } from "node:test";
import { sleep } from "../../support/wait.ts";
import { Cluster, type ClusterMember } from "./cluster/cluster.ts";

const timeoutMs = 60_000;

async function put(member: ClusterMember, key: string, value: string, deadlineMs = 10_000): Promise<boolean> {
  const request = { key: Buffer.from(key), value: Buffer.from(value) };
  return "response" in (await member.wire.call("KV/Put", request, { deadlineMs }));
}

/** Returns undefined if the key does not exist. Throws if the request fails. */
async function get(member: ClusterMember, key: string): Promise<string | undefined> {
  const answer = await member.wire.call("KV/Range", { key: Buffer.from(key) }, { deadlineMs: 10_000 });
  if (!("response" in answer)) throw new Error(`${member.name}: ${answer.status.message}`);
  const { kvs } = answer.response as { readonly kvs: readonly { readonly value: Uint8Array }[] };
  return kvs[0] === undefined ? undefined : Buffer.from(kvs[0].value).toString();
}

/** Waits until a member has exited and logged how to replace it. */
async function endsWithAdvice({ id, name, process }: ClusterMember): Promise<void> {
  const advice = `member remove ${id.toString(16)}`;
  // Its last log lines may arrive after the exit.
  for (const endMs = performance.now() + timeoutMs; process.state !== "down" || !process.logTail.includes(advice);) {
    assert(performance.now() < endMs, `${name} is ${process.state}\n${process.logTail}`);
    await sleep(50);
  }
  assert(process.logTail.includes(`member add ${name} --peer-urls=`), process.logTail);
}

/** Commits a write that the third member acknowledges and the first never receives, then stops all three. */
async function acknowledgeWithout(cluster: Cluster): Promise<readonly [ClusterMember, ClusterMember, ClusterMember]> {
  const [a, b, c] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
  await a.process.kill();
  await cluster.untilLeader();
  const isWritten = (await put(b, "money", "100")) || (await put(b, "money", "100"));
  assert(isWritten);
  await Promise.all([b.process.kill(), c.process.kill()]);
  return [a, b, c];
}

const starts = [
  ["first", ["--initial-cluster-state", "new"]],
  ["at the same time", ["--initial-cluster-state", "new"]],
  ["later, as one that joins", ["--initial-cluster-state", "existing"]],
] as const;

for (const [when, flags] of starts) {
  test(`an acknowledged write survives a voter that was emptied and starts ${when}`, async () => {
    await using cluster = await Cluster.start({ size: 3, hasNetwork: false });
    const [a, b, c] = await acknowledgeWithout(cluster);
    c.volume.empty();
    const startEmptied = (): void => {
      c.process.start(flags);
      c.process.expectEnd();
    };
    if (when === "first") {
      startEmptied();
      await sleep(1000);
    }
    a.process.start();
    if (when !== "first") startEmptied();
    await endsWithAdvice(c);
    assert(!a.process.isReady, "the first member found a quorum in one that forgot");

    b.process.start();
    assert(await a.process.untilReady(timeoutMs), a.process.logTail);
    assert(await b.process.untilReady(timeoutMs), b.process.logTail);
    assert.equal(await get(a, "money"), "100");

    if (when !== "first") return;

    // Following the logged instructions restores the member.
    const { name } = c;
    assert(await cluster.remove(name));
    let replaced: ClusterMember | undefined;
    // The cluster rejects MemberAdd for a few seconds after members reconnect.
    for (let left = 30; left > 0 && replaced === undefined; left--) {
      replaced = await cluster.add(a, false);
      if (replaced === undefined) await sleep(1000);
    }
    assert(replaced !== undefined && (await replaced.process.untilReady(timeoutMs)), replaced?.process.logTail);
    assert.equal(await get(replaced, "money"), "100");
  });
}

test("two wiped members of three do not form a new cluster", async () => {
  await using cluster = await Cluster.start({ size: 3, hasNetwork: false });
  const [a, b, c] = await acknowledgeWithout(cluster);
  for (const member of [a, b]) {
    member.volume.empty();
    member.process.start();
    member.process.expectEnd();
  }
  // This message appears after several seconds, which is longer than an election takes.
  for (const endMs = performance.now() + timeoutMs; !a.process.logTail.includes("m3 at http");) {
    assert(performance.now() < endMs, a.process.logTail);
    await sleep(100);
  }
  assert(!a.process.isReady && !b.process.isReady, "the wiped members bootstrapped a new cluster");
  c.process.start();
  for (const member of [a, b]) await endsWithAdvice(member);
});

test("a wiped learner is rejected without affecting the other members", async () => {
  await using cluster = await Cluster.start({ size: 1, hasNetwork: false });
  const [voter] = cluster.members as [ClusterMember];
  const learner = await cluster.add(voter, true);
  assert(learner !== undefined && (await learner.process.untilReady(timeoutMs)), learner?.process.logTail);
  assert(await put(voter, "money", "100"));
  await learner.process.kill();
  learner.volume.empty();
  learner.process.start();
  learner.process.expectEnd();
  await endsWithAdvice(learner);
  assert(await put(voter, "money", "200"));
  assert.equal(await get(voter, "money"), "200");
  assert.deepEqual(cluster.unexpectedEnds, []);
});

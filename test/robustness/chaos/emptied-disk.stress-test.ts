// Members that come back with an empty data directory under the id they had. They have forgotten what they acknowledged:
// they must not vote, and must say what to do.
import assert from "node:assert/strict";
import { test } from "node:test";
import { sleep } from "../../support/wait.ts";
import { Cluster, type ClusterMember } from "./cluster/cluster.ts";

const timeoutMs = 60_000;

async function put(member: ClusterMember, key: string, value: string, deadlineMs = 10_000): Promise<boolean> {
  const request = { key: Buffer.from(key), value: Buffer.from(value) };
  return "response" in (await member.wire.call("KV/Put", request, { deadlineMs }));
}

/** Undefined when there is no such key; throws when nobody answers. */
async function get(member: ClusterMember, key: string): Promise<string | undefined> {
  const answer = await member.wire.call("KV/Range", { key: Buffer.from(key) }, { deadlineMs: 10_000 });
  if (!("response" in answer)) throw new Error(`${member.name}: ${answer.status.message}`);
  const { kvs } = answer.response as { readonly kvs: readonly { readonly value: Uint8Array }[] };
  return kvs[0] === undefined ? undefined : Buffer.from(kvs[0].value).toString();
}

/** Waits until a member has ended by itself and said how to replace it. */
async function endsWithAdvice({ id, name, process }: ClusterMember): Promise<void> {
  const advice = `member remove ${id.toString(16)}`;
  // Its last words are on their way still when it is gone.
  for (const endMs = performance.now() + timeoutMs; process.state !== "down" || !process.logTail.includes(advice); ) {
    assert(performance.now() < endMs, `${name} is ${process.state}\n${process.logTail}`);
    await sleep(50);
  }
  assert(process.logTail.includes(`member add ${name} --peer-urls=`), process.logTail);
}

/** Three members of which the third has acknowledged a write that the first never heard of; then all are down. */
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

    // What the member was told to do brings it back.
    const { name } = c;
    assert(await cluster.remove(name));
    let replaced: ClusterMember | undefined;
    // A cluster that was just mended takes nobody in for some seconds.
    for (let left = 30; left > 0 && replaced === undefined; left--) {
      replaced = await cluster.add(a, false);
      if (replaced === undefined) await sleep(1000);
    }
    assert(replaced !== undefined && (await replaced.process.untilReady(timeoutMs)), replaced?.process.logTail);
    assert.equal(await get(replaced, "money"), "100");
  });
}

test("two of three that were emptied found no second history", async () => {
  await using cluster = await Cluster.start({ size: 3, hasNetwork: false });
  const [a, b, c] = await acknowledgeWithout(cluster);
  for (const member of [a, b]) {
    member.volume.empty();
    member.process.start();
    member.process.expectEnd();
  }
  // They say for whom they wait after some seconds, which is longer than an election takes.
  for (const endMs = performance.now() + timeoutMs; !a.process.logTail.includes("m3 at http"); ) {
    assert(performance.now() < endMs, a.process.logTail);
    await sleep(100);
  }
  assert(!a.process.isReady && !b.process.isReady, "those who forgot began anew");
  c.process.start();
  for (const member of [a, b]) await endsWithAdvice(member);
});

test("a learner that was emptied is told so, and nobody else suffers", async () => {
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

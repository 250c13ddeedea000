// Disaster recovery with --force-new-cluster after the permanent loss of a majority.
import assert from "node:assert/strict";
import { test } from "node:test";
import { sleep } from "../../support/wait.ts";
import { Cluster, type ClusterMember } from "./cluster/cluster.ts";
import { expectExit } from "./cluster/expect-exit.ts";

const timeoutMs = 60_000;
const force = ["--force-new-cluster", "--max-session-ttl=0"];

async function ask<T>(member: ClusterMember, method: string, request: object): Promise<T> {
  const answer = await member.wire.call(method, request, { deadlineMs: 10_000 });
  if (!("response" in answer)) throw new Error(`${member.name}, ${method}: ${answer.status.message}`);
  return answer.response as T;
}

const put = (member: ClusterMember, key: string, value: string, lease = 0n): Promise<object> =>
  ask(member, "KV/Put", { key: Buffer.from(key), value: Buffer.from(value), lease });

interface Found {
  readonly header: { readonly revision: bigint };
  readonly kvs: readonly { readonly value: Uint8Array; readonly lease: bigint }[];
}

const get = (member: ClusterMember, key: string): Promise<Found> => ask(member, "KV/Range", { key: Buffer.from(key) });

async function serves(member: ClusterMember): Promise<void> {
  assert(await member.process.untilReady(timeoutMs), member.process.logTail);
}

/** Adds a member, retrying because the cluster may reject it for a few seconds after a change. */
async function addTo(cluster: Cluster, through: ClusterMember): Promise<ClusterMember> {
  for (const endMs = performance.now() + timeoutMs; performance.now() < endMs; await sleep(1000)) {
    const added = await cluster.add(through, false);
    if (added !== undefined) return added;
  }
  return assert.fail("failed to add a member to the cluster");
}

async function logged({ process }: ClusterMember, text: string): Promise<void> {
  for (const endMs = performance.now() + timeoutMs; !process.logTail.includes(text); await sleep(50)) {
    assert(performance.now() < endMs, process.logTail);
  }
}

test("--force-new-cluster recovers from one of three members and rejects the old members", async () => {
  await using cluster = await Cluster.start({ size: 3, hasNetwork: false });
  const [a, b, c] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
  await ask(a, "Lease/LeaseGrant", { ID: 7n, TTL: 600n });
  await put(a, "money", "100", 7n);
  const { header } = await get(a, "money");
  await Promise.all([a, b, c].map(({ process }) => process.kill()));

  a.process.start(force);
  await serves(a);
  const found = await get(a, "money");
  assert.equal(Buffer.from(found.kvs[0]?.value ?? []).toString(), "100");
  assert.equal(found.kvs[0]?.lease, 7n);
  assert(found.header.revision > header.revision);
  await put(a, "money", "200");
  assert.deepEqual(
    (await cluster.listMembers())?.map(({ ID }) => ID),
    [a.id],
  );

  // The two old members are a quorum of the old history. They stop as soon as they reach the new one.
  const superseded = /superseded by --force-new-cluster/;
  await Promise.all([b, c].map((member) => expectExit(member, superseded)));
  const { errors } = await ask<{ readonly errors: readonly string[] }>(a, "Maintenance/Status", {});
  assert.deepEqual(errors, []);
  assert.equal(Buffer.from((await get(a, "money")).kvs[0]?.value ?? []).toString(), "200");

  // They remember it when the new cluster is unreachable.
  await a.process.kill();
  await Promise.all([b, c].map((member) => expectExit(member, superseded)));
  assert.deepEqual(cluster.unexpectedEnds, []);
});

test("--force-new-cluster recovers from adding a member that does not exist, also twice, but spares running members", async () => {
  await using cluster = await Cluster.start({ size: 1, hasNetwork: false });
  const [a] = cluster.members as [ClusterMember];
  await put(a, "money", "100");
  for (const port of [1, 2]) {
    await ask(a, "Cluster/MemberAdd", { peerURLs: [`http://127.0.0.1:${port}`] });
    await a.process.kill();
    a.process.start(force);
    await serves(a);
    assert.equal((await cluster.listMembers())?.length, 1);
  }
  const second = await addTo(cluster, a);
  await serves(second);
  // The flag was left on: the running member must not be removed.
  await a.process.kill();
  a.process.start(force);
  await serves(a);
  assert.equal((await cluster.listMembers())?.length, 2);
  assert.equal((await get(second, "money")).kvs.length, 1);
  assert.deepEqual(cluster.unexpectedEnds, []);
});

test("--force-new-cluster fails on an empty data directory", async () => {
  await using cluster = await Cluster.start({ size: 1, hasNetwork: false });
  const [a] = cluster.members as [ClusterMember];
  await a.process.kill();
  a.volume.empty();
  a.process.start(force);
  a.process.expectEnd();
  await logged(a, "--force-new-cluster requires existing member data");
});

// Tests which RPCs a learner serves, and the errors of adding and promoting learners.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { etcdMethods } from "../../compat/conformance/surface-methods.ts";
import { WireClient } from "../../compat/conformance/wire-client.ts";
import { freePorts } from "../../support/free-ports.ts";
import { startLocalMember } from "../../support/local-member.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { waitFor } from "../../support/wait.ts";

const failedPrecondition = 9;

test("a learner serves only status, serializable reads and snapshots until it is promoted", async (t) => {
  const folder = tempDir(t);
  const ports = await freePorts(3);
  const [first, second, third] = ports.map((port) => `http://127.0.0.1:${port}`) as [string, string, string];
  const peerFlags = (name: string, url: string, cluster: string): readonly string[] =>
    [`name=${name}`, `listen-peer-urls=${url}`, `initial-advertise-peer-urls=${url}`, `initial-cluster=${cluster}`].map(
      (flag) => `--${flag}`,
    );
  await using voter = await startLocalMember(join(folder, "a"), undefined, peerFlags("a", first, `a=${first}`));
  const atVoter = new WireClient((voter.clientUrls[0] as string).replace("http://", ""));
  t.after(() => atVoter.close());
  const rejection = async (client: WireClient, method: string, request: object): Promise<unknown> => {
    const result = await client.call(method, request);
    return "status" in result ? [result.status.code, result.status.message] : result.response;
  };

  const key = Buffer.from("a");
  await atVoter.call("KV/Put", { key, value: key });
  const added = await atVoter.call("Cluster/MemberAdd", { peerURLs: [second], isLearner: true });
  assert("response" in added, "the learner was not added");
  const { ID } = (added.response as { readonly member: { readonly ID: bigint } }).member;
  assert.deepEqual(await rejection(atVoter, "Cluster/MemberAdd", { peerURLs: [third], isLearner: true }), [
    failedPrecondition,
    "etcdserver: too many learner members in cluster",
  ]);
  assert.deepEqual(await rejection(atVoter, "Cluster/MemberAdd", { peerURLs: [first] }), [
    failedPrecondition,
    "etcdserver: Peer URLs already exists",
  ]);
  assert.deepEqual(await rejection(atVoter, "Cluster/MemberPromote", { ID }), [
    failedPrecondition,
    "etcdserver: can only promote a learner member which is in sync with leader",
  ]);

  const flags = peerFlags("b", second, `a=${first},b=${second}`);
  await using learner = await startLocalMember(join(folder, "b"), undefined, [
    ...flags,
    "--initial-cluster-state=existing",
  ]);
  const atLearner = new WireClient((learner.clientUrls[0] as string).replace("http://", ""));
  t.after(() => atLearner.close());
  await waitFor("the learner has the key", async () => {
    const read = await atLearner.call("KV/Range", { key, serializable: true });
    return "response" in read && (read.response as { readonly count: bigint }).count === 1n;
  });
  const served: string[] = [];
  for (const { name, isUnary } of etcdMethods) {
    const stream = isUnary ? undefined : atLearner.open(name);
    stream?.send({});
    stream?.closeSending();
    const answer = stream === undefined ? await atLearner.call(name, {}) : { status: await stream.ended(10_000) };
    if ("response" in answer || answer.status?.message !== "etcdserver: rpc not supported for learner")
      served.push(name);
    else assert.equal(answer.status.code, failedPrecondition, name);
  }
  // Range passes the learner check and fails on its empty key. Unlike in etcd, a learner also serves Defragment.
  assert.deepEqual(served.toSorted(), [
    "KV/Range",
    "Maintenance/Defragment",
    "Maintenance/Snapshot",
    "Maintenance/Status",
  ]);
  assert.deepEqual(await rejection(atLearner, "KV/Range", { key }), [
    failedPrecondition,
    "etcdserver: rpc not supported for learner",
  ]);

  await waitFor(
    "the learner has a vote",
    async () => "response" in (await atVoter.call("Cluster/MemberPromote", { ID })),
  );
  await waitFor("the member serves all", async () => "response" in (await atLearner.call("KV/Range", { key })));
});

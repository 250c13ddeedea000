// Single members with the default peer URL have the same cluster ID. Clients must still tell them apart.
import assert from "node:assert/strict";
import { join } from "node:path";
import { type TestContext, test } from "node:test";
import { connect } from "../../../../sdk/index.ts";
import { reportCluster } from "../../../../tools/diagnostics/cluster-report.ts";
import { startLocalMember } from "../../../support/local-member.ts";
import { quorateProgram } from "../../../support/paths.ts";
import { launchNode } from "../../../support/process.ts";
import { tempDir } from "../../../support/temp-dir.ts";
import { waitFor } from "../../../support/wait.ts";
import { runInProcess } from "../run-program.ts";

/** Starts a member whose key `k` has been "old" at revision 2 and is "new" at revision 3. */
async function start(t: TestContext) {
  const member = await startLocalMember(tempDir(t), undefined, ["--bcrypt-cost=4"]);
  const url = member.clientUrls[0]!;
  const client = await connect({ endpoints: url, requestTimeout: "60s" });
  for (const value of ["old", "new"]) await client.kv.put("k", value);
  return {
    url,
    client,
    async [Symbol.asyncDispose]() {
      await client.close();
      await member.close();
    },
  };
}

test("the SDK does not write to another cluster with the same ID and a higher revision", async (t) => {
  await using production = await start(t);
  await using staging = await start(t);
  assert.equal(production.client.clusterId, staging.client.clusterId);
  await staging.client.kv.put("ahead", "");
  production.client.setEndpoints([staging.url]);
  await assert.rejects(production.client.kv.put("k", "wrong"), { code: "CLUSTER_MISMATCH", outcome: "notApplied" });
  assert.equal((await staging.client.kv.get("k"))?.value, "new");
});

test("a cluster report ignores the status of another cluster with the same cluster ID", async (t) => {
  await using production = await start(t);
  await using staging = await start(t);
  const clientOf = async () => staging.client;
  const { members, deadEndpoints } = await reportCluster(production.client, { timeoutMs: 60_000, clientOf });
  assert.equal(members[0]?.status, undefined);
  assert.equal(deadEndpoints.find(({ url }) => url === production.url)?.failure?.code, "OTHER_CLUSTER");
});

test("make-mirror copies to another cluster with the same ID, but not onto its source", async (t) => {
  await using source = await start(t);
  await using destination = await start(t);
  const mirrorTo = (url: string) => ["make-mirror", `--endpoints=${source.url}`, url];
  assert.match((await runInProcess(mirrorTo(source.url))).stderr, /overlap in the same cluster/);
  await source.client.kv.put("k", "mirrored");
  const mirror = launchNode([quorateProgram, ...mirrorTo(destination.url)]);
  try {
    await waitFor("the key is mirrored", async () => {
      assert(mirror.isRunning, mirror.output);
      return (await destination.client.kv.get("k"))?.value === "mirrored";
    });
  } finally {
    await mirror.kill();
  }
});

test("undo rejects the plan of another cluster with the same ID, and resumes its own", async (t) => {
  await using staging = await start(t);
  await using production = await start(t);
  const path = join(tempDir(t), "plan.jsonl");
  const undo = (url: string, ...flags: readonly string[]) =>
    runInProcess([
      "undo",
      `--endpoints=${url}`,
      "--prefix=k",
      "--to=2",
      "--from=3",
      "--yes",
      `--plan-file=${path}`,
      ...flags,
    ]);
  const { auth } = staging.client;
  await auth.roles.add("reader");
  await runInProcess([`--endpoints=${staging.url}`, "role", "grant-permission", "reader", "read", "k", "--prefix"]);
  for (const name of ["reader", "root"]) {
    await auth.users.add(name, "secret");
    await auth.users.grantRole(name, name);
  }
  await auth.enable();
  assert.match((await undo(staging.url, "--user=reader:secret")).stderr, /The plan is saved/);
  assert.match((await undo(production.url)).stderr, /not the plan of this undo/);
  assert.equal((await production.client.kv.get("k"))?.value, "new");

  const resumed = await undo(staging.url, "--user=root:secret");
  assert.equal(JSON.parse(resumed.stdout.toString()).undone, 1, resumed.stderr);
});

// The summary of compacted deletes has no feature version, so members with and without it must work together.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { firstEventOf, untilCompacted } from "../../support/resume-watch.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { transpileCommit } from "./old-build.ts";
import { RollingCluster } from "./rolling-cluster.ts";

const lastCommitWithoutSummary = "d4015164";

test("no watch skips a delete, and no alarm is raised, while members gain and lose the summary", async (t) => {
  const args = ["--history-retention=3s"];
  const oldBuild = { program: transpileCommit(lastCommitWithoutSummary, tempDir(t)), args };
  await RollingCluster.run(t, oldBuild, async (cluster) => {
    const endpoints = cluster.specs.map(({ clientUrl }) => clientUrl);
    await using client = await connect({ endpoints });
    /** Deletes a key, and returns a revision before that once every member has compacted it. */
    const deleteAndCompact = async (prefix: string): Promise<bigint> => {
      await client.kv.put(`${prefix}a`, "");
      const { revision } = await client.kv.put("other", "");
      await client.kv.delete(`${prefix}a`);
      const last = (await client.kv.put("other", "")).revision;
      for (const endpoint of endpoints) await untilCompacted(endpoint, last);
      return revision;
    };
    const resumeOnFirst = async (prefix: string, from: bigint): Promise<string> =>
      (await Promise.all([firstEventOf(endpoints[0]!, prefix, from), client.kv.put(`${prefix}b`, "")]))[0];

    const beforeUpgrade = await deleteAndCompact("before/");
    await cluster.replace(0, { args });
    const mixed = await deleteAndCompact("mixed/");
    assert.equal(await resumeOnFirst("before/", beforeUpgrade), "compacted");
    assert.equal(await resumeOnFirst("mixed/", mixed), "compacted");
    assert.equal(await resumeOnFirst("quiet/", mixed), "quiet/b");

    await cluster.replace(0, oldBuild);
    const rolledBack = await deleteAndCompact("rolled-back/");
    for (const index of [0, 1, 2]) await cluster.replace(index, { args });
    assert.equal(await resumeOnFirst("rolled-back/", rolledBack), "compacted");
    assert.deepEqual((await client.maintenance.alarms()).alarms, []);
  });
});

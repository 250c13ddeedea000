// A cluster is stopped on an earlier build and started on this one. The two builds never run at the same time.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { supportedFeatureVersions } from "../../../server/core/state/feature-version.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { runInProcess } from "../../tools/cli/run-program.ts";
import { transpileCommit } from "./old-build.ts";
import { type Build, featureVersionAt, RollingCluster } from "./rolling-cluster.ts";

const earlierBuilds = [
  { commit: "fe4e59b3", featureVersions: [1, 2, 3] },
  { commit: "d4015164", featureVersions: [4] },
];

const { min, max } = supportedFeatureVersions;

/** Starts this build on the first `count` members, and on the others only after those have served. */
async function upgrade(cluster: RollingCluster, count: number): Promise<void> {
  const { specs, members } = cluster;
  await cluster.moreWrites();
  // The last member misses entries of the old version, and the first has some only in its WAL.
  await members[2]!.stop();
  await cluster.moreWrites();
  await Promise.all([members[0]!.kill(), members[1]!.stop()]);

  await Promise.all(specs.slice(0, count).map((_, index) => cluster.start(index, {})));
  for (const spec of specs.slice(0, count)) {
    assert((await featureVersionAt(spec))! >= min);
    const { status, stderr } = await runInProcess(["token", "create", `--endpoints=${spec.clientUrl}`]);
    assert.equal(status, 0, stderr);
  }
  await cluster.moreWrites();
  for (let index = count; index < specs.length; index++) await cluster.start(index, {});
  await cluster.untilFeatureVersion(max);

  await using client = await connect({ endpoints: specs.map(({ clientUrl }) => clientUrl) });
  assert.deepEqual((await client.maintenance.alarms()).alarms, []);
}

for (const { commit, featureVersions } of earlierBuilds) {
  test(`a cluster that was stopped on ${commit} starts with all its writes`, async (t) => {
    const program = transpileCommit(commit, tempDir(t));
    for (const version of featureVersions) {
      const oldBuild: Build = { program, args: [`--max-feature-version=${version}`] };
      for (const count of [3, 2]) {
        await t.test(`from feature version ${version}, with ${count} of 3 members`, (t) =>
          RollingCluster.run(t, oldBuild, async (cluster) => {
            await cluster.untilFeatureVersion(version);
            await upgrade(cluster, count);
          }),
        );
      }
    }
  });
}

// The compatibility policy applies from 1.0.0-rc.1, so this build must work with that release's members and client.
import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { pathToFileURL } from "node:url";
import * as current from "../../../recipes/everything.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { transpileCommit } from "./old-build.ts";
import { RollingCluster } from "./rolling-cluster.ts";

const baseline = { version: "1.0.0-rc.1", commit: "26ea1725", featureVersion: 4 };

/** A lock that one SDK holds through the first member excludes the other SDK on the second. */
async function checkExclusion({ specs }: RollingCluster, first: typeof current, second: typeof current): Promise<void> {
  await using holder = await first.connect(specs[0]!.clientUrl);
  await using contender = await second.connect(specs[1]!.clientUrl);
  const mutex = new second.Mutex(contender, "lock");
  const held = await new first.Mutex(holder, "lock").acquire();
  assert.equal(await mutex.tryAcquire(), undefined);
  await held.release();
  await using next = await mutex.acquire({ timeout: "30s" });
  assert(next.token > held.token);
}

test(`a cluster of ${baseline.version} is upgraded and rolled back under writes, with clients of both builds`, async (t) => {
  const buildDir = tempDir(t);
  const oldBuild = { program: transpileCommit(baseline.commit, buildDir) };
  const oldSdk = await import(pathToFileURL(join(buildDir, "dist", "recipes", "everything.js")).href);
  // A higher feature version would rule out the rollback.
  const thisBuild = { args: [`--max-feature-version=${baseline.featureVersion}`] };
  await RollingCluster.run(t, oldBuild, async (cluster) => {
    await cluster.untilFeatureVersion(baseline.featureVersion);
    await cluster.replace(0, thisBuild);
    await checkExclusion(cluster, oldSdk, current);
    await checkExclusion(cluster, current, oldSdk);
    for (const index of [1, 2]) await cluster.replace(index, thisBuild);
    for (const index of [0, 1, 2]) await cluster.replace(index, oldBuild);
  });
});

/** Writes, reads and locks until `signal` is aborted. Rejects at the first failed call. Returns the number of rounds. */
async function callUntil(signal: AbortSignal, sdk: typeof current, endpoints: string[], name: string): Promise<number> {
  await using client = await sdk.connect({ endpoints });
  const mutex = new sdk.Mutex(client, "lock");
  let rounds = 0;
  for (; !signal.aborted; rounds++) {
    await using _held = await mutex.acquire({ timeout: "30s" });
    await client.kv.put(`${name}/${rounds}`, "value");
    assert.notEqual(await client.kv.get(`${name}/${rounds}`), undefined);
    assert.equal(await client.kv.get(`${name}/${rounds}/absent`), undefined);
  }
  return rounds;
}

const earlierBuilds = { "without repairs": "358cf1cc", "that repairs only corruption": "71d18991" };

for (const [name, commit] of Object.entries(earlierBuilds)) {
  test(`a rolling upgrade from a build ${name} fails no call of either SDK`, async (t) => {
    const buildDir = tempDir(t);
    const oldBuild = { program: transpileCommit(commit, buildDir) };
    const oldSdk = await import(pathToFileURL(join(buildDir, "dist", "recipes", "everything.js")).href);
    await RollingCluster.run(t, oldBuild, async (cluster) => {
      const endpoints = cluster.specs.map(({ clientUrl }) => clientUrl);
      const done = new AbortController();
      const upgrade = async (): Promise<void> => {
        for (const index of [0, 1, 2]) await cluster.replace(index, {});
        await cluster.moreWrites();
      };
      const [oldRounds, newRounds] = await Promise.all([
        callUntil(done.signal, oldSdk, endpoints, "old"),
        callUntil(done.signal, current, endpoints, "new"),
        upgrade().finally(() => done.abort()),
      ]);
      assert(oldRounds > 0 && newRounds > 0);
      t.diagnostic(`${oldRounds} rounds of the old SDK, ${newRounds} of this one`);
    });
  });
}

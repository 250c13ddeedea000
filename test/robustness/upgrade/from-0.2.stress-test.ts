// A rolling upgrade from the real 0.2 release, whose members cannot decode stamped entries.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { KeyHistory } from "../../../server/diagnostics/history.ts";
import { supportedFeatureVersions } from "../../../server/state/feature-version.ts";
import { runInProcess } from "../../e2e/cli/run-program.ts";
import { isLongRun } from "../../support/iterations.ts";
import { tempDir } from "../../support/temp-dir.ts";
import { buildCommit, release02Commit, transpileCommit } from "./old-build.ts";
import { RollingCluster } from "./rolling-cluster.ts";

test("rolling upgrade from 0.2, rollback within the window, and a final upgrade, under writes", (t) => {
  const previous = { program: isLongRun ? buildCommit(release02Commit) : transpileCommit(release02Commit, tempDir(t)) };
  return RollingCluster.run(t, previous, async (cluster) => {
    const run = async (index: number, ...args: string[]): Promise<string> => {
      const { status, stdout, stderr } = await runInProcess([
        ...args,
        `--endpoints=${cluster.specs[index]!.clientUrl}`,
      ]);
      assert.equal(status, 0, stderr);
      return stdout.toString();
    };
    await cluster.untilFeatureVersion(2);
    // m3 stays on 0.2 and holds the version, while the others write as 0.3.
    for (const index of [0, 1]) await cluster.replace(index, {});
    await run(0, "put", "k", "mixed");
    assert.equal(JSON.parse(await run(2, "history", "k")).versions.length, 1);
    await cluster.replace(0, previous);
    await cluster.untilFeatureVersion(2);

    for (const index of [2, 0]) await cluster.replace(index, {});
    await cluster.untilFeatureVersion(supportedFeatureVersions.max);
    await run(1, "put", "k", "upgraded");
    const histories: KeyHistory[] = await Promise.all(
      [0, 1, 2].map(async (i) => JSON.parse(await run(i, "history", "k"))),
    );
    assert.deepEqual(
      histories[0]!.versions.map(({ attribution }) => attribution?.cause),
      ["request", undefined],
    );
    assert.deepEqual(histories.slice(1), [histories[0], histories[0]]);
  });
});

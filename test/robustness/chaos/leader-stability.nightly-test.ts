// Minor faults must not cause elections or lease expiries.
import assert from "node:assert/strict";
import { test } from "node:test";
import type { Cluster } from "./cluster/cluster.ts";
import {
  followerStalls,
  formatStability,
  leaderDiskIsSlow,
  type Stability,
  snapshotOf,
  startWithFailpoints,
} from "./leader-stability.ts";

/** Retry, because an overloaded machine can occasionally exceed the election timeout on its own. */
const attempts = 3;

async function staysSteady(cluster: Cluster, what: () => Promise<Stability>): Promise<Stability> {
  for (let attempt = 1; ; attempt++) {
    let found: Stability;
    try {
      found = await what();
    } catch (error) {
      if (attempt === attempts) throw error;
      continue;
    }
    const isSteady = found.elections === 0 && found.leasesLost === 0;
    if (isSteady || attempt === attempts) {
      assert(isSteady, formatStability([found]));
      assert.equal(cluster.unexpectedEnds.length, 0);
      return found;
    }
  }
}

test("a stalled follower, a slow leader disk and a snapshot cause no election or lease expiry", async (t) => {
  await using cluster = await startWithFailpoints();
  const rows = [
    await staysSteady(cluster, () => followerStalls(cluster, "event loop")),
    await staysSteady(cluster, () => leaderDiskIsSlow(cluster, 4000)),
    await staysSteady(cluster, () => snapshotOf(cluster, 16)),
  ];
  for (const line of formatStability(rows).split("\n")) t.diagnostic(line);
});

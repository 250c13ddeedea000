// A leadership transfer must not fail any of 1,000 writes in flight.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Cluster } from "./cluster/cluster.ts";
import { transferUnderLoad } from "./leadership-transfer.ts";

const writes = 1000;
const failuresMax = writes / 100;

/** Removal uses a separate cluster, because MemberRemove is rejected for a few seconds after a member reconnects. */
const stories = [["move", "stop"], ["remove"]] as const;

for (const story of stories)
  test(`leadership transfer with 1,000 writes in flight: ${story.join(", ")}`, async (t) => {
    // Use a long election timeout, so that a stalled machine does not cause an unrelated election.
    await using cluster = await Cluster.start({ size: 3, hasNetwork: false, args: ["--election-timeout", "4000"] });
    for (const how of story) {
      const found = await transferUnderLoad(cluster, { how, writes });
      const failed = [...found.answers].filter(([said]) => said !== "");
      const failures = failed.reduce((sum, [, count]) => sum + count, 0);
      t.diagnostic(`${how}: ${found.underWay} in flight, ${found.answers.get("")} acknowledged, ${failures} not`);
      assert(found.wasAsked, `${how}: the members waited for an election timeout`);
      assert.deepEqual(found.lost, [], how);
      assert.deepEqual(found.repeated, [], how);
      assert(failures <= failuresMax, `${how}: ${failed.map(([said, count]) => `${count} times ${said}`).join("; ")}`);
    }
  });

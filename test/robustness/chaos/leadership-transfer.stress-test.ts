// Handing leadership over is a routine of operators: clients with a thousand writes under way hear nothing of it.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Cluster } from "./cluster/cluster.ts";
import { handOverUnderLoad } from "./leadership-transfer.ts";

const writes = 1000;
const failuresMax = writes / 100;

/** A cluster that has just got a member back lets nobody go for some seconds: the removal has one of its own. */
const stories = [["move", "stop"], ["remove"]] as const;

for (const story of stories)
  test(`a thousand writes are under way when leadership is handed over: ${story.join(", ")}`, async (t) => {
    // Held to what a hand-over costs, not to how a machine that stands still for a second elects somebody.
    await using cluster = await Cluster.start({ size: 3, hasNetwork: false, args: ["--election-timeout", "4000"] });
    for (const how of story) {
      const found = await handOverUnderLoad(cluster, { how, writes });
      const failed = [...found.answers].filter(([said]) => said !== "");
      const failures = failed.reduce((sum, [, count]) => sum + count, 0);
      t.diagnostic(`${how}: ${found.underWay} under way, ${found.answers.get("")} acknowledged, ${failures} not`);
      assert(found.wasAsked, `${how}: the members waited for an election timeout`);
      assert.deepEqual(found.lost, [], how);
      assert.deepEqual(found.repeated, [], how);
      assert(failures <= failuresMax, `${how}: ${failed.map(([said, count]) => `${count} times ${said}`).join("; ")}`);
    }
  });

// Without a quorum, a member fails requests promptly with specific errors, serves serializable reads, and bounds its
// memory. It recovers when the quorum returns.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Cluster } from "./cluster/cluster.ts";
import { loseQuorum } from "./quorum-lost.ts";

/** Longer than the server's request timeout, so that the client sees the server's error. */
const deadlineMs = 20_000;
const growthMebibytesMax = 256;
const unavailable = ["14 etcdserver: no leader", "14 etcdserver: request timed out", "14 etcdserver: leader changed"];

test("a leader that loses both followers fails requests in time and recovers", async (t) => {
  await using cluster = await Cluster.start({ size: 3, hasNetwork: false });
  const found = await loseQuorum(cluster, "leader", { lastsMs: 5000, deadlineMs });
  for (const answers of [found.writes, found.reads]) {
    assert(answers.size > 0);
    for (const answer of answers.keys()) assert(unavailable.includes(answer), `${answer} of ${[...answers.keys()]}`);
  }
  assert(found.serializableReads > 0);
  assert.equal(found.serializableFailures, 0);
  const growth = found.rssMaxMebibytes - found.rssBeforeMebibytes;
  t.diagnostic(`memory grew by ${growth.toFixed(0)} MiB; a write ${found.backMs.toFixed(0)} ms after the return`);
  assert(growth < growthMebibytesMax, `${growth} MiB`);
  assert(found.isKept);
});

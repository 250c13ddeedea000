// A cluster of real processes must start and serve on every member over slow and saturated peer links.
import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../sdk/index.ts";
import { reportCluster } from "../../../tools/diagnostics/cluster-report.ts";
import { Cluster } from "./cluster/cluster.ts";
import { checkLiveness, saturateLinks } from "./liveness.ts";

async function assertReady(cluster: Cluster): Promise<void> {
  const statuses = cluster.members.map(async ({ endpoint }) => (await fetch(`${endpoint}/readyz`)).status);
  assert.deepEqual(await Promise.all(statuses), [200, 200, 200]);
}

test("three members serve at a 300 ms round trip with the default timeouts", async () => {
  await using cluster = await Cluster.start({ size: 3, links: { roundTripMs: 300 } });
  await checkLiveness(cluster);
});

test("three members serve, and are reported as healthy, at a 600 ms round trip with raised timeouts", async () => {
  const args = ["--heartbeat-interval", "500", "--election-timeout", "3000"];
  await using cluster = await Cluster.start({ size: 3, args, links: { roundTripMs: 600 } });
  await checkLiveness(cluster);
  await assertReady(cluster);
  const leader = await cluster.untilLeader();
  await using client = await connect(cluster.members.find((member) => member !== leader)!.endpoint);
  assert.equal((await reportCluster(client, { timeoutMs: 20_000 })).failure, undefined);
});

test("three members serve while bulk writes saturate their 100 Mbit/s links", async () => {
  await using cluster = await Cluster.start({ size: 3, links: { roundTripMs: 2, bytesPerSecond: 12_500_000 } });
  // Together these need 15 s on the leader's link, twice the request timeout.
  await using _bulk = await saturateLinks(cluster, 32, 1_000_000);
  await checkLiveness(cluster);
});

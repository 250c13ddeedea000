// The metrics of an idle peer connection, such as that between two followers.
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Metrics, noMetrics } from "../../../lib/metrics.ts";
import { PrometheusMetrics } from "../../../server/lib/metrics/prometheus-metrics.ts";
import { waitFor } from "../../support/wait.ts";
import { openEnd } from "./end.ts";

test("the round-trip time is measured on an idle connection", async () => {
  const measured = Promise.withResolvers<readonly [labels: unknown, seconds: number]>();
  const metrics: Metrics = {
    ...noMetrics,
    histogram: (name, labels) => ({
      observe: (seconds) => {
        if (name === "etcd_network_peer_round_trip_time_seconds") measured.resolve([labels, seconds]);
      },
    }),
  };
  const caller = await openEnd(1n, () => undefined, undefined, metrics);
  const called = await openEnd(2n, () => undefined);
  try {
    caller.transport.setPeers([{ id: 2n, peerUrls: called.peerUrls }]);
    const [labels, seconds] = await measured.promise;
    assert.deepEqual(labels, { To: "2" });
    assert(seconds > 0, `${seconds} s`);
  } finally {
    await caller.close();
    await called.close();
  }
});

test("send failures keep rising while a peer is down, even if nothing is sent to it", async (t) => {
  const metrics = new PrometheusMetrics({ hasOwnProcess: false });
  const read = async (name: string) => Number(new RegExp(`^${name}\\S* (\\d+)`, "m").exec(await metrics.scrape())?.[1]);
  const caller = await openEnd(1n, () => undefined, undefined, metrics);
  const called = await openEnd(2n, () => undefined);
  t.after(() => Promise.all([caller.close(), called.close()]));
  caller.transport.setPeers([{ id: 2n, peerUrls: called.peerUrls }]);
  await waitFor("the peer is connected", () => caller.transport.connectedMs(2n) !== undefined);
  assert.equal(await read("etcd_network_peer_sent_failures_total"), 0);

  await called.close();
  await waitFor("failures accumulate", async () => (await read("etcd_network_peer_sent_failures_total")) >= 3);
  assert.match(await metrics.scrape(), /^etcd_network_active_peers{Local="1",Remote="2"} 0$/m);
});

// The peer round-trip time metric, which alerts depend on.
import assert from "node:assert/strict";
import { test } from "node:test";
import { createDeferred } from "../../../server/lib/deferred.ts";
import { type Metrics, noMetrics } from "../../../server/lib/metrics.ts";
import { openEnd } from "./end.ts";

test("the round-trip time is measured on an idle connection", async () => {
  const measured = createDeferred<readonly [labels: unknown, seconds: number]>();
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

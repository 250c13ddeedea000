// Tests the cardinality limit and the presence of etcd's metric names.
import assert from "node:assert/strict";
import { test } from "node:test";
import prometheus from "prom-client";
import { systemClock } from "../../../lib/time/system-clock.ts";
import { HealthDefinition } from "../../../proto/gen/health/v1/health.ts";
import { PrometheusMetrics } from "../../../server/lib/metrics/prometheus-metrics.ts";
import type { BoundService } from "../../../server/services/grpc/bound-service.ts";
import { type LocalCaller, LocalCalls } from "../../../server/services/local-calls.ts";
import { createCallMetrics } from "../../../server/transport/grpc/call-metrics.ts";
import type { GrpcMethod } from "../../../server/transport/grpc/grpc-method.ts";

test("series beyond 1,000 are aggregated", async () => {
  const metrics = new PrometheusMetrics();
  try {
    for (let i = 0; i < 5000; i++) {
      metrics.counter("etcd_network_peer_received_bytes_total", { From: i.toString(16) }).add(1);
    }
    const lines = (await metrics.scrape())
      .split("\n")
      .filter((line) => line.startsWith("etcd_network_peer_received_bytes_total{"));
    assert.equal(lines.length, 1001);
    assert(lines.includes('etcd_network_peer_received_bytes_total{From="other"} 4000'), lines.at(-1));
    assert(lines.includes('etcd_network_peer_received_bytes_total{From="0"} 1'));
  } finally {
    metrics.close();
  }
});

test("a scrape includes every earlier update exactly once", async () => {
  const metrics = new PrometheusMetrics({ hasOwnProcess: false });
  const counter = metrics.counter("etcd_mvcc_put_total");
  const histogram = metrics.histogram("etcd_disk_wal_fsync_duration_seconds");
  metrics.beforeScrape(() => metrics.counter("etcd_mvcc_range_total").add(1));
  let total = 0;
  for (const [round, count] of [1, 0, 64, 1000].entries()) {
    for (let i = 0; i < count; i++, total++) {
      counter.add(2);
      histogram.observe(0.5);
    }
    const lines = (await metrics.scrape()).split("\n");
    for (const expected of [
      `etcd_mvcc_put_total ${2 * total}`,
      `etcd_mvcc_range_total ${round + 1}`,
      `etcd_disk_wal_fsync_duration_seconds_count ${total}`,
      `etcd_disk_wal_fsync_duration_seconds_sum ${total / 2}`,
    ]) {
      assert(lines.includes(expected), expected);
    }
  }
});

test("histograms are exported exactly as prom-client's own", async () => {
  const shape = { help: "Help.", buckets: [0.001, 0.5, 2] };
  const plain = { kind: "histogram", ...shape } as const;
  const described = { unused: plain, used: { ...plain, labels: ["type"] } };
  const metrics = new PrometheusMetrics({ hasOwnProcess: false, described });
  const registry = new prometheus.Registry();
  new prometheus.Histogram({ ...shape, name: "unused", registers: [registry] });
  const reference = new prometheus.Histogram({ ...shape, name: "used", labelNames: ["type"], registers: [registry] });
  assert.equal(await metrics.scrape(), await registry.metrics());
  for (const type of ["Put", 'a "quoted" one']) {
    for (const value of [0, 0.001, 0.0011, 0.5, 2, 3]) {
      metrics.histogram("used", { type }).observe(value);
      reference.observe({ type }, value);
      assert.equal(await metrics.scrape(), await registry.metrics());
    }
  }
});

test("a gauge exports its latest value, also one that is set for the scrape", async () => {
  const metrics = new PrometheusMetrics({ hasOwnProcess: false });
  const gauge = metrics.gauge("etcd_server_proposals_pending");
  gauge.set(7);
  gauge.set(3);
  assert.match(await metrics.scrape(), /^etcd_server_proposals_pending 3$/m);
  metrics.beforeScrape(() => gauge.set(0));
  assert.match(await metrics.scrape(), /^etcd_server_proposals_pending 0$/m);
});

test("an invalid amount fails only one scrape", async () => {
  const metrics = new PrometheusMetrics({ hasOwnProcess: false });
  metrics.counter("etcd_mvcc_put_total").add(Number.POSITIVE_INFINITY);
  await assert.rejects(metrics.scrape(), /not a valid number/);
  assert.match(await metrics.scrape(), /^etcd_mvcc_put_total 0$/m);
});

/** Metrics that etcd's alert rules, dashboards or third-party tools require. */
const wanted = `
etcd_cluster_version etcd_debugging_mvcc_keys_total etcd_debugging_snap_save_total_duration_seconds
etcd_debugging_store_watchers etcd_disk_backend_commit_duration_seconds etcd_disk_backend_defrag_duration_seconds
etcd_disk_defrag_inflight etcd_disk_wal_fsync_duration_seconds etcd_mvcc_db_total_size_in_bytes
etcd_mvcc_db_total_size_in_use_in_bytes etcd_mvcc_delete_total etcd_mvcc_hash_rev_duration_seconds
etcd_mvcc_put_total etcd_mvcc_range_total etcd_mvcc_txn_total etcd_network_client_grpc_received_bytes_total
etcd_network_client_grpc_sent_bytes_total etcd_network_peer_received_bytes_total etcd_network_peer_sent_bytes_total
etcd_network_peer_round_trip_time_seconds etcd_network_peer_sent_failures_total etcd_server_has_leader etcd_server_leader_changes_seen_total
etcd_server_proposals_applied_total etcd_server_proposals_committed_total etcd_server_proposals_failed_total
etcd_server_proposals_pending etcd_server_quota_backend_bytes grpc_server_handled_total grpc_server_handling_seconds
grpc_server_started_total process_resident_memory_bytes
`
  .trim()
  .split(/\s+/);

test("all metrics that external tools require are exported", async () => {
  const metrics = new PrometheusMetrics();
  const page = await metrics.scrape();
  assert.deepEqual(
    wanted.filter((name) => !page.includes(`# TYPE ${name} `)),
    [],
  );
  const labels = { grpc_type: "unary", grpc_service: "s", grpc_method: "m" };
  const seconds = metrics.histogram("grpc_server_handling_seconds", labels);
  for (const value of [0.001, 0.005, 0.02, 20]) seconds.observe(value);
  const lines = (await metrics.scrape()).split("\n").filter((line) => line.startsWith("grpc_server_handling_seconds"));
  const numberIn = (start: string): string | undefined =>
    lines.find((line) => line.startsWith(`grpc_server_handling_seconds${start}`))?.split(" ")[1];
  assert.deepEqual(['_bucket{le="0.005"', '_bucket{le="0.025"', '_bucket{le="+Inf"', "_sum", "_count"].map(numberIn), [
    "2",
    "3",
    "4",
    "20.026",
    "4",
  ]);
  metrics.close();
});

test("status codes are not aggregated, however many methods there are", async () => {
  const metrics = new PrometheusMetrics({ hasOwnProcess: false });
  const calls = createCallMetrics(metrics);
  const methods = Array.from({ length: 70 }, (_, i) => ({ kind: "unary", service: "s", name: `m${i}` }) as GrpcMethod);
  for (const method of methods) calls.onRegistered?.(method);
  calls.initializeSeries();
  calls.afterCall?.(methods.at(-1)!, { code: 1, details: "" }, 0, {
    peer: "",
    user: undefined,
    request: undefined,
    requestBytes: 0,
    responseBytes: 0,
  });
  assert.match(await metrics.scrape(), /^grpc_server_handled_total{.*grpc_method="m69",grpc_code="Canceled"} 1$/m);
});

test("a local stream that its caller abandons counts as cancelled", async () => {
  const codes: number[] = [];
  const watch = async function* () {
    for (;;) yield { status: 1 };
  };
  const service = {
    definition: HealthDefinition,
    implementation: { check: watch, list: watch, watch },
  } as BoundService;
  const calls = new LocalCalls([service], {
    clock: systemClock,
    observer: { afterCall: (_, { code }) => codes.push(code) },
  });
  const caller = {
    metadata: new Map(),
    connection: {},
    signal: new AbortController().signal,
  } as unknown as LocalCaller;
  for await (const _ of calls.stream("/grpc.health.v1.Health/Watch", new Uint8Array(), caller)) break;
  assert.deepEqual(codes, [1]);
});

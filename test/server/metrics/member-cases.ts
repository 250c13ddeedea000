// The event that moves each metric of a member.
import assert from "node:assert/strict";
import { closeSync, openSync } from "node:fs";
import { devNull } from "node:os";
import { setImmediate } from "node:timers/promises";
import { Metadata } from "nice-grpc-common";
import { connect, op, type Watch } from "../../../sdk/index.ts";
import { sleep, waitFor } from "../../support/wait.ts";
import { mustRunCli } from "../pki/managed-cluster.ts";
import { clientOptions, type Fixture, startFixture } from "./fixture.ts";
import type { Scenario } from "./scenario.ts";

interface Context extends Fixture {
  watch?: Watch;
  learnerId?: bigint;
  /** An operation that a later case completes. */
  pending?: Promise<unknown>;
}

const url = ({ m1 }: Context): string => `${m1.spec.clientUrl}/metrics`;
const sendLoop = "etcd_debugging_server_watch_send_loop";
const canceledWatches = 'grpc_server_handled_total{grpc_method="Watch",grpc_code="Canceled"}';

/** Calls the JSON gateway, which does not retry. */
const post = ({ m1 }: Context, path: string, body: object, init: RequestInit = {}): Promise<Response> =>
  fetch(`${m1.spec.clientUrl}/v3/${path}`, { method: "POST", body: JSON.stringify(body), ...init });

export const singleMember: Scenario<Context> = {
  name: "single member",
  start: (t) => startFixture(t, "--memory-budget-bytes=1073741824"),
  url,
  cases: [
    {
      event: "a restart with other flags",
      async cause({ m1, client }) {
        await m1.stop();
        await m1.start(
          "--memory-budget-bytes=2147483648",
          "--quota-backend-bytes=1000000000",
          "--feature-gates=InitialCorruptCheck=true",
        );
        await client.kv.get("reconnect");
      },
      changes: {
        quorate_memory_budget_bytes: 2 ** 30,
        quorate_memory_pools_limit_bytes: "up",
        etcd_server_quota_backend_bytes: (bytes) => bytes === 1e9,
        'etcd_server_feature_enabled{name="InitialCorruptCheck",stage="ALPHA"}': 1,
      },
    },
    {
      event: "a put",
      cause: ({ client }) => client.kv.put("a", "1"),
      changes: {
        etcd_mvcc_put_total: 1,
        etcd_debugging_mvcc_keys_total: 1,
        etcd_debugging_mvcc_events_total: 1,
        etcd_debugging_mvcc_current_revision: 1,
        etcd_server_proposals_committed_total: "up",
        etcd_server_proposals_applied_total: "up",
        'etcd_server_request_duration_seconds_count{type="Put",success="true"}': 1,
        'etcd_server_request_duration_seconds_sum{type="Put"}': "up",
        'etcd_server_apply_duration_seconds_count{version="v3",op="Put",success="true"}': 1,
        'etcd_server_apply_duration_seconds_sum{op="Put"}': "up",
        etcd_disk_wal_fsync_duration_seconds_sum: "up",
        etcd_disk_wal_write_bytes_total: "up",
        etcd_network_client_grpc_received_bytes_total: "up",
        etcd_network_client_grpc_sent_bytes_total: "up",
        'grpc_server_started_total{grpc_method="Put"}': 1,
        'grpc_server_handled_total{grpc_method="Put",grpc_code="OK"}': 1,
        'grpc_server_handling_seconds_sum{grpc_method="Put"}': "up",
        'grpc_server_msg_received_total{grpc_method="Put"}': 1,
        'grpc_server_msg_sent_total{grpc_method="Put"}': 1,
        'etcd_server_client_requests_total{type="unary",client_api_version="unknown"}': "up",
      },
    },
    {
      event: "an overwrite",
      cause: ({ client }) => client.kv.put("a", "1"),
      changes: { quorate_mvcc_history_events: 1 },
    },
    {
      event: "a get",
      cause: ({ client }) => client.kv.get("a"),
      changes: {
        etcd_mvcc_range_total: 1,
        'etcd_server_request_duration_seconds_count{type="Range",success="true"}': 1,
        'etcd_server_range_duration_seconds_count{success="true"}': 1,
        etcd_server_range_duration_seconds_sum: "up",
      },
    },
    {
      event: "requests that fail",
      async cause(context) {
        await post(context, "kv/range", { key: "YQ==", revision: 1000 });
        await post(context, "kv/put", { key: "YQ==", lease: 1 });
      },
      changes: {
        'etcd_server_request_duration_seconds_count{type="Range",success="false"}': 1,
        'etcd_server_range_duration_seconds_count{success="false"}': 1,
        'etcd_server_apply_duration_seconds_count{op="Put",success="false"}': 1,
        'grpc_server_handled_total{grpc_method="Range",grpc_code="OutOfRange"}': 1,
      },
    },
    {
      event: "requests that name the client's version",
      async cause({ m1 }) {
        for (const version of ["3.7", "not a version"]) {
          await using client = await connect({
            endpoints: m1.spec.clientUrl,
            ...clientOptions,
            middleware: [
              (call, options) => {
                const metadata = Metadata(options.metadata).set("client-api-version", version);
                return call.next(call.request, { ...options, metadata });
              },
            ],
          });
          await client.kv.get("a");
        }
      },
      changes: {
        'etcd_server_client_requests_total{type="unary",client_api_version="3.7"}': "up",
        'etcd_server_client_requests_total{type="unary",client_api_version="other"}': "up",
      },
    },
    {
      event: "transactions",
      async cause({ client }) {
        await client.txn().then(op.put("b", "1"), op.delete("a")).commit();
        await client.txn().then(op.get("b")).commit();
      },
      changes: {
        etcd_mvcc_txn_total: 1,
        etcd_mvcc_delete_total: 1,
        'etcd_server_request_duration_seconds_count{type="Txn"}': 1,
        'etcd_server_request_duration_seconds_count{type="ReadonlyTxn",success="true"}': 1,
      },
    },
    {
      event: "a watcher that starts in the past",
      async cause(context) {
        context.m1.turns.hold();
        context.watch = context.client.watch({ prefix: "" }, { startRevision: 1n });
        await context.watch.ready;
      },
      changes: {
        etcd_debugging_mvcc_watch_stream_total: 1,
        etcd_debugging_mvcc_watcher_total: 1,
        etcd_debugging_store_watchers: 1,
        etcd_debugging_mvcc_slow_watcher_total: 1,
        'quorate_memory_pool_used_bytes{pool="watchers"}': "up",
        [`${sendLoop}_control_stream_duration_seconds_sum`]: "up",
      },
    },
    {
      event: "the watcher catches up",
      cause: ({ m1 }) => m1.turns.release(),
      changes: {
        etcd_debugging_mvcc_slow_watcher_total: -1,
        [`${sendLoop}_watch_stream_duration_seconds_sum`]: "up",
        [`${sendLoop}_watch_stream_duration_per_event_seconds_sum`]: "up",
      },
    },
    {
      event: "watch events",
      async cause({ client }) {
        for (let i = 0; i < 3; i++) await client.kv.put("b", "2");
      },
      changes: { [`${sendLoop}_watch_stream_duration_seconds_count`]: 3 },
    },
    {
      event: "a progress request",
      cause: ({ watch }) => watch!.requestProgress(),
      changes: { [`${sendLoop}_progress_duration_seconds_sum`]: "up" },
    },
    {
      event: "the SDK closes its last watch",
      cause: ({ watch }) => watch!.close(),
      changes: {
        etcd_debugging_mvcc_watcher_total: -1,
        etcd_debugging_mvcc_watch_stream_total: -1,
        [canceledWatches]: 1,
      },
    },
    {
      event: "a gateway client cancels its watch",
      async cause(context) {
        const controller = new AbortController();
        const response = await post(
          context,
          "watch",
          { create_request: { key: "YQ==" } },
          { signal: controller.signal },
        );
        await response.body!.getReader().read();
        controller.abort();
      },
      changes: { [canceledWatches]: 1, 'grpc_server_handled_total{grpc_method="Watch"}': 1 },
    },
    {
      event: "a lease is granted, renewed and revoked",
      async cause({ client }) {
        const { id } = await client.lease.grant({ ttl: "10m" });
        await client.lease.keepAliveOnce(id);
        await client.lease.revoke(id);
      },
      changes: {
        etcd_debugging_lease_granted_total: 1,
        etcd_debugging_lease_renewed_total: 1,
        etcd_debugging_lease_revoked_total: 1,
        etcd_debugging_server_lease_expired_total: 0,
      },
    },
    {
      event: "a lease expires",
      cause: ({ client }) => client.lease.grant({ ttl: "1s" }),
      changes: { etcd_debugging_server_lease_expired_total: 1, etcd_debugging_lease_revoked_total: 1 },
    },
    {
      event: "a write waits for its save",
      cause(context) {
        context.m1.fsyncs.hold();
        context.pending = context.client.kv.put("a", "3");
      },
      changes: { etcd_server_proposals_pending: "up" },
    },
    {
      event: "the write completes",
      cause({ m1, pending }) {
        m1.fsyncs.release();
        return pending;
      },
      changes: { etcd_server_proposals_pending: (count) => count === 0 },
    },
    {
      event: "writes fill the write buffer",
      async cause({ client }) {
        for (let i = 0; i < 9; i++) await client.kv.put("large", "v".repeat(2 ** 20));
      },
      changes: {
        etcd_disk_backend_commit_duration_seconds_sum: "up",
        etcd_mvcc_db_total_size_in_bytes: (bytes) => bytes > 2 ** 23,
        etcd_mvcc_db_total_size_in_use_in_bytes: (bytes) => bytes > 2 ** 23,
      },
    },
    {
      event: "a hash request",
      cause: (context) => post(context, "maintenance/hashkv", {}),
      changes: { etcd_mvcc_hash_rev_duration_seconds_sum: "up" },
    },
    {
      event: "a compaction",
      cause: (context) => post(context, "kv/compaction", { revision: `${context.client.revision}`, physical: true }),
      changes: {
        etcd_debugging_mvcc_compact_revision: "up",
        'etcd_server_apply_duration_seconds_count{op="Compaction"}': 1,
      },
    },
    {
      event: "a defragmentation starts",
      cause(context) {
        context.m1.defragmentation.hold();
        context.pending = post(context, "maintenance/defragment", {});
      },
      changes: { etcd_disk_defrag_inflight: 1 },
    },
    {
      event: "the defragmentation ends",
      cause({ m1, pending }) {
        m1.defragmentation.release();
        return pending;
      },
      changes: {
        etcd_disk_defrag_inflight: -1,
        etcd_disk_backend_defrag_duration_seconds_sum: "up",
        etcd_mvcc_db_total_size_in_bytes: "down",
        etcd_mvcc_db_total_size_in_use_in_bytes: (bytes) => bytes < 2 ** 22,
      },
    },
    {
      event: "a prefix quota is set and exceeded",
      async cause({ m1, client }) {
        await mustRunCli("quota", "set", "q/", "--max-bytes=100", "--max-keys=1", `--endpoints=${m1.spec.clientUrl}`);
        await client.kv.put("q/1", "v");
        await assert.rejects(client.kv.put("q/2", "v"), { code: "QUOTA_EXCEEDED" });
      },
      changes: {
        quorate_prefix_quota_max_bytes: 100,
        quorate_prefix_quota_max_keys: 1,
        quorate_prefix_quota_used_bytes: 4,
        quorate_prefix_quota_used_keys: 1,
        quorate_prefix_quota_rejections_total: 1,
      },
    },
    {
      event: "a health check",
      cause: ({ m1 }) => fetch(`${m1.spec.clientUrl}/health`),
      changes: { etcd_server_health_success: 1, etcd_server_health_failures: 0 },
    },
    {
      event: "the volumes are resized",
      cause({ m1 }) {
        m1.volumes.data = { freeBytes: 53e9, totalBytes: 104e9 };
        m1.volumes.wal = { freeBytes: 6e9, totalBytes: 12e9 };
      },
      changes: {
        quorate_disk_free_bytes: 3e9,
        quorate_disk_total_bytes: 4e9,
        quorate_wal_disk_free_bytes: 1e9,
        quorate_wal_disk_total_bytes: 2e9,
      },
    },
    {
      event: "the disk fills up",
      cause({ m1 }) {
        m1.volumes.data.freeBytes = 1000;
      },
      changes: { quorate_disk_full: 1, 'etcd_debugging_server_alarms{alarm_type="NOSPACE"}': 1 },
    },
    {
      event: "a health check during the alarm",
      cause: ({ m1 }) => fetch(`${m1.spec.clientUrl}/health`),
      changes: { etcd_server_health_failures: 1 },
    },
    {
      event: "disk space is freed",
      cause({ m1 }) {
        m1.volumes.data.freeBytes = 50e9;
      },
      changes: { quorate_disk_full: -1, etcd_debugging_server_alarms: -1 },
    },
    {
      event: "files are opened",
      cause({ t }) {
        const descriptors = Array.from({ length: 100 }, () => openSync(devNull, "r"));
        t.after(() => descriptors.map((descriptor) => closeSync(descriptor)));
      },
      changes: { os_fd_used: "up" },
    },
    {
      event: "the event loop is blocked",
      async cause() {
        // A scrape resets the monitor, which needs a sample before and after the block. Its native timer is due before
        // these, but Node.js runs all overdue JavaScript timers in one batch, so wait for the end of the timers phase.
        await sleep(60);
        await setImmediate();
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 240);
        await sleep(60);
      },
      changes: { 'quorate_event_loop_delay_seconds{quantile="1"}': (seconds) => seconds > 0.15 },
    },
    {
      event: "a downgrade is enabled",
      cause: (context) => post(context, "maintenance/downgrade", { action: "ENABLE", version: "3.5" }),
      changes: { 'etcd_cluster_version{cluster_version="3.5"}': 1, 'etcd_cluster_version{cluster_version="3.6"}': -1 },
    },
  ],
};

export const cluster: Scenario<Context> = {
  name: "cluster",
  // Every apply takes longer than this limit.
  start: (t) => startFixture(t, "--warning-apply-duration=1us"),
  url,
  cases: [
    {
      event: "an apply exceeds --warning-apply-duration",
      cause: ({ client }) => client.kv.put("a", "1"),
      changes: { etcd_server_slow_apply_total: "up" },
    },
    {
      event: "a learner is added but does not start",
      async cause(context) {
        const { member } = await context.client.cluster.add(["http://127.0.0.1:1"], { isLearner: true });
        context.learnerId = member.id;
      },
      changes: {
        etcd_network_known_peers: 1,
        etcd_network_active_peers: 0,
        etcd_network_peer_sent_failures_total: "up",
      },
    },
    {
      event: "the learner is removed",
      cause: ({ client, learnerId }) => client.cluster.remove(learnerId!),
      changes: { etcd_network_known_peers: -1 },
    },
    {
      event: "a learner starts and the leader fails to create its snapshot",
      async cause(context) {
        const { m1, m2, client } = context;
        await client.kv.put("large", "v".repeat(100_000));
        m1.failsToCreateSnapshots = true;
        await client.cluster.add([m2.spec.peerUrl], { isLearner: true });
        context.pending = m2.start("--initial-cluster-state=existing", `--initial-cluster=${m2.spec.initialCluster}`);
      },
      changes: { etcd_network_active_peers: 1, quorate_snapshot_send_failures_total: "up" },
    },
    {
      event: "the snapshot is sent",
      cause({ m1, pending }) {
        m1.failsToCreateSnapshots = false;
        return pending;
      },
      changes: {
        etcd_debugging_snap_save_total_duration_seconds_sum: "up",
        etcd_snap_db_save_total_duration_seconds_sum: "up",
        etcd_network_peer_sent_bytes_total: (bytes) => bytes > 100_000,
        etcd_network_peer_received_bytes_total: "up",
        etcd_network_peer_round_trip_time_seconds_sum: "up",
      },
    },
    {
      event: "the leader stops without a successor",
      url: ({ m2 }) => `${m2.spec.clientUrl}/metrics`,
      cause: ({ m1 }) => m1.stop(),
      changes: { quorate_leader_suspicions_total: "up" },
    },
    {
      event: "the leader restarts and the learner is promoted",
      url: ({ m2 }) => `${m2.spec.clientUrl}/metrics`,
      async cause(context) {
        await context.m1.start();
        await waitFor("the learner has caught up", async () => {
          return (await post(context, "cluster/member/promote", { ID: `${context.m2.id}` })).ok;
        });
      },
      changes: { etcd_server_is_learner: -1 },
    },
    {
      event: "the leader pauses for three heartbeat intervals",
      cause({ m1 }) {
        m1.clockOffsetMs += 300;
      },
      changes: { etcd_server_heartbeat_send_failures_total: "up" },
    },
    {
      event: "leadership is transferred",
      cause: (context) => post(context, "maintenance/transfer-leadership", { targetID: `${context.m2.id}` }),
      changes: { etcd_server_is_leader: -1, etcd_server_leader_changes_seen_total: "up" },
    },
    {
      event: "the other voter stops while a read is pending",
      async cause(context) {
        const read = async (): Promise<unknown> => (await post(context, "kv/range", { key: "YQ==" })).ok && read();
        context.pending = read();
        await context.m2.stop();
      },
      changes: {
        etcd_network_active_peers: -1,
        etcd_network_peer_sent_failures_total: "up",
        etcd_server_slow_read_indexes_total: "up",
        etcd_server_has_leader: -1,
      },
    },
    {
      event: "the read times out",
      cause({ m1, pending }) {
        m1.clockOffsetMs += 10_000;
        return pending;
      },
      changes: { etcd_server_read_indexes_failed_total: (count) => count > 0 },
    },
    {
      event: "a write is rejected because there is no leader",
      cause: (context) => post(context, "kv/put", { key: "YQ==" }),
      changes: {
        etcd_server_proposals_failed_total: "up",
        'etcd_server_request_duration_seconds_count{type="Put",success="false"}': 1,
      },
    },
  ],
};

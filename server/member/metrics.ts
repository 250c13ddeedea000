// Member-level Prometheus metrics. Components register their own counters.

import type { Disk } from "../../lib/files/disk.ts";
import type { Gauge, MetricLabels } from "../../lib/metrics.ts";
import { descriptorsInUse, maxDescriptors } from "../../lib/process/system-descriptors.ts";
import type { MemberConfig } from "../config.ts";
import { repairsOf } from "../core/replica/membership/records.ts";
import type { Replica } from "../core/replica/replica.ts";
import { acceptedFeatureVersions, supportedFeatureVersions } from "../core/state/feature-version.ts";
import type { Backend } from "../core/storage/backend.ts";
import type { WatchHub } from "../core/watch/watch-hub.ts";
import type { PrometheusMetrics } from "../lib/metrics/prometheus-metrics.ts";
import { currentFormat, type Identity } from "../lifecycle/datadir/identity.ts";
import type { MemberDirs } from "../lifecycle/env.ts";
import { movedPeerUrls } from "../peers/moved-peers.ts";
import type { Caller } from "../peers/peer-listener.ts";
import { clusterVersionOf } from "../services/grpc/downgrade.ts";
import { gitSha, productVersion } from "../version.ts";
import type { MemberMemory } from "./memory.ts";

/** Exports the memory budget and the use of each pool. */
export function describeMemory(metrics: PrometheusMetrics, memory: MemberMemory): void {
  metrics.gauge("quorate_memory_budget_bytes").set(memory.budgetBytes);
  metrics.gauge("quorate_memory_pools_limit_bytes").set(memory.total.maxBytes);
  metrics.beforeScrape(() => {
    for (const [pool, bytes] of memory.usage()) metrics.gauge("quorate_memory_pool_used_bytes", { pool }).set(bytes);
  });
}

/** Exports the size and free space of the data volume and the WAL volume, which may be the same. */
export function describeDisks(metrics: PrometheusMetrics, disk: Disk, { dir, walDir = dir }: MemberDirs): void {
  const sample = (name: string, read: () => number): void => {
    try {
      metrics.gauge(name).set(read());
    } catch {
      // A failing disk must not fail the scrape, nor look full or healthy.
      metrics.gauge(name).set(Number.NaN);
    }
  };
  metrics.beforeScrape(() => {
    sample("quorate_disk_free_bytes", () => disk.freeBytes(dir));
    sample("quorate_disk_total_bytes", () => disk.totalBytes(dir));
    sample("quorate_wal_disk_free_bytes", () => disk.freeBytes(walDir));
    sample("quorate_wal_disk_total_bytes", () => disk.totalBytes(walDir));
  });
}

/** Exports a series of value 1 for each set of labels that is listed at a scrape. Earlier series drop to 0. */
function describeSet(metrics: PrometheusMetrics, name: string, list: () => readonly MetricLabels[]): void {
  let shown: readonly Gauge[] = [];
  metrics.beforeScrape(() => {
    for (const gauge of shown) gauge.set(0);
    shown = list().map((labels) => metrics.gauge(name, labels));
    for (const gauge of shown) gauge.set(1);
  });
}

/** Exports the member list. As in etcd, it includes this member, and the series of a removed member drops to 0. */
function describeKnownPeers(metrics: PrometheusMetrics, { machine, memberId }: Replica): void {
  describeSet(metrics, "etcd_network_known_peers", () =>
    machine.members.list().map(({ id }) => ({ Local: memberId.toString(16), Remote: id.toString(16) })),
  );
}

/**
 * Exports the members whose addresses seem to have changed.
 *
 * @param oneWayCallerOf Describes a peer that has connected to this member, but that this member cannot connect to.
 */
export function describeMoves(
  metrics: PrometheusMetrics,
  { initialAdvertisePeerUrls }: MemberConfig,
  { machine, memberId }: Replica,
  oneWayCallerOf: (id: bigint) => Caller | undefined,
): void {
  describeSet(metrics, "quorate_member_moved", () =>
    machine.members.list().flatMap(({ id, peerUrls }) => {
      const caller = id === memberId ? { advertisedUrls: initialAdvertisePeerUrls, source: "" } : oneWayCallerOf(id);
      const moved = caller && movedPeerUrls(peerUrls, caller.advertisedUrls, caller.source);
      return moved ? { server_id: id.toString(16), peer_urls: moved.join() } : [];
    }),
  );
}

/** Exports the feature gates that --feature-gates can change. The others are accepted without effect. */
function describeFeatureGates(metrics: PrometheusMetrics, config: MemberConfig): void {
  const labels = { name: "InitialCorruptCheck", stage: "ALPHA" };
  metrics.gauge("etcd_server_feature_enabled", labels).set(config.initialCorruptCheck ? 1 : 0);
}

/** Registers the member's gauges, most of which are updated at each scrape. */
export function describeMember(
  metrics: PrometheusMetrics,
  config: MemberConfig,
  identity: Identity,
  replica: Replica,
  backend: Backend,
  hub: WatchHub,
): void {
  metrics.gauge("etcd_server_version", { server_version: config.apiVersion }).set(1);
  metrics.gauge("quorate_build_info", { version: productVersion, revision: gitSha() }).set(1);
  metrics.gauge("quorate_storage_schema_version").set(currentFormat);
  metrics.gauge("quorate_supported_feature_version").set(supportedFeatureVersions.max);
  metrics.gauge("quorate_max_feature_version").set(acceptedFeatureVersions(config).max);
  metrics.gauge("etcd_server_id", { server_id: identity.memberId.toString(16) }).set(1);
  metrics.gauge("etcd_server_quota_backend_bytes").set(config.quotaBytes);
  metrics.gauge("quorate_member_repair_timestamp_seconds", { member: config.name }).set(0);
  describeFeatureGates(metrics, config);
  describeKnownPeers(metrics, replica);
  const { machine } = replica;
  const { mvcc } = machine;
  describeSet(metrics, "etcd_cluster_version", () => [
    { cluster_version: clusterVersionOf(machine, config.apiVersion).split(".", 2).join(".") },
  ]);
  describeSet(metrics, "etcd_debugging_server_alarms", () =>
    replica.health.alarms().map(({ memberId, type }) => ({
      server_id: memberId.toString(16),
      alarm_type: type === "corrupt" ? "CORRUPT" : "NOSPACE",
    })),
  );
  metrics.gauge("os_fd_limit").set(maxDescriptors());
  const ranges = metrics.counter("etcd_mvcc_range_total");
  let rangesCounted = 0;
  metrics.beforeScrape(() => {
    metrics.gauge("quorate_cluster_feature_version").set(machine.featureVersion);
    ranges.add(machine.rangesRead - rangesCounted);
    rangesCounted = machine.rangesRead;
    metrics.gauge("etcd_server_proposals_committed_total").set(replica.raftStatus().commit);
    metrics.gauge("etcd_server_proposals_applied_total").set(machine.appliedIndex);
    metrics.gauge("quorate_disk_full").set(replica.health.diskSpace.isFull ? 1 : 0);
    metrics.gauge("os_fd_used").set(descriptorsInUse());
    const keys = backend.rowCount("current") + backend.rowCount("longCurrent");
    metrics.gauge("etcd_debugging_mvcc_keys_total").set(keys);
    metrics.gauge("quorate_mvcc_history_events").set(backend.rowCount("events") - keys);
    metrics.gauge("etcd_server_is_learner").set(replica.isLearner ? 1 : 0);
    const size = backend.sizeBytes();
    metrics.gauge("etcd_mvcc_db_total_size_in_bytes").set(size.total);
    metrics.gauge("etcd_mvcc_db_total_size_in_use_in_bytes").set(size.inUse);
    metrics.gauge("etcd_debugging_mvcc_current_revision").set(mvcc.currentRevision);
    metrics.gauge("etcd_debugging_mvcc_compact_revision").set(Math.max(0, mvcc.compactRevision));
    for (const { name, atMs } of repairsOf(machine.settings))
      metrics.gauge("quorate_member_repair_timestamp_seconds", { member: name }).set(atMs / 1000);
    const counts = hub.counts;
    metrics.gauge("etcd_debugging_mvcc_watch_stream_total").set(counts.streams);
    metrics.gauge("etcd_debugging_mvcc_watcher_total").set(counts.watchers);
    metrics.gauge("etcd_debugging_store_watchers").set(counts.watchers);
    metrics.gauge("etcd_debugging_mvcc_slow_watcher_total").set(counts.slowWatchers);
  });
}

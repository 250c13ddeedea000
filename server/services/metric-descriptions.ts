// What each metric is. Help texts say what is counted here, where etcd's counterpart is not quite the same.

type Kind = "counter" | "gauge" | "histogram";

export interface Description {
  readonly kind: Kind;
  readonly help: string;
  readonly labels?: readonly string[];
  readonly buckets?: readonly number[];
}

/** `count` buckets that start at `start` and grow by the factor 2, as etcd's are. */
const doubling = (start: number, count: number): number[] => Array.from({ length: count }, (_, i) => start * 2 ** i);
const rpcLabels = ["grpc_type", "grpc_service", "grpc_method"] as const;

/** Of every process. */
const processDescriptions = {
  quorate_event_loop_delay_seconds: {
    kind: "gauge",
    help: "Delay of the event loop since the last scrape.",
    labels: ["quantile"],
  },
} as const;

/** What a member counts, and a proxy. */
export const descriptions: { readonly [name: string]: Description } = {
  etcd_server_version: {
    kind: "gauge",
    help: "The API version this member offers, as label.",
    labels: ["server_version"],
  },
  etcd_server_id: { kind: "gauge", help: "This member's id, as label.", labels: ["server_id"] },
  etcd_server_has_leader: { kind: "gauge", help: "1 when a leader is known." },
  etcd_server_is_leader: { kind: "gauge", help: "1 when this member leads." },
  etcd_server_is_learner: { kind: "gauge", help: "1 when this member is a learner." },
  etcd_server_leader_changes_seen_total: { kind: "counter", help: "Leader changes seen." },
  etcd_server_proposals_committed_total: { kind: "gauge", help: "Index of the last committed entry." },
  etcd_server_proposals_applied_total: { kind: "gauge", help: "Index of the last applied entry." },
  etcd_server_proposals_pending: { kind: "gauge", help: "Proposals that wait for their outcome." },
  etcd_server_proposals_failed_total: { kind: "counter", help: "Proposals without an outcome." },
  etcd_server_slow_apply_total: { kind: "counter", help: "Batches that took 100 ms or longer to apply." },
  etcd_server_slow_read_indexes_total: { kind: "counter", help: "Read requests that had to be sent again." },
  etcd_server_read_indexes_failed_total: { kind: "counter", help: "Reads that no quorum confirmed in time." },
  etcd_server_quota_backend_bytes: { kind: "gauge", help: "Bytes the store may use; 0 for no limit." },
  etcd_server_health_success: { kind: "counter", help: "Health checks that succeeded." },
  etcd_server_health_failures: { kind: "counter", help: "Health checks that failed." },
  etcd_disk_wal_fsync_duration_seconds: {
    kind: "histogram",
    help: "Time to write and sync one group of log entries.",
    buckets: doubling(0.001, 14),
  },
  etcd_disk_wal_write_bytes_total: { kind: "counter", help: "Bytes written to the log." },
  etcd_disk_backend_commit_duration_seconds: {
    kind: "histogram",
    help: "Time to commit one batch of the store, on its own thread.",
    buckets: doubling(0.001, 14),
  },
  etcd_mvcc_db_total_size_in_bytes: { kind: "gauge", help: "Size of the store's file." },
  etcd_mvcc_db_total_size_in_use_in_bytes: { kind: "gauge", help: "Part of the store's file that holds data." },
  etcd_mvcc_hash_rev_duration_seconds: {
    kind: "histogram",
    help: "Time to hash all keys at a revision, with the time given to others in between.",
    buckets: doubling(0.01, 15),
  },
  etcd_debugging_mvcc_current_revision: { kind: "gauge", help: "Revision of the store." },
  etcd_debugging_mvcc_compact_revision: { kind: "gauge", help: "Revision the store was last compacted to." },
  etcd_debugging_mvcc_events_total: { kind: "counter", help: "Changes made to the store." },
  etcd_debugging_mvcc_watch_stream_total: { kind: "gauge", help: "Open watch streams." },
  etcd_debugging_mvcc_watcher_total: { kind: "gauge", help: "Watchers." },
  etcd_debugging_mvcc_slow_watcher_total: { kind: "gauge", help: "Watchers that are behind." },
  etcd_debugging_lease_granted_total: { kind: "counter", help: "Leases granted." },
  etcd_debugging_lease_revoked_total: { kind: "counter", help: "Leases revoked." },
  etcd_debugging_lease_renewed_total: { kind: "counter", help: "Leases renewed." },
  etcd_debugging_server_lease_expired_total: { kind: "counter", help: "Leases that ran out." },
  etcd_network_client_grpc_received_bytes_total: { kind: "counter", help: "Bytes received from clients." },
  etcd_network_client_grpc_sent_bytes_total: { kind: "counter", help: "Bytes sent to clients." },
  etcd_network_peer_sent_bytes_total: { kind: "counter", help: "Bytes sent to a member.", labels: ["To"] },
  etcd_network_peer_sent_failures_total: { kind: "counter", help: "Sends to a member that failed.", labels: ["To"] },
  etcd_network_peer_received_bytes_total: { kind: "counter", help: "Bytes received from a member.", labels: ["From"] },
  etcd_network_peer_round_trip_time_seconds: {
    kind: "histogram",
    help: "Time until a member answered a ping.",
    labels: ["To"],
    buckets: doubling(0.0001, 16),
  },
  etcd_snap_db_save_total_duration_seconds: {
    kind: "histogram",
    help: "Time to make and send a snapshot.",
    buckets: doubling(0.1, 10),
  },
  etcd_grpc_proxy_cache_hits_total: { kind: "gauge", help: "Serializable reads that another one answered." },
  etcd_grpc_proxy_cache_misses_total: { kind: "gauge", help: "Serializable reads that a member was asked for." },
  etcd_grpc_proxy_cache_keys_total: { kind: "gauge", help: "Serializable reads under way that others may join." },
  etcd_grpc_proxy_events_coalescing_total: { kind: "counter", help: "Events that came once for several watches." },
  etcd_grpc_proxy_watchers_coalescing_total: { kind: "gauge", help: "Watches that another client's watch serves." },
  quorate_build_info: {
    kind: "gauge",
    help: "Product version and git commit of this member.",
    labels: ["version", "revision"],
  },
  quorate_cluster_feature_version: { kind: "gauge", help: "Cluster feature version that this member has applied." },
  quorate_supported_feature_version: {
    kind: "gauge",
    help: "Highest cluster feature version that this build supports.",
  },
  quorate_max_feature_version: { kind: "gauge", help: "Highest cluster feature version after --max-feature-version." },
  quorate_storage_schema_version: { kind: "gauge", help: "Storage schema version of the data directory." },
  quorate_memory_budget_bytes: { kind: "gauge", help: "The member's memory budget." },
  quorate_memory_pools_limit_bytes: { kind: "gauge", help: "The part of the memory budget that all pools share." },
  quorate_memory_pool_used_bytes: { kind: "gauge", help: "Memory in use, by pool.", labels: ["pool"] },
  quorate_snapshot_send_failures_total: { kind: "counter", help: "Snapshots that did not reach a member." },
  quorate_disk_free_bytes: { kind: "gauge", help: "Free space on the data volume, not counting the reserve file." },
  quorate_storage_stalled: { kind: "gauge", help: "1 while this member's WAL or apply has stalled, otherwise 0." },
  etcd_cluster_version: {
    kind: "gauge",
    help: "The cluster's version, as label.",
    labels: ["cluster_version"],
  },
  etcd_disk_backend_defrag_duration_seconds: {
    kind: "histogram",
    help: "Time to write the store anew without its empty room.",
    buckets: doubling(0.1, 13),
  },
  etcd_disk_defrag_inflight: { kind: "gauge", help: "1 while the store is being written anew." },
  etcd_mvcc_put_total: { kind: "counter", help: "Keys put, as this member applied them." },
  etcd_mvcc_delete_total: { kind: "counter", help: "Deletions of a key or a range, as this member applied them." },
  etcd_mvcc_range_total: { kind: "counter", help: "Ranges read: requests to this member, and those of txns." },
  etcd_mvcc_txn_total: { kind: "counter", help: "Txns with more than one operation, as this member applied them." },
  etcd_debugging_mvcc_keys_total: { kind: "gauge", help: "Keys that there are." },
  etcd_debugging_store_watchers: { kind: "gauge", help: "Watchers." },
  etcd_debugging_snap_save_total_duration_seconds: {
    kind: "histogram",
    help: "Time to make a snapshot for a member that is behind.",
    buckets: doubling(0.001, 14),
  },
  etcd_debugging_server_alarms: {
    kind: "gauge",
    help: "1 for each alarm that is raised.",
    labels: ["server_id", "alarm_type"],
  },
  os_fd_used: { kind: "gauge", help: "Open file descriptors." },
  os_fd_limit: { kind: "gauge", help: "File descriptors that the process may have." },
  grpc_server_handling_seconds: {
    kind: "histogram",
    help: "Time from a call's beginning to its end.",
    labels: rpcLabels,
    buckets: [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10],
  },
  grpc_server_started_total: { kind: "counter", help: "RPCs started.", labels: rpcLabels },
  grpc_server_handled_total: { kind: "counter", help: "RPCs ended, by code.", labels: [...rpcLabels, "grpc_code"] },
  grpc_server_msg_received_total: { kind: "counter", help: "Messages received from clients.", labels: rpcLabels },
  grpc_server_msg_sent_total: { kind: "counter", help: "Messages sent to clients.", labels: rpcLabels },
  ...processDescriptions,
};

/** What a discovery server counts. It has no store, and must not look like a member without a leader. */
export const discoveryDescriptions: typeof descriptions = {
  quorate_discovery_ready: { kind: "gauge", help: "1 once the cluster has said what is registered." },
  quorate_discovery_age_seconds: {
    kind: "gauge",
    help: "Time since what is shown was last known to be true; 0 while it is.",
  },
  quorate_discovery_services: { kind: "gauge", help: "Services that have instances." },
  quorate_discovery_instances: { kind: "gauge", help: "Instances that are shown." },
  quorate_discovery_preserved_instances: {
    kind: "gauge",
    help: "Instances that are shown although they have vanished, since so many did at once.",
  },
  quorate_discovery_http_requests_total: {
    kind: "counter",
    help: "Requests over HTTP, by endpoint and status; 499 where the asker did not wait for the answer.",
    labels: ["endpoint", "code"],
  },
  quorate_discovery_dns_queries_total: { kind: "counter", help: "Questions by DNS.", labels: ["transport"] },
  quorate_discovery_http_blocking_queries: { kind: "gauge", help: "Requests over HTTP that wait for a change." },
  ...processDescriptions,
};

// The name, type, help text and labels of every metric. docs/reference/metrics.md is generated from this file.

type Kind = "counter" | "gauge" | "histogram";

export interface Description {
  readonly kind: Kind;
  readonly help: string;
  readonly labels?: readonly string[];
  readonly buckets?: readonly number[];
  /** Cardinality limit. Default: 1,000. */
  readonly maxSeries?: number;
}

/** Returns `count` exponential buckets from `start` with a factor of 2, as etcd uses. */
const doubling = (start: number, count: number): number[] => Array.from({ length: count }, (_, i) => start * 2 ** i);
const rpcLabels = ["grpc_type", "grpc_service", "grpc_method"] as const;

/** Metrics that every process exports. */
const processDescriptions = {
  quorate_event_loop_delay_seconds: {
    kind: "gauge",
    help: "Event loop delay since the last scrape, in seconds.",
    labels: ["quantile"],
  },
} as const;

/** Metrics of every gRPC server. */
const rpcDescriptions: { readonly [name: string]: Description } = {
  grpc_server_handling_seconds: {
    kind: "histogram",
    help: "Duration of RPCs, from start to completion.",
    labels: rpcLabels,
    buckets: [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10],
  },
  grpc_server_started_total: { kind: "counter", help: "Total number of RPCs started.", labels: rpcLabels },
  grpc_server_handled_total: {
    kind: "counter",
    help: "Total number of RPCs completed, by status code.",
    labels: [...rpcLabels, "grpc_code"],
    // Every method has a series for each of the 17 codes. Clients cannot add to them.
    maxSeries: Number.POSITIVE_INFINITY,
  },
  grpc_server_msg_received_total: {
    kind: "counter",
    help: "Total number of gRPC messages received from clients.",
    labels: rpcLabels,
  },
  grpc_server_msg_sent_total: {
    kind: "counter",
    help: "Total number of gRPC messages sent to clients.",
    labels: rpcLabels,
  },
  etcd_server_client_requests_total: {
    kind: "counter",
    help: "Total number of RPCs started, by the client-api-version header.",
    labels: ["type", "client_api_version"],
  },
};

/** Metrics of a member. */
export const descriptions: { readonly [name: string]: Description } = {
  etcd_server_version: {
    kind: "gauge",
    help: "Always 1. The server_version label is the etcd API version that this member reports.",
    labels: ["server_version"],
  },
  etcd_server_id: {
    kind: "gauge",
    help: "Always 1. The server_id label is this member's ID in hexadecimal.",
    labels: ["server_id"],
  },
  etcd_server_has_leader: { kind: "gauge", help: "Whether this member knows a leader (1) or not (0)." },
  etcd_server_is_leader: { kind: "gauge", help: "Whether this member is the leader (1) or not (0)." },
  etcd_server_is_learner: { kind: "gauge", help: "Whether this member is a learner (1) or not (0)." },
  etcd_server_leader_changes_seen_total: {
    kind: "counter",
    help: "Total number of leader changes seen by this member.",
  },
  quorate_lease_disconnect_revokes_total: {
    kind: "counter",
    help: "Total number of leases that this member revoked because their client disconnected and did not return.",
  },
  quorate_leader_suspicions_total: {
    kind: "counter",
    help: "Total number of times that the leader refused a redial, which allows an election before the timeout.",
  },
  etcd_server_proposals_committed_total: { kind: "gauge", help: "Raft index of the last committed entry." },
  etcd_server_proposals_applied_total: { kind: "gauge", help: "Raft index of the last applied entry." },
  etcd_server_proposals_pending: { kind: "gauge", help: "Current number of pending proposals." },
  etcd_server_proposals_failed_total: { kind: "counter", help: "Total number of failed proposals." },
  etcd_server_request_duration_seconds: {
    kind: "histogram",
    help: "Latency of reads and proposals. A proposal counts as a success once it is applied, whatever its result.",
    labels: ["type", "success"],
    buckets: doubling(0.001, 14),
  },
  etcd_server_range_duration_seconds: {
    kind: "histogram",
    help: "Latency of Range requests in the store, excluding the wait for a read index.",
    labels: ["success"],
    buckets: doubling(0.0001, 20),
  },
  etcd_server_apply_duration_seconds: {
    kind: "histogram",
    help: "Duration of applying a committed command.",
    labels: ["version", "op", "success"],
    buckets: doubling(0.0001, 20),
  },
  etcd_server_heartbeat_send_failures_total: {
    kind: "counter",
    help: "Total number of heartbeats that the leader sent more than two intervals after the previous one.",
  },
  etcd_server_feature_enabled: {
    kind: "gauge",
    help: "Whether a feature gate is enabled (1) or not (0). Gates that have no effect are omitted.",
    labels: ["name", "stage"],
  },
  etcd_server_slow_apply_total: { kind: "counter", help: "Total number of apply batches that took 100 ms or longer." },
  etcd_server_slow_read_indexes_total: {
    kind: "counter",
    help: "Total number of ReadIndex requests that waited 500 ms or longer for a leader or its response.",
  },
  etcd_server_read_indexes_failed_total: {
    kind: "counter",
    help: "Total number of ReadIndex requests that timed out.",
  },
  etcd_server_quota_backend_bytes: { kind: "gauge", help: "Backend storage quota in bytes, or 0 if unlimited." },
  etcd_server_health_success: { kind: "counter", help: "Total number of successful health checks." },
  etcd_server_health_failures: { kind: "counter", help: "Total number of failed health checks." },
  etcd_disk_wal_fsync_duration_seconds: {
    kind: "histogram",
    help: "Latency of writing and fsyncing one batch of WAL entries.",
    buckets: doubling(0.001, 14),
  },
  etcd_disk_wal_write_bytes_total: { kind: "counter", help: "Total number of bytes written to the WAL." },
  etcd_disk_backend_commit_duration_seconds: {
    kind: "histogram",
    help: "Latency of backend commits.",
    buckets: doubling(0.001, 14),
  },
  etcd_mvcc_db_total_size_in_bytes: { kind: "gauge", help: "Size of the backend database file in bytes." },
  etcd_mvcc_db_total_size_in_use_in_bytes: {
    kind: "gauge",
    help: "Bytes of the backend database file that are in use.",
  },
  etcd_mvcc_hash_rev_duration_seconds: {
    kind: "histogram",
    help: "Duration of hashing the keyspace at a revision, including time yielded to other requests.",
    buckets: doubling(0.01, 15),
  },
  etcd_debugging_mvcc_current_revision: { kind: "gauge", help: "Current revision of the store." },
  etcd_debugging_mvcc_compact_revision: { kind: "gauge", help: "Revision of the last compaction." },
  etcd_debugging_mvcc_events_total: { kind: "counter", help: "Total number of key changes applied by this member." },
  etcd_debugging_mvcc_watch_stream_total: { kind: "gauge", help: "Current number of watch streams." },
  etcd_debugging_mvcc_watcher_total: { kind: "gauge", help: "Current number of watchers." },
  etcd_debugging_mvcc_slow_watcher_total: { kind: "gauge", help: "Current number of unsynced watchers." },
  etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds: {
    kind: "histogram",
    help: "Duration of encoding and writing a watch response with events. One in 16 responses is timed.",
    buckets: doubling(0.001, 14),
  },
  etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds: {
    kind: "histogram",
    help: "Duration of encoding and writing a watch response, per event. One in 16 responses is timed.",
    buckets: doubling(0.001, 14),
  },
  etcd_debugging_server_watch_send_loop_control_stream_duration_seconds: {
    kind: "histogram",
    help: "Duration of encoding and writing a response that confirms the creation or cancellation of a watcher.",
    buckets: doubling(0.001, 14),
  },
  etcd_debugging_server_watch_send_loop_progress_duration_seconds: {
    kind: "histogram",
    help: "Duration of encoding and writing a watch progress notification.",
    buckets: doubling(0.001, 14),
  },
  etcd_debugging_lease_granted_total: { kind: "counter", help: "Total number of leases granted." },
  etcd_debugging_lease_revoked_total: { kind: "counter", help: "Total number of leases revoked." },
  etcd_debugging_lease_renewed_total: { kind: "counter", help: "Total number of lease renewals." },
  etcd_debugging_server_lease_expired_total: { kind: "counter", help: "Total number of expired leases." },
  etcd_network_client_grpc_received_bytes_total: {
    kind: "counter",
    help: "Total number of bytes received from gRPC clients.",
  },
  etcd_network_client_grpc_sent_bytes_total: { kind: "counter", help: "Total number of bytes sent to gRPC clients." },
  etcd_network_active_peers: {
    kind: "gauge",
    help: "Whether this member's connection to a peer is established (1) or not (0).",
    labels: ["Local", "Remote"],
  },
  etcd_network_known_peers: {
    kind: "gauge",
    help: "1 for each member of the cluster, including this one, and 0 after its removal.",
    labels: ["Local", "Remote"],
  },
  quorate_member_repair_timestamp_seconds: {
    kind: "gauge",
    help: "Unix time at which the cluster last granted the repair of a corrupt member, by the member's name; 0 for never.",
    labels: ["member"],
  },
  quorate_member_moved: {
    kind: "gauge",
    help: "1 while this member, or a peer that it cannot connect to, seems to run at other peer URLs than the registered ones.",
    labels: ["server_id", "peer_urls"],
  },
  etcd_network_peer_sent_bytes_total: {
    kind: "counter",
    help: "Total number of bytes sent to each peer.",
    labels: ["To"],
  },
  etcd_network_peer_sent_failures_total: {
    kind: "counter",
    help: "Total number of dropped messages and failed connections to each peer.",
    labels: ["To"],
  },
  etcd_network_peer_received_bytes_total: {
    kind: "counter",
    help: "Total number of bytes received from each peer.",
    labels: ["From"],
  },
  etcd_network_peer_round_trip_time_seconds: {
    kind: "histogram",
    help: "Round-trip time of pings to each peer.",
    labels: ["To"],
    buckets: doubling(0.0001, 16),
  },
  etcd_snap_db_save_total_duration_seconds: {
    kind: "histogram",
    help: "Duration of creating a snapshot and sending it to a peer.",
    buckets: doubling(0.1, 10),
  },
  quorate_build_info: {
    kind: "gauge",
    help: "Always 1. The labels are the Quorate version and git commit of this build.",
    labels: ["version", "revision"],
  },
  quorate_cluster_feature_version: { kind: "gauge", help: "Cluster feature version that this member has applied." },
  quorate_supported_feature_version: {
    kind: "gauge",
    help: "Highest cluster feature version that this build supports.",
  },
  quorate_audit_events_total: { kind: "counter", help: "Total number of audit events, excluding suppressed ones." },
  quorate_audit_events_dropped_total: {
    kind: "counter",
    help: "Total number of audit events that were suppressed (rate_limit) or went to the server log instead of the file (write_error).",
    labels: ["reason"],
  },
  quorate_max_feature_version: { kind: "gauge", help: "Highest cluster feature version after --max-feature-version." },
  quorate_storage_schema_version: { kind: "gauge", help: "Storage schema version of the data directory." },
  quorate_memory_budget_bytes: { kind: "gauge", help: "Memory budget of this member in bytes." },
  quorate_memory_pools_limit_bytes: {
    kind: "gauge",
    help: "Bytes of the memory budget that are shared by all memory pools.",
  },
  quorate_memory_pool_used_bytes: { kind: "gauge", help: "Bytes in use in each memory pool.", labels: ["pool"] },
  quorate_prefix_quota_used_bytes: {
    kind: "gauge",
    help: "Size of the keys and current values under a prefix that has a quota.",
    labels: ["prefix"],
  },
  quorate_prefix_quota_max_bytes: {
    kind: "gauge",
    help: "Byte limit of a prefix, or 0 if it has none.",
    labels: ["prefix"],
  },
  quorate_prefix_quota_used_keys: {
    kind: "gauge",
    help: "Number of keys under a prefix that has a quota.",
    labels: ["prefix"],
  },
  quorate_prefix_quota_max_keys: {
    kind: "gauge",
    help: "Key limit of a prefix, or 0 if it has none.",
    labels: ["prefix"],
  },
  quorate_prefix_quota_rejections_total: {
    kind: "counter",
    help: "Total number of writes through this member that were rejected by the quota of a prefix.",
    labels: ["prefix"],
  },
  quorate_rate_limit_rejections_total: {
    kind: "counter",
    help: "Total number of requests that this member rejected because of their user's rate limit.",
    labels: ["user"],
  },
  quorate_user_share_saturation: {
    kind: "gauge",
    help: "Part of a user's share of a resource that is in use, if at least 0.5. It is 1 for a minute after a rejection. The user is empty for unauthenticated connections.",
    labels: ["user", "resource"],
  },
  quorate_user_share_rejections_total: {
    kind: "counter",
    help: "Total number of requests and connections that this member rejected or closed because their user's share of a resource was exhausted.",
    labels: ["user", "resource"],
  },
  quorate_snapshot_send_failures_total: {
    kind: "counter",
    help: "Total number of snapshots that could not be sent to a peer.",
  },
  quorate_disk_free_bytes: { kind: "gauge", help: "Free bytes on the data volume, excluding the reserve file." },
  quorate_disk_total_bytes: { kind: "gauge", help: "Size of the data volume in bytes." },
  quorate_wal_disk_free_bytes: { kind: "gauge", help: "Free bytes on the volume that holds the WAL." },
  quorate_wal_disk_total_bytes: { kind: "gauge", help: "Size of the volume that holds the WAL, in bytes." },
  quorate_disk_full: {
    kind: "gauge",
    help: "Whether this member rejects writes because a disk is full (1) or not (0).",
  },
  quorate_certificate_expiry_timestamp_seconds: {
    kind: "gauge",
    help: "Unix time at which a certificate in use expires: client or peer (the ports' own), peer-client, client-ca or peer-ca.",
    labels: ["use"],
  },
  quorate_client_certificate_expiry_timestamp_seconds: {
    kind: "gauge",
    help: "Unix time at which the certificate expires that a client would use after a restart. The address is empty if no client is known. Exported only in the last quarter of its lifetime, for at most 30 days and 100 clients, and for an hour after a rejection of the expired certificate.",
    labels: ["user", "address"],
  },
  quorate_client_original_certificate_expiry_timestamp_seconds: {
    kind: "gauge",
    help: "Unix time at which a certificate expires whose user has stored renewals or a newer file, and with it every copy of the original file. Exported for the same period.",
    labels: ["user"],
  },
  quorate_client_context_outdated: {
    kind: "gauge",
    help: "1 for each client, at most 100, that cannot start again: no endpoint in its context file works, and it cannot store the current members there.",
    labels: ["user", "address", "path"],
  },
  quorate_ca_rotation_step: {
    kind: "gauge",
    help: "1 for the last step of a CA rotation on this member: trust, sign, finish (until it restarts) or none. The label ca identifies its newest CA. Exported only with managed certificates.",
    labels: ["ca", "step"],
  },
  quorate_client_on_old_ca: {
    kind: "gauge",
    help: "1 for each client, at most 100, that lacks trust in the newest CA or a certificate from it. The address is empty if no client is known.",
    labels: ["user", "address", "missing"],
  },
  quorate_snapshot_has_cas: {
    kind: "gauge",
    help: "1 if snapshots contain the current CAs, encrypted to a recovery key. Exported only with managed certificates.",
    labels: ["pki"],
  },
  quorate_certificate_renewals_total: {
    kind: "counter",
    help: "Managed certificates that this member issued to itself.",
  },
  quorate_certificate_renewal_failures_total: {
    kind: "counter",
    help: "Failed attempts to renew managed certificates.",
  },
  quorate_backup_age_seconds: {
    kind: "gauge",
    help: "Age of the cluster's last verified backup, or the member's uptime if it knows of none; 0 without backups.",
  },
  quorate_backup_interval_seconds: { kind: "gauge", help: "Time between scheduled backups; 0 if they are disabled." },
  quorate_backup_local: {
    kind: "gauge",
    help: "1 if the member keeps its backups in its data directory, which is the default.",
  },
  quorate_backup_consecutive_failures: {
    kind: "gauge",
    help: "Scheduled backups that have failed on this member since its last success.",
  },
  quorate_backup_foreign_files: {
    kind: "gauge",
    help: "Scheduled backups in the backup location that this cluster did not save; 0 on members other than the leader.",
  },
  quorate_backup_failures_total: { kind: "counter", help: "Failed attempts of this member to save or prune backups." },
  quorate_mvcc_history_events: {
    kind: "gauge",
    help: "Current number of superseded versions and tombstones, which a compaction can discard.",
  },
  quorate_early_compactions_total: {
    kind: "counter",
    help: "Compactions that discarded history before its retention had passed, to stay within the storage quota.",
  },
  quorate_external_compactor_active: {
    kind: "gauge",
    help: "Whether a client compacts regularly, so that history retention is suspended (1) or not (0).",
  },
  quorate_storage_stalled: {
    kind: "gauge",
    help: "Whether this member's WAL or apply loop is stalled (1) or not (0).",
  },
  etcd_cluster_version: {
    kind: "gauge",
    help: "Always 1. The cluster_version label is the cluster version.",
    labels: ["cluster_version"],
  },
  etcd_disk_backend_defrag_duration_seconds: {
    kind: "histogram",
    help: "Duration of backend defragmentation.",
    buckets: doubling(0.1, 13),
  },
  etcd_disk_defrag_inflight: { kind: "gauge", help: "Whether defragmentation is in progress (1) or not (0)." },
  etcd_mvcc_put_total: { kind: "counter", help: "Total number of puts applied by this member." },
  etcd_mvcc_delete_total: { kind: "counter", help: "Total number of delete operations applied by this member." },
  etcd_mvcc_range_total: {
    kind: "counter",
    help: "Total number of range operations on this member, including those in transactions.",
  },
  etcd_mvcc_txn_total: {
    kind: "counter",
    help: "Total number of multi-operation transactions applied by this member.",
  },
  etcd_debugging_mvcc_keys_total: { kind: "gauge", help: "Current number of keys." },
  etcd_debugging_store_watchers: { kind: "gauge", help: "Current number of watchers." },
  etcd_debugging_snap_save_total_duration_seconds: {
    kind: "histogram",
    help: "Duration of reading the store for a snapshot for a lagging follower.",
    buckets: doubling(0.001, 14),
  },
  etcd_debugging_server_alarms: {
    kind: "gauge",
    help: "1 for each active alarm, by member and alarm type.",
    labels: ["server_id", "alarm_type"],
  },
  os_fd_used: { kind: "gauge", help: "Number of open file descriptors." },
  os_fd_limit: { kind: "gauge", help: "Maximum number of open file descriptors." },
  ...rpcDescriptions,
  ...processDescriptions,
};

/** Metrics of the gRPC proxy. It omits member metrics, so that it does not look like a member without a leader. */
export const proxyDescriptions: typeof descriptions = {
  etcd_grpc_proxy_cache_hits_total: {
    kind: "gauge",
    help: "Total number of serializable reads that shared the response of an identical read.",
  },
  etcd_grpc_proxy_cache_misses_total: {
    kind: "gauge",
    help: "Total number of serializable reads that were forwarded to a member.",
  },
  etcd_grpc_proxy_cache_keys_total: {
    kind: "gauge",
    help: "Current number of in-flight serializable reads that identical reads can share.",
  },
  etcd_grpc_proxy_events_coalescing_total: {
    kind: "counter",
    help: "Total number of events that were received once and delivered to several watchers.",
  },
  etcd_grpc_proxy_watchers_coalescing_total: {
    kind: "gauge",
    help: "Current number of watchers that share another watcher's upstream watch.",
  },
  ...rpcDescriptions,
  ...processDescriptions,
};

/**
 * Metrics of the registry server. It omits member metrics, so that it does not look like a member without a leader.
 */
export const discoveryDescriptions: typeof descriptions = {
  quorate_registry_ready: {
    kind: "gauge",
    help: "Whether the service registry has been loaded from the cluster (1) or not (0).",
  },
  quorate_registry_age_seconds: {
    kind: "gauge",
    help: "Seconds since the cached registry was last known to be current, or 0 while it is in sync.",
  },
  quorate_registry_services: { kind: "gauge", help: "Current number of services with at least one instance." },
  quorate_registry_instances: { kind: "gauge", help: "Current number of service instances being served." },
  quorate_registry_preserved_instances: {
    kind: "gauge",
    help: "Current number of expired instances that self-preservation is still serving.",
  },
  quorate_registry_http_requests_total: {
    kind: "counter",
    help: "Total number of HTTP requests, by endpoint and status code. Codes 499 and aborted mean that the client disconnected.",
    labels: ["endpoint", "code"],
  },
  quorate_registry_dns_queries_total: {
    kind: "counter",
    help: "Total number of DNS queries, by transport.",
    labels: ["transport"],
  },
  quorate_registry_http_blocking_queries: { kind: "gauge", help: "Current number of HTTP blocking queries." },
  quorate_registry_xds_streams: { kind: "gauge", help: "Current number of xDS streams." },
  quorate_registry_xds_responses_total: {
    kind: "counter",
    help: "Total number of xDS responses, by resource type: listener, route, cluster or endpoints.",
    labels: ["type"],
  },
  quorate_registry_xds_nacks_total: {
    kind: "counter",
    help: "Total number of xDS responses that clients rejected, by resource type. The log has the reasons.",
    labels: ["type"],
  },
  ...processDescriptions,
};

// The etcd metrics that Quorate does not export, with the reason. All others keep their names.

const group = (reason: string, names: string) =>
  names
    .trim()
    .split(/\s+/)
    .map((name) => [name, reason] as const);

export const missingMetrics: ReadonlyMap<string, string> = new Map([
  ...group(
    "counts what etcd's first store or the old proxy did, which are not here",
    `
etcd_debugging_store_expires_total etcd_debugging_store_reads_failed_total etcd_debugging_store_reads_total
etcd_debugging_store_watch_requests_total etcd_debugging_store_writes_failed_total etcd_debugging_store_writes_total
etcd_http_failed_total etcd_http_received_total etcd_http_successful_duration_seconds etcd_proxy_dropped_total
etcd_proxy_handled_total etcd_proxy_handling_duration_seconds etcd_proxy_requests_total
`,
  ),
  ...group(
    "measures a part of bbolt or of etcd's snapshot files that the store here does not have",
    `
etcd_debugging_disk_backend_commit_rebalance_duration_seconds etcd_debugging_disk_backend_commit_spill_duration_seconds
etcd_debugging_disk_backend_commit_write_duration_seconds etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds
etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds etcd_debugging_snap_save_marshalling_duration_seconds
etcd_mvcc_db_open_read_transactions etcd_snap_db_fsync_duration_seconds etcd_snap_fsync_duration_seconds
`,
  ),
  ...group(
    "is of Go or its libraries; what Node.js says of itself is there as nodejs_*",
    `
etcd_server_go_version process_network_receive_bytes_total process_network_transmit_bytes_total
process_virtual_memory_max_bytes promhttp_metric_handler_requests_in_flight promhttp_metric_handler_requests_total
`,
  ),
  ...group("is made by Prometheus itself", "up"),
  ...group(
    "is not measured: none of etcd's alerts and dashboards reads it",
    `
etcd_debugging_auth_revision etcd_debugging_lease_ttl_total etcd_debugging_mvcc_db_compaction_keys_total
etcd_debugging_mvcc_db_compaction_last etcd_debugging_mvcc_db_compaction_total_duration_milliseconds
etcd_debugging_mvcc_pending_events_total etcd_debugging_mvcc_range_total etcd_debugging_mvcc_total_put_size_in_bytes
etcd_debugging_server_watch_send_loop_control_stream_duration_seconds
etcd_debugging_server_watch_send_loop_progress_duration_seconds
etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds
etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds etcd_disk_backend_snapshot_duration_seconds
etcd_disk_wal_write_duration_seconds etcd_mvcc_hash_duration_seconds etcd_network_active_peers
etcd_network_disconnected_peers_total etcd_network_known_peers etcd_network_peer_received_failures_total
etcd_network_server_stream_failures_total etcd_network_snapshot_receive_failures
etcd_network_snapshot_receive_inflights_total etcd_network_snapshot_receive_success
etcd_network_snapshot_receive_total_duration_seconds etcd_network_snapshot_send_failures
etcd_network_snapshot_send_inflights_total etcd_network_snapshot_send_success
etcd_network_snapshot_send_total_duration_seconds etcd_server_apply_duration_seconds etcd_server_client_requests_total
etcd_server_feature_enabled etcd_server_healthcheck etcd_server_healthchecks_total
etcd_server_heartbeat_send_failures_total etcd_server_learner_promote_failures etcd_server_learner_promote_successes
etcd_server_range_duration_seconds etcd_server_request_duration_seconds etcd_server_snapshot_apply_in_progress_total
`,
  ),
]);

# Prometheus alert rules for Quorate. See docs/operations/monitoring.md.
#
# Scrape each cluster as one job whose name starts with "quorate", and only its members in that job.
# Each runbook_url is relative to the root of the package. Prefix it with the address at which you publish the docs.
groups:
  - name: quorate-availability
    rules:
      - alert: QuorateMetricsAbsent
        expr: absent(up{job=~"quorate.*"})
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Prometheus has no scrape job whose name starts with quorate, so no other Quorate alert can fire."
          runbook_url: docs/operations/runbooks.md#quoratemetricsabsent

      - alert: QuorateMemberDown
        expr: up{job=~"quorate.*"} == 0
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} cannot be scraped."
          runbook_url: docs/operations/runbooks.md#quoratememberdown

      - alert: QuorateNoQuorum
        expr: |
          count by (job) (up{job=~"quorate.*"})
          unless max by (job) (etcd_server_has_leader{job=~"quorate.*"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "No member of {{ $labels.job }} has a leader. Writes and linearizable reads fail."
          runbook_url: docs/operations/runbooks.md#quoratenoquorum

      - alert: QuorateMemberWithoutLeader
        expr: |
          etcd_server_has_leader{job=~"quorate.*"} == 0
          and on (job) max by (job) (etcd_server_has_leader{job=~"quorate.*"}) == 1
        for: 3m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has no leader, although other members of {{ $labels.job }} have one."
          runbook_url: docs/operations/runbooks.md#quoratememberwithoutleader

      - alert: QuoratePeerUnreachable
        expr: |
          etcd_network_active_peers{job=~"quorate.*"} == 0
          and etcd_network_known_peers{job=~"quorate.*"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot connect to member {{ $labels.Remote }}."
          runbook_url: docs/operations/runbooks.md#quoratepeerunreachable

      - alert: QuorateFrequentLeaderChanges
        expr: max by (job) (increase(etcd_server_leader_changes_seen_total{job=~"quorate.*"}[15m])) > 5
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} has changed its leader more than 5 times in 15 minutes."
          runbook_url: docs/operations/runbooks.md#quoratefrequentleaderchanges

      - alert: QuorateRequestsFailing
        expr: |
          sum by (job, instance) (rate(grpc_server_handled_total{job=~"quorate.*", grpc_type="unary",
            grpc_code=~"Unknown|Internal|Unavailable|DataLoss|DeadlineExceeded", grpc_service=~"etcdserverpb.*"}[5m]))
          / sum by (job, instance) (rate(grpc_server_handled_total{job=~"quorate.*", grpc_type="unary"}[5m])) > 0.05
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.instance }} fail."
          runbook_url: docs/operations/runbooks.md#quoraterequestsfailing

      - alert: QuorateSlowRequests
        expr: |
          histogram_quantile(0.99,
            sum by (job, instance, le) (rate(etcd_server_request_duration_seconds_bucket{job=~"quorate.*"}[5m]))) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The p99 request latency of {{ $labels.instance }} is {{ $value | humanizeDuration }}."
          runbook_url: docs/operations/runbooks.md#quorateslowrequests

      # Registry servers have jobs of their own, with any name.
      - alert: QuorateRegistryStale
        expr: quorate_registry_age_seconds > 5
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The registry server {{ $labels.instance }} of {{ $labels.job }} has had no current list for {{ $value | humanizeDuration }}."
          runbook_url: docs/operations/runbooks.md#quorateregistrystale

  - name: quorate-storage
    rules:
      - alert: QuorateSlowDisk
        expr: histogram_quantile(0.99, rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~"quorate.*"}[5m])) > 0.25
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The p99 WAL fsync latency of {{ $labels.instance }} is {{ $value | humanizeDuration }}."
          runbook_url: docs/operations/runbooks.md#quorateslowdisk

      - alert: QuorateStorageStalled
        expr: quorate_storage_stalled{job=~"quorate.*"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The storage of {{ $labels.instance }} has stalled."
          runbook_url: docs/operations/runbooks.md#quoratestoragestalled

      - alert: QuorateDiskSpaceLow
        expr: |
          quorate_disk_free_bytes{job=~"quorate.*"} / quorate_disk_total_bytes{job=~"quorate.*"} < 0.15
          or quorate_wal_disk_free_bytes{job=~"quorate.*"} / quorate_wal_disk_total_bytes{job=~"quorate.*"} < 0.15
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The data or WAL volume of {{ $labels.instance }} has {{ $value | humanizePercentage }} free space."
          runbook_url: docs/operations/runbooks.md#quoratediskspacelow

      - alert: QuorateDiskFull
        expr: quorate_disk_full{job=~"quorate.*"} == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} rejects writes because its disk is full."
          runbook_url: docs/operations/runbooks.md#quoratediskfull

      - alert: QuorateStorageQuotaNearlyFull
        expr: etcd_mvcc_db_total_size_in_use_in_bytes{job=~"quorate.*"} / (etcd_server_quota_backend_bytes{job=~"quorate.*"} > 0) > 0.8
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its storage quota."
          runbook_url: docs/operations/runbooks.md#quoratestoragequotanearlyfull

      - alert: QuorateNoSpaceAlarm
        expr: max by (job, server_id) (etcd_debugging_server_alarms{job=~"quorate.*", alarm_type="NOSPACE"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Member {{ $labels.server_id }} of {{ $labels.job }} has raised the NOSPACE alarm."
          runbook_url: docs/operations/runbooks.md#quoratenospacealarm

      - alert: QuorateCorruptionAlarm
        expr: max by (job, server_id) (etcd_debugging_server_alarms{job=~"quorate.*", alarm_type="CORRUPT"}) == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has raised the CORRUPT alarm for member {{ $labels.server_id }} and rejects writes."
          runbook_url: docs/operations/runbooks.md#quoratecorruptionalarm

      - alert: QuorateMemberRepaired
        expr: time() - max by (job, member) (quorate_member_repair_timestamp_seconds{job=~"quorate.*"}) < 86400
        labels: { severity: warning }
        annotations:
          summary: "Member {{ $labels.member }} of {{ $labels.job }} had corrupt data and was repaired; its disk may be failing."
          runbook_url: docs/operations/runbooks.md#quoratememberrepaired

      - alert: QuoratePrefixQuotaNearlyFull
        expr: |
          max by (job, prefix) (
            quorate_prefix_quota_used_bytes{job=~"quorate.*"} / (quorate_prefix_quota_max_bytes{job=~"quorate.*"} > 0) > 0.9
            or quorate_prefix_quota_used_keys{job=~"quorate.*"} / (quorate_prefix_quota_max_keys{job=~"quorate.*"} > 0) > 0.9)
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The prefix {{ $labels.prefix }} of {{ $labels.job }} uses {{ $value | humanizePercentage }} of its quota."
          runbook_url: docs/operations/runbooks.md#quorateprefixquotanearlyfull

      - alert: QuorateBackupOverdue
        expr: |
          min by (job) (quorate_backup_age_seconds{job=~"quorate.*"})
          > 2 * (max by (job) (quorate_backup_interval_seconds{job=~"quorate.*"}) > 0)
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The last backup of {{ $labels.job }} is {{ $value | humanizeDuration }} old."
          runbook_url: docs/operations/runbooks.md#quoratebackupoverdue

  - name: quorate-resources
    rules:
      - alert: QuorateMemoryBudgetNearlyFull
        expr: |
          sum without (pool) (quorate_memory_pool_used_bytes{job=~"quorate.*"})
          / quorate_memory_pools_limit_bytes{job=~"quorate.*"} > 0.9
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory pools."
          runbook_url: docs/operations/runbooks.md#quoratememorybudgetnearlyfull

      - alert: QuorateEventLoopDelayed
        expr: quorate_event_loop_delay_seconds{job=~"quorate.*", quantile="0.99"} > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The p99 event loop delay of {{ $labels.instance }} is {{ $value | humanizeDuration }}."
          runbook_url: docs/operations/runbooks.md#quorateeventloopdelayed

      - alert: QuorateFileDescriptorsLow
        expr: os_fd_used{job=~"quorate.*"} / (os_fd_limit{job=~"quorate.*"} > 0) > 0.8
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors."
          runbook_url: docs/operations/runbooks.md#quoratefiledescriptorslow

  - name: quorate-security
    rules:
      - alert: QuorateCertificateExpiring
        expr: |
          quorate_certificate_expiry_timestamp_seconds{job=~"quorate.*", use=~".*-ca"} - time() < 30 * 86400
          or quorate_certificate_expiry_timestamp_seconds{job=~"quorate.*"} - time() < 14 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The {{ $labels.use }} certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          runbook_url: docs/operations/runbooks.md#quoratecertificateexpiring

      - alert: QuorateCertificateExpiryImminent
        expr: quorate_certificate_expiry_timestamp_seconds{job=~"quorate.*"} - time() < 2 * 86400
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "The {{ $labels.use }} certificate of {{ $labels.instance }} expires in less than 2 days, or has expired."
          runbook_url: docs/operations/runbooks.md#quoratecertificateexpiryimminent

      - alert: QuorateClientCertificateExpiring
        expr: min by (job, user, address) (quorate_client_certificate_expiry_timestamp_seconds{job=~"quorate.*"}) - time() < 14 * 86400
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The certificate that the client {{ $labels.user }}{{ with $labels.address }} at {{ . }}{{ end }} needs for a restart expires within 14 days, or has expired."
          runbook_url: docs/operations/runbooks.md#quorateclientcertificateexpiring

      # This also fires once for each healthy application, so it must not page anyone.
      - alert: QuorateOriginalCertificateExpiring
        expr: min by (job, user) (quorate_client_original_certificate_expiry_timestamp_seconds{job=~"quorate.*"}) - time() < 14 * 86400
        for: 10m
        labels: { severity: info }
        annotations:
          summary: "The original file of the client {{ $labels.user }} expires within 14 days, or has expired. This matters only if that file is still used or deployed."
          runbook_url: docs/operations/runbooks.md#quorateoriginalcertificateexpiring

      - alert: QuorateAuditLogFailing
        expr: increase(quorate_audit_events_dropped_total{job=~"quorate.*", reason="write_error"}[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} fails to write its audit log."
          runbook_url: docs/operations/runbooks.md#quorateauditlogfailing

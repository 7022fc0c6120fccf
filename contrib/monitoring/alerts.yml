# Alerts for a cluster of Quorate or etcd members. They have the names of etcd's own rules, so existing silences and runbooks still apply.
# Load either these rules or etcd's, not both. docs/monitoring.md explains how to respond to each alert.
groups:
  - name: etcd
    rules:
      - alert: etcdNoLeader
        expr: etcd_server_has_leader{job=~".*etcd.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: A member has no leader.
          description: '{{ $labels.instance }} of {{ $labels.job }} has no leader: it accepts no writes.'

      - alert: etcdInsufficientMembers
        expr: sum by (job) (up{job=~".*etcd.*"}) <= count by (job) (up{job=~".*etcd.*"}) / 2
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: A cluster has lost its majority.
          description: 'Only {{ $value }} members of {{ $labels.job }} answer: no majority, no writes.'

      - alert: etcdMembersDown
        expr: count by (job) (up{job=~".*etcd.*"} == 0) > 0
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: Members of a cluster are down.
          description: '{{ $value }} members of {{ $labels.job }} do not answer.'

      - alert: etcdMemberUnreachable
        expr: sum by (job, instance, To) (rate(etcd_network_peer_sent_failures_total{job=~".*etcd.*"}[5m])) > 0.1
        for: 20m
        labels: {severity: warning}
        annotations:
          summary: A member cannot reach a peer.
          description: '{{ $labels.instance }} of {{ $labels.job }} cannot reach member {{ $labels.To }}.'

      - alert: etcdHighNumberOfLeaderChanges
        expr: max by (job) (increase(etcd_server_leader_changes_seen_total{job=~".*etcd.*"}[15m])) >= 4
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: Leaders change often.
          description: '{{ $labels.job }} changed its leader {{ $value | printf "%.0f" }} times in 15 minutes: slow disks, a slow network, or too little CPU.'

      - alert: etcdHighNumberOfFailedProposals
        expr: rate(etcd_server_proposals_failed_total{job=~".*etcd.*"}[15m]) > 5
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Writes fail because there is no quorum.
          description: '{{ $labels.instance }} of {{ $labels.job }} loses {{ $value | printf "%.1f" }} proposals a second.'

      - alert: etcdApplyBacklog
        expr: etcd_server_proposals_committed_total{job=~".*etcd.*"} - etcd_server_proposals_applied_total > 5000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A member cannot keep up with applying committed entries.
          description: '{{ $labels.instance }} of {{ $labels.job }} has {{ $value | printf "%.0f" }} committed entries yet to apply.'

      - alert: etcdHighNumberOfFailedGRPCRequests
        expr: |
          sum by (job, instance, grpc_service, grpc_method) (rate(grpc_server_handled_total{job=~".*etcd.*",
            grpc_code=~"Unknown|FailedPrecondition|ResourceExhausted|Internal|Unavailable|DataLoss|DeadlineExceeded"}[5m]))
          / sum by (job, instance, grpc_service, grpc_method) (rate(grpc_server_handled_total{job=~".*etcd.*"}[5m]))
          > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: Requests fail.
          description: '{{ $value | humanizePercentage }} of the {{ $labels.grpc_method }} requests to {{ $labels.instance }} of {{ $labels.job }} fail.'

      # Needs --metrics=extensive.
      - alert: etcdGRPCRequestsSlow
        expr: |
          histogram_quantile(0.99, sum by (job, instance, grpc_service, grpc_method, le) (
            rate(grpc_server_handling_seconds_bucket{job=~".*etcd.*", grpc_type="unary", grpc_method!="Defragment"}[5m]))) > 0.15
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: Requests are slow.
          description: 'One in a hundred {{ $labels.grpc_method }} requests to {{ $labels.instance }} of {{ $labels.job }} takes {{ $value | humanizeDuration }} or more.'

      - alert: etcdMemberCommunicationSlow
        expr: |
          histogram_quantile(0.99, sum by (job, instance, To, le) (
            rate(etcd_network_peer_round_trip_time_seconds_bucket{job=~".*etcd.*"}[5m]))) > 0.15
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The latency between members is high.
          description: 'A round trip from {{ $labels.instance }} of {{ $labels.job }} to member {{ $labels.To }} takes {{ $value | humanizeDuration }}.'

      - alert: etcdHighFsyncDurations
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le) (
            rate(etcd_disk_wal_fsync_duration_seconds_bucket{job=~".*etcd.*"}[5m]))) > 0.5
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The log's disk is slow.
          description: 'One in a hundred syncs of the log of {{ $labels.instance }} of {{ $labels.job }} takes {{ $value | humanizeDuration }} or more.'

      - alert: etcdHighCommitDurations
        expr: |
          histogram_quantile(0.99, sum by (job, instance, le) (
            rate(etcd_disk_backend_commit_duration_seconds_bucket{job=~".*etcd.*"}[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The database's disk is slow.
          description: 'One in a hundred commits of the database of {{ $labels.instance }} of {{ $labels.job }} takes {{ $value | humanizeDuration }} or more.'

      # The quota is negative if it is disabled. Free pages count towards it in etcd, but not in Quorate.
      - alert: etcdDatabaseQuotaLowSpace
        expr: |
          (etcd_mvcc_db_total_size_in_use_in_bytes{job=~".*etcd.*"} and on (job, instance) quorate_build_info{job=~".*etcd.*"}
            or etcd_mvcc_db_total_size_in_bytes{job=~".*etcd.*"})
          / (etcd_server_quota_backend_bytes > 0) > 0.95
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: The database is nearly full.
          description: 'The database of {{ $labels.instance }} of {{ $labels.job }} fills {{ $value | humanizePercentage }} of its quota; at 100 % it accepts no more writes.'

      - alert: etcdExcessiveDatabaseGrowth
        expr: |
          (predict_linear(etcd_mvcc_db_total_size_in_use_in_bytes{job=~".*etcd.*"}[4h], 4 * 3600)
              and on (job, instance) quorate_build_info{job=~".*etcd.*"}
            or predict_linear(etcd_mvcc_db_total_size_in_bytes{job=~".*etcd.*"}[4h], 4 * 3600))
          > (etcd_server_quota_backend_bytes > 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The database will soon be full.
          description: 'At its recent growth rate, the database of {{ $labels.instance }} of {{ $labels.job }} will be full within four hours.'

      - alert: etcdPrefixQuotaLowSpace
        expr: max by (job) (quorate_prefix_quota_fullest_ratio{job=~".*etcd.*"}) > 0.9
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The quota on a prefix is nearly full.
          description: 'A prefix in {{ $labels.job }} fills {{ $value | humanizePercentage }} of its quota; etcdctl limit list shows which.'

      - alert: etcdPrefixQuotaRefusesWrites
        expr: sum by (job) (rate(quorate_prefix_quota_refused_total{job=~".*etcd.*"}[5m])) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The quota on a prefix refuses writes.
          description: '{{ $labels.job }} refuses {{ $value | humanize }} writes per second, because a prefix has reached its quota.'

      - alert: quorateAuditLogFailing
        expr: quorate_audit_failing{job=~".*etcd.*"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The audit log cannot be written.
          description: 'The audit log of {{ $labels.instance }} of {{ $labels.job }} fails or stalls. Lines will be lost, or writes are refused.'

      - alert: quorateAuditLinesLost
        expr: increase(quorate_audit_lost_lines_total{job=~".*etcd.*"}[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: The audit log is incomplete.
          description: '{{ $labels.instance }} of {{ $labels.job }} has dropped {{ $value | humanize }} lines of its audit log in 15 minutes.'

      - alert: quorateAuditLinesLate
        expr: increase(quorate_audit_late_lines_total{job=~".*etcd.*"}[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: The audit log is slower than the responses.
          description: '{{ $labels.instance }} of {{ $labels.job }} has answered calls before their lines were written. A kill would lose such lines.'

      - alert: quorateManySlowRequests
        expr: rate(quorate_slow_requests_total{job=~".*etcd.*"}[5m]) > 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Many requests are slow.
          description: '{{ $labels.instance }} of {{ $labels.job }} has {{ $value | humanize }} slow requests a second; etcdctl top shows whose.'

      - alert: etcdAlarm
        expr: etcd_debugging_server_alarms{job=~".*etcd.*"} == 1
        labels: {severity: critical}
        annotations:
          summary: An alarm is active.
          description: 'Alarm {{ $labels.alarm_type }} of member {{ $labels.server_id }} is active in {{ $labels.job }}.'

      - alert: quorateCriticalFinding
        expr: max by (job) (quorate_findings{job=~".*etcd.*", level="critical"}) > 0
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: The diagnosis has a critical finding.
          description: 'Members of {{ $labels.job }} have up to {{ $value }} such findings; etcdctl doctor prints them with their remedies.'

      - alert: quorateWarningFinding
        expr: max by (job) (quorate_findings{job=~".*etcd.*", level="warning"}) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: The diagnosis has a warning.
          description: 'Members of {{ $labels.job }} have up to {{ $value }} such findings; etcdctl doctor prints them with their remedies.'

      - alert: quorateMemberListsDiffer
        expr: quorate_membership_differs{job=~".*etcd.*"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Members have different lists of members.
          description: '{{ $labels.instance }} of {{ $labels.job }} and another member disagree on who the members are.'

      - alert: quorateTwoClusters
        expr: quorate_join_other_cluster{job=~".*etcd.*"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Two clusters share one set of addresses.
          description: '{{ $labels.instance }} of {{ $labels.job }} shares an address with another cluster.'

      - alert: quorateAutopilotStopped
        expr: quorate_autopilot_stopped_steps{job=~".*etcd.*"} > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: The autopilot has given up a step.
          description: '{{ $labels.instance }} of {{ $labels.job }} has repeated a step without success.'

      - alert: quorateAutopilotPaused
        expr: min without (instance) (quorate_autopilot_paused{job=~".*etcd.*"}) == 1
        for: 1d
        labels: {severity: warning}
        annotations:
          summary: The autopilot has been paused for a day.
          description: 'Lost members of {{ $labels.job }} are not replaced.'

      - alert: quorateVotersDifferFromSize
        expr: quorate_autopilot_voters{job=~".*etcd.*"} != (quorate_autopilot_size > 0)
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The cluster does not have the wanted number of voters.
          description: '{{ $labels.instance }} of {{ $labels.job }} knows {{ $value }} voters, and the size is another number.'

      - alert: quorateArchiveBehind
        expr: max without (instance) (quorate_archive_lag_seconds{job=~".*etcd.*"}) > 60
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: The archive is behind.
          description: 'The changes of the last {{ $value | humanizeDuration }} in {{ $labels.job }} are not in its archive.'

      - alert: quorateArchiveFailing
        expr: quorate_archive_failing{job=~".*etcd.*"} == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A member reports a fault of the archive.
          description: '{{ $labels.instance }} of {{ $labels.job }} cannot keep the archive complete; `etcdctl doctor` says why.'

      - alert: quorateArchiveNotRestorable
        expr: min without (instance) (quorate_archive_restorable{job=~".*etcd.*"}) == 0
        for: 1h
        labels: {severity: critical}
        annotations:
          summary: The archive cannot restore the newest state.
          description: 'The newest changes of {{ $labels.job }} cannot be restored; `etcdctl archive status` says why.'

      - alert: quorateArchiveCheckFailed
        expr: quorate_archive_check_failed{job=~".*etcd.*"} == 1
        labels: {severity: critical}
        annotations:
          summary: The archive has failed its check.
          description: 'The scheduled check of the archive of {{ $labels.job }} has failed on {{ $labels.instance }}.'

      - alert: quorateResponseMemoryExhausted
        expr: rate(quorate_overload_memory_waits_total{job=~".*etcd.*"}[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Large responses wait for memory.
          description: 'On {{ $labels.instance }} of {{ $labels.job }}, {{ $value | humanize }} requests a second wait for the memory budget.'

      - alert: quorateRequestsRefused
        expr: rate(quorate_overload_refused_total{job=~".*etcd.*"}[5m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Requests are refused because of a limit or the memory budget.
          description: '{{ $labels.instance }} of {{ $labels.job }} refuses {{ $value | humanize }} requests a second.'

      - alert: quorateInvalidLimit
        expr: quorate_overload_invalid_limit_keys{job=~".*etcd.*"} > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: A limit is ignored.
          description: '{{ $labels.instance }} of {{ $labels.job }} ignores {{ $value }} invalid keys under /quorate/limits/.'

      - alert: etcdFewFileDescriptorsLeft
        expr: process_open_fds{job=~".*etcd.*"} / process_max_fds > 0.8
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: File descriptors are running out.
          description: '{{ $labels.instance }} of {{ $labels.job }} uses {{ $value | humanizePercentage }} of its file descriptors.'

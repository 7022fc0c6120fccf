//! Counters and histograms without labels, each defined by one row with name and help text.

use std::sync::Arc;

use super::Page;
use super::buckets::{
    FROM_1MS_TO_4S_IN_MS, FROM_1MS_TO_8S, FROM_1S_TO_97DAYS, FROM_10MS_TO_164S, FROM_10MS_TO_655S, FROM_100MS_TO_51S,
    FROM_100MS_TO_410S, FROM_100MS_TO_819S_IN_MS, FROM_500US_TO_4S_IN_MS,
};
use super::cells::{Counter, Histogram, Slab};
use super::text::{self, MetricType};

/// Generates the structure, its constructor and its rendering from one list.
macro_rules! handles {
    (
        counters { $($(#[$counter_doc:meta])* $counter:ident = $counter_name:literal, $counter_help:literal;)* }
        sums { $($(#[$sum_doc:meta])* $sum:ident = $sum_name:literal, $sum_help:literal;)* }
        histograms { $($(#[$histogram_doc:meta])* $histogram:ident = $histogram_name:literal, $buckets:ident, $histogram_help:literal;)* }
    ) => {
        /// The metrics that the server updates while it runs.
        #[derive(Debug)]
        pub struct Handles {
            $(#[doc = concat!("`", $counter_name, "`: ", $counter_help)] $(#[$counter_doc])* pub $counter: Counter,)*
            $(#[doc = concat!("`", $sum_name, "`, a gauge by type: ", $sum_help)] $(#[$sum_doc])* pub $sum: Counter,)*
            $(#[doc = concat!("`", $histogram_name, "`: ", $histogram_help)] $(#[$histogram_doc])* pub $histogram: Histogram,)*
        }

        impl Handles {
            pub(super) fn new(slab: &Arc<Slab>) -> Handles {
                Handles {
                    $($counter: Counter::new(slab),)*
                    $($sum: Counter::new(slab),)*
                    $($histogram: Histogram::new(slab, &$buckets),)*
                }
            }

            pub(super) fn render(&self, page: &mut Page) {
                $(page.family($counter_name, $counter_help, MetricType::Counter, |out| {
                    text::sample(out, $counter_name, "", self.$counter.value() as f64);
                });)*
                $(page.family($sum_name, $sum_help, MetricType::Gauge, |out| {
                    text::sample(out, $sum_name, "", self.$sum.value() as f64);
                });)*
                $(page.family($histogram_name, $histogram_help, MetricType::Histogram, |out| {
                    text::histogram(out, $histogram_name, "", &self.$histogram);
                });)*
            }

            /// The names of the fields, for the test that searches for their use.
            #[cfg(test)]
            pub(super) const FIELDS: &[&str] = &[$(stringify!($counter),)* $(stringify!($sum),)* $(stringify!($histogram),)*];
        }
    };
}

handles! {
    counters {
        // Server and consensus.
        leader_changes_seen = "etcd_server_leader_changes_seen_total", "Leaders elected, including the same one again.";
        heartbeat_send_failures = "etcd_server_heartbeat_send_failures_total", "Heartbeats that the leader sent late.";
        learner_promotions = "etcd_server_learner_promote_successes", "Learners that this leader promoted.";
        proposals_failed = "etcd_server_proposals_failed_total", "Proposals that raft rejected or that timed out.";
        slow_apply = "etcd_server_slow_apply_total", "Applied requests and local reads that took too long.";
        slow_read_indexes = "etcd_server_slow_read_indexes_total", "Read indexes that were slow or timed out.";
        read_indexes_failed = "etcd_server_read_indexes_failed_total", "Read indexes that failed.";
        health_success = "etcd_server_health_success", "Responses of /health that report a healthy member.";
        health_failures = "etcd_server_health_failures", "Responses of /health that report an unhealthy member.";
        // Key space.
        puts = "etcd_mvcc_put_total", "Puts applied on this member.";
        deletes = "etcd_mvcc_delete_total", "Delete-range operations applied on this member.";
        ranges_run = "etcd_mvcc_range_total", "Range operations executed on this member.";
        txns = "etcd_mvcc_txn_total", "Transactions with more than one operation applied on this member.";
        watch_events = "etcd_debugging_mvcc_events_total", "Events delivered to watch streams.";
        compacted_keys = "etcd_debugging_mvcc_db_compaction_keys_total", "Revisions removed by compactions.";
        prefix_quota_refusals = "quorate_prefix_quota_refused_total", "Writes refused by a quota on a prefix.";
        // Leases.
        leases_granted = "etcd_debugging_lease_granted_total", "Leases granted.";
        leases_revoked = "etcd_debugging_lease_revoked_total", "Leases revoked, expired ones included.";
        leases_renewed = "etcd_debugging_lease_renewed_total", "Lease renewals handled by this leader.";
        leases_expired = "etcd_debugging_server_lease_expired_total", "Leases that expired while this member was the leader.";
        // Network.
        client_received_bytes = "etcd_network_client_grpc_received_bytes_total", "Bytes of gRPC messages from clients.";
        client_sent_bytes = "etcd_network_client_grpc_sent_bytes_total", "Bytes of gRPC messages to clients.";
        // Overload.
        overload_memory_waits = "quorate_overload_memory_waits_total", "Requests that waited for the memory budget.";
        overload_limit_waits = "quorate_overload_limit_waits_total", "Requests that waited for a limit of their caller or prefix.";
        overload_share_waits = "quorate_overload_share_waits_total", "Requests that waited because their caller had its fair share in progress.";
        overload_refused = "quorate_overload_refused_total", "Requests refused because of the memory budget or a limit.";
        overload_dropped_calls = "quorate_overload_dropped_calls_total", "Calls that were ended or turned away to free memory.";
        overload_closed_connections = "quorate_overload_closed_connections_total", "Connections of clients that were closed because descriptors were scarce.";
        // Comparisons with members of etcd.
        data_hashes_equal = "quorate_data_hashes_equal_total", "Times that a member of etcd had the same hash of a compaction.";
        data_hashes_different = "quorate_data_hashes_different_total", "Times that a member of etcd had another hash of a compaction.";
        data_hashes_unavailable = "quorate_data_hashes_unavailable_total", "Times that a member of etcd had no hash of the same compaction.";
        // The service registry.
        service_checks = "quorate_service_checks_total", "Calls of health checks that this member has made, second opinions included.";
        service_checks_failed = "quorate_service_checks_failed_total", "Calls of health checks that have failed on this member.";
        dns_requests = "quorate_dns_requests_total", "Requests to the DNS listeners.";
        dns_truncated = "quorate_dns_truncated_total", "DNS responses that send the client to TCP.";
        dns_refused = "quorate_dns_refused_total", "DNS requests that were malformed, or asked for another zone or operation.";
        // Slow requests and the logs.
        log_dropped_lines = "quorate_log_dropped_lines_total", "Log lines dropped because their output was blocked.";
        slow_requests = "quorate_slow_requests_total", "Unary calls that took too long, except waits for locks.";
        audit_written_lines = "quorate_audit_written_lines_total", "Lines written to the audit log.";
        audit_late_lines = "quorate_audit_late_lines_total", "Responses that left before their audit line was written.";
        audit_lost_lines = "quorate_audit_lost_lines_total", "Audit lines dropped because their queue was full.";
        audit_refused_writes = "quorate_audit_refused_writes_total", "Changes refused because the audit log was failing.";
    }
    sums {
        wal_written_bytes = "etcd_disk_wal_write_bytes_total", "Bytes written to the log since the start.";
        put_bytes = "etcd_debugging_mvcc_total_put_size_in_bytes", "Key and value bytes put since the start.";
    }
    histograms {
        wal_fsync = "etcd_disk_wal_fsync_duration_seconds", FROM_1MS_TO_8S, "Syncs of the log.";
        wal_write = "etcd_disk_wal_write_duration_seconds", FROM_1MS_TO_8S, "Writes to the log.";
        backend_commit = "etcd_disk_backend_commit_duration_seconds", FROM_1MS_TO_8S, "Commits of the backend.";
        commit_rebalance = "etcd_debugging_disk_backend_commit_rebalance_duration_seconds", FROM_1MS_TO_8S,
            "Merging sparse pages in a commit of the backend.";
        commit_spill = "etcd_debugging_disk_backend_commit_spill_duration_seconds", FROM_1MS_TO_8S,
            "Writing changes to new pages in memory in a commit of the backend.";
        commit_write = "etcd_debugging_disk_backend_commit_write_duration_seconds", FROM_1MS_TO_8S,
            "Writing and syncing pages in a commit of the backend.";
        backend_defrag = "etcd_disk_backend_defrag_duration_seconds", FROM_100MS_TO_410S, "Defragmentations of the backend.";
        backend_snapshot = "etcd_disk_backend_snapshot_duration_seconds", FROM_10MS_TO_655S, "Time for which a snapshot of the backend is held.";
        snap_fsync = "etcd_snap_fsync_duration_seconds", FROM_1MS_TO_8S, "Syncs of raft snapshot files.";
        snap_db_fsync = "etcd_snap_db_fsync_duration_seconds", FROM_1MS_TO_8S, "Syncs of received databases.";
        snap_db_save = "etcd_snap_db_save_total_duration_seconds", FROM_100MS_TO_51S, "Saving a received database.";
        snap_save = "etcd_debugging_snap_save_total_duration_seconds", FROM_1MS_TO_8S, "Saving a raft snapshot.";
        snap_marshal = "etcd_debugging_snap_save_marshalling_duration_seconds", FROM_1MS_TO_8S, "Encoding a raft snapshot.";
        hash = "etcd_mvcc_hash_duration_seconds", FROM_10MS_TO_164S, "Hashes of the whole backend.";
        hash_rev = "etcd_mvcc_hash_rev_duration_seconds", FROM_10MS_TO_164S, "Hashes up to a revision.";
        compaction_pause = "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds", FROM_1MS_TO_4S_IN_MS, "Steps of a compaction.";
        index_compaction_pause = "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds", FROM_500US_TO_4S_IN_MS,
            "Steps of a compaction of the index.";
        compaction_total = "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds", FROM_100MS_TO_819S_IN_MS, "Whole compactions.";
        /// Observed with `observe_units`.
        lease_ttls = "etcd_debugging_lease_ttl_total", FROM_1S_TO_97DAYS, "TTLs of granted leases, in seconds.";
        watch_send = "etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds", FROM_1MS_TO_8S, "Sending a watch response.";
        watch_send_per_event = "etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds", FROM_1MS_TO_8S,
            "Sending a watch response, for each of its events.";
        watch_control = "etcd_debugging_server_watch_send_loop_control_stream_duration_seconds", FROM_1MS_TO_8S,
            "Sending a created or canceled response.";
        watch_progress = "etcd_debugging_server_watch_send_loop_progress_duration_seconds", FROM_1MS_TO_8S,
            "Rounds of progress notifications.";
        overload_wait = "quorate_overload_wait_duration_seconds", FROM_1MS_TO_8S, "Waits for the memory budget, a limit or a fair share.";
    }
}

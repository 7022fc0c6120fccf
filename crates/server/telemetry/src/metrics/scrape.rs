//! Gauges that are computed when the page is requested.

use std::collections::BTreeSet;

use super::text::{self, MetricType, label};
use super::{Page, V2Store};
use config::{Gates, Maturity};
use nonpoison::Mutex;

/// Generates the structure and its rendering from one list.
macro_rules! gauges {
    ($($field:ident = $name:literal, $help:literal;)*) => {
        /// The current state of the server. Values of `None` do not appear on the page.
        #[derive(Clone, Debug, Default)]
        pub struct Scrape {
            $(#[doc = concat!("`", $name, "`: ", $help)] pub $field: Option<i64>,)*
            /// The release that this member reports, for example `3.7.5`.
            pub server_version: String,
            pub server_id: Option<u64>,
            /// For example `3.7`; `None` until the cluster has decided it.
            pub cluster_version: Option<String>,
            /// The members of the cluster, including this one.
            pub members: Vec<u64>,
            pub alarms: Vec<MemberAlarm>,
            pub gates: Option<Gates>,
            /// The parts of the member's memory that follow its load, with their bytes.
            pub memory: Vec<(&'static str, usize)>,
            pub prefixes: Option<super::PrefixMetrics>,
            pub callers: Option<super::CallerMetrics>,
            /// The statistics of the v2 store.
            pub v2: Option<V2Store>,
            pub archive: Option<super::ArchiveScrape>,
            pub autopilot: Option<super::AutopilotScrape>,
            pub diagnosis: Option<super::DiagnosisScrape>,
        }

        impl Scrape {
            fn plain(&self) -> Vec<(&'static str, &'static str, Option<i64>)> {
                vec![$(($name, $help, self.$field),)*]
            }
        }
    };
}

gauges! {
    has_leader = "etcd_server_has_leader", "Whether the member knows a leader.";
    is_leader = "etcd_server_is_leader", "Whether the member is the leader.";
    is_learner = "etcd_server_is_learner", "Whether the member is a learner.";
    installing_snapshots = "etcd_server_snapshot_apply_in_progress_total", "Whether a received snapshot is being installed.";
    proposals_committed = "etcd_server_proposals_committed_total", "Committed raft index.";
    proposals_applied = "etcd_server_proposals_applied_total", "Applied raft index.";
    proposals_pending = "etcd_server_proposals_pending", "Proposals that wait for their result.";
    quota_backend_bytes = "etcd_server_quota_backend_bytes", "Quota of the backend; negative if it is disabled.";
    db_total_bytes = "etcd_mvcc_db_total_size_in_bytes", "Size of the backend.";
    db_in_use_bytes = "etcd_mvcc_db_total_size_in_use_in_bytes", "Size of the backend without free pages.";
    open_read_transactions = "etcd_mvcc_db_open_read_transactions", "Open read transactions of the backend.";
    keys = "etcd_debugging_mvcc_keys_total", "Number of keys.";
    current_revision = "etcd_debugging_mvcc_current_revision", "Revision of the store.";
    compact_revision = "etcd_debugging_mvcc_compact_revision", "Revision of the last compaction, -1 before the first.";
    compaction_last = "etcd_debugging_mvcc_db_compaction_last", "Time of the last compaction, in seconds since 1970.";
    defrag_inflight = "etcd_disk_defrag_inflight", "Whether a defragmentation is in progress.";
    pending_events = "etcd_debugging_mvcc_pending_events_total", "Events that wait to be sent.";
    watch_streams = "etcd_debugging_mvcc_watch_stream_total", "Open watch streams.";
    watchers = "etcd_debugging_mvcc_watcher_total", "Watchers.";
    slow_watchers = "etcd_debugging_mvcc_slow_watcher_total", "Watchers that have not received all events yet.";
    audit_failing = "quorate_audit_failing", "Whether the audit log's destination fails or stalls.";
    audit_queued_bytes = "quorate_audit_queued_bytes", "Audit lines that wait to be written.";
    auth_revision = "etcd_debugging_auth_revision", "Revision of users and roles.";
    oldest_view_secs = "quorate_mvcc_oldest_view_age_seconds", "Age of the oldest open view of the store.";
    response_budget_bytes = "quorate_overload_memory_budget_bytes", "Memory budget for all that is held for clients; absent if there is no limit.";
    response_reserved_bytes = "quorate_overload_memory_reserved_bytes", "Memory held for clients: requests, responses and watchers.";
    waiting_requests = "quorate_overload_waiting_requests", "Requests that wait for the memory budget, a limit or a fair share.";
    limit_keys = "quorate_overload_limit_keys", "Keys under /quorate/limits/ that are in effect.";
    invalid_limit_keys = "quorate_overload_invalid_limit_keys", "Keys under /quorate/limits/ that are ignored because they are invalid.";
    data_damaged = "quorate_data_damaged", "Whether the database fails its checksums, or the data directory is gone.";
    log_damaged = "quorate_data_log_damaged", "Whether the last scrub has found damage in the log.";
    data_verified = "quorate_data_verified", "Whether the data has always had checksums, or was since found equal to that of other members.";
    equal_members = "quorate_data_equal_members", "Other members whose data was equal to this member's within the last minute.";
    differing_members = "quorate_data_differing_members", "Other members whose data differs from this member's.";
    equal_hashes_revision = "quorate_data_hashes_equal_revision", "Newest compaction whose hash has equalled that of a member of etcd.";
    tried_hashes_revision = "quorate_data_hashes_tried_revision", "Newest compaction whose hash a member of etcd was asked for.";
    recent_repairs = "quorate_data_recent_repairs", "Times that the database was replaced with another member's within the last day.";
    scrub_percent = "quorate_scrub_progress_percent", "Part of the database that the running scrub has read; 100 between two scrubs.";
    scrub_age_secs = "quorate_scrub_age_seconds", "Time since the last scrub ended; absent until the first one has.";
    service_instances = "quorate_service_instances", "Registered instances of services.";
    critical_service_instances = "quorate_service_critical_instances", "Instances of services whose health check fails.";
    services_down = "quorate_services_down", "Services with a critical instance and no healthy one.";
}

/// An active alarm.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MemberAlarm {
    pub member: u64,
    /// `NOSPACE` or `CORRUPT`.
    pub kind: &'static str,
}

/// Label values that have appeared. Their series drop to 0 instead of disappearing.
#[derive(Debug, Default)]
pub struct Seen {
    versions: Mutex<BTreeSet<String>>,
    alarms: Mutex<BTreeSet<MemberAlarm>>,
}

impl Scrape {
    pub(super) fn render(&self, page: &mut Page, seen: &Seen) {
        for (name, help, value) in self.plain() {
            if let Some(value) = value {
                page.family(name, help, MetricType::Gauge, |out| text::sample(out, name, "", value as f64));
            }
        }
        let one = |page: &mut Page, name: &'static str, help: &str, labels: String| {
            page.family(name, help, MetricType::Gauge, |out| text::sample(out, name, &labels, 1.0));
        };
        one(page, "etcd_server_version", "The server's version.", label("server_version", &self.server_version));
        let help = "The label is 'none', since this server has no Go runtime.";
        one(page, "etcd_server_go_version", help, label("server_go_version", "none"));
        if let Some(id) = self.server_id {
            one(page, "etcd_server_id", "The member's id.", label("server_id", &format!("{id:x}")));
        }
        self.render_versions(page, seen);
        self.render_alarms(page, seen);
        self.render_members(page);
        self.render_gates(page);
        self.render_memory(page);
        self.callers.iter().for_each(|callers| callers.render(page));
        self.prefixes.iter().for_each(|prefixes| prefixes.render(page));
        self.archive.iter().for_each(|archive| archive.render(page));
        self.autopilot.iter().for_each(|autopilot| autopilot.render(page));
        self.diagnosis.iter().for_each(|diagnosis| diagnosis.render(page));
        self.v2.iter().for_each(|store| store.render(page));
    }

    fn render_memory(&self, page: &mut Page) {
        if self.memory.is_empty() {
            return;
        }
        let name = "quorate_memory_bytes";
        page.family(name, "Memory that follows the load, by its use.", MetricType::Gauge, |out| {
            for (part, bytes) in &self.memory {
                text::sample(out, name, &label("part", part), *bytes as f64);
            }
        });
    }

    fn render_versions(&self, page: &mut Page, seen: &Seen) {
        let mut versions = seen.versions.lock();
        versions.extend(self.cluster_version.clone());
        let name = "etcd_cluster_version";
        page.family(name, "The version of the cluster.", MetricType::Gauge, |out| {
            for version in versions.iter() {
                let current = self.cluster_version.as_ref() == Some(version);
                text::sample(out, name, &label("cluster_version", version), f64::from(u8::from(current)));
            }
        });
    }

    fn render_alarms(&self, page: &mut Page, seen: &Seen) {
        let mut alarms = seen.alarms.lock();
        alarms.extend(self.alarms.iter().cloned());
        let name = "etcd_debugging_server_alarms";
        page.family(name, "Active alarms.", MetricType::Gauge, |out| {
            for alarm in alarms.iter() {
                let id = format!("{:x}", alarm.member);
                let labels = format!("{},{}", label("alarm_type", alarm.kind), label("server_id", &id));
                text::sample(out, name, &labels, f64::from(u8::from(self.alarms.contains(alarm))));
            }
        });
    }

    fn render_members(&self, page: &mut Page) {
        let Some(id) = self.server_id else { return };
        let mut members: Vec<String> = self.members.iter().map(|member| format!("{member:x}")).collect();
        members.sort();
        let name = "etcd_network_known_peers";
        page.family(name, "Members of the cluster.", MetricType::Gauge, |out| {
            for member in &members {
                let labels = format!("{},{}", label("Local", &format!("{id:x}")), label("Remote", member));
                text::sample(out, name, &labels, 1.0);
            }
        });
    }

    fn render_gates(&self, page: &mut Page) {
        let Some(gates) = &self.gates else { return };
        let name = "etcd_server_feature_enabled";
        page.family(name, "Whether a feature gate is enabled.", MetricType::Gauge, |out| {
            for (gate, stage, on) in gates.all() {
                let stage = match stage {
                    Maturity::Alpha => "ALPHA",
                    Maturity::Beta => "BETA",
                };
                let labels = format!("{},{}", label("name", gate), label("stage", stage));
                text::sample(out, name, &labels, f64::from(u8::from(on)));
            }
        });
    }
}

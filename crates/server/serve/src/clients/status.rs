//! The member's status for health checks and metrics.

use crate::join::other_clusters::identity_of;
use activity::Activity;
use activity::usage::Accounting;
use archive_driver::SharedArchiveState;
use autopilot::readiness::{Unchecked, Verdict};
use diagnosis_driver::Doctor;
use grpc::leader::UnreachableLeader;
use member::failure::Failure;
use member::handle::MemberHandle;
use node::Role;
use proto::errors::ClientError;
use proto::etcdserverpb::AlarmType;
use state::Version;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};
use telemetry::metrics::{ArchiveScrape, CallerMetrics, DiagnosisScrape, MemberAlarm, Metrics, Op, Scrape, V2Store};
use web::Pending;
use web::{Alarm, Read, Status, Versions};

/// Everybody may request the page of metrics, so its findings may be this old.
const FINDINGS_AGE_MAX: Duration = Duration::from_secs(2);
/// Longer than it takes to give up on a member. Then the page has the previous findings.
const FINDINGS_WAIT_MAX: Duration = Duration::from_millis(2500);

/// The member as the HTTP handlers of one client thread see it.
pub struct MemberStatus {
    pub handle: MemberHandle,
    pub metrics: Arc<Metrics>,
    pub activity: Arc<Activity>,
    pub accounting: Arc<Accounting>,
    pub archive: Option<Arc<SharedArchiveState>>,
    pub doctor: Arc<Doctor>,
    pub autopilot: Arc<autopilot_driver::AutopilotDriver>,
}

impl Status for MemberStatus {
    fn has_leader(&self) -> bool {
        self.handle.status().get().leader != 0
    }

    fn alarms(&self) -> Vec<(u64, Alarm)> {
        let kind = |alarm: &proto::etcdserverpb::AlarmMember| match alarm.alarm() {
            AlarmType::Nospace => Alarm::NoSpace,
            AlarmType::Corrupt => Alarm::Corrupt,
            AlarmType::None => Alarm::Unknown,
        };
        self.handle.view().alarms().all().iter().map(|alarm| (alarm.member_id, kind(alarm))).collect()
    }

    fn is_learner(&self) -> bool {
        self.handle.view().members().is_learner(self.handle.member_id())
    }

    fn probe(&self, read: Read) -> Pending<'_, Result<(), Failure>> {
        Box::pin(async move {
            if read == Read::Linearizable {
                // A read has no limit of its own while it waits for entries that never arrive.
                let limit = self.handle.limits().request_timeout;
                tokio::time::timeout(limit, self.handle.read_index()).await.unwrap_or(Err(ClientError::Timeout))?;
            }
            let (began, metrics) = (Instant::now(), &self.metrics);
            let read = self.handle.view().kv().get_kv(b"a", 0);
            metrics.ranges.observe(Op::Range, read.is_ok(), began.elapsed());
            metrics.ranges_run.inc();
            // Damage under this one key says nothing about the member, which goes on and repairs itself.
            read.err().filter(|error| !error.is_damage()).map_or(Ok(()), |error| Err(Failure::Other(error.to_string())))
        })
    }

    fn check_forwarding(&self) -> Pending<'_, Result<(), UnreachableLeader>> {
        Box::pin(grpc::leader::check_path(&self.handle))
    }

    fn can_stop(&self) -> Pending<'_, Verdict> {
        Box::pin(async {
            let Some(members) = self.doctor.readiness().await else {
                return Verdict::Unsafe(ClientError::Stopped.to_string());
            };
            let unchecked =
                Unchecked::Refuse("To go on without these checks, ask `etcdctl member can-stop --allow-unchecked`");
            autopilot::readiness::can_stop(&members, self.handle.member_id(), unchecked)
        })
    }

    fn awaits_authentication(&self) -> bool {
        // With a lone `ETCD_ENABLE_AUTH`, the script that switches it on may wait for the member to be ready.
        self.handle.enables_auth() && self.handle.awaits_auth()
    }

    fn why_unhealthy(&self) -> Option<(&'static str, String)> {
        let of_data = self.doctor.integrity.why_unready();
        of_data.or_else(|| self.autopilot.why_unhealthy()).or_else(|| self.doctor.why_unhealthy())
    }

    fn why_unready(&self) -> Option<(&'static str, String)> {
        self.autopilot.why_unready().or_else(|| self.doctor.why_unready())
    }

    fn identity(&self) -> String {
        serde_json::json!(identity_of(&self.handle)).to_string()
    }

    fn versions(&self) -> Versions {
        let versions = self.handle.view().versions();
        Versions {
            server: self.handle.version().to_string(),
            cluster: versions.cluster.map(|version| version.to_string()),
            storage: versions.storage.map(|version| version.to_string()),
            shows_storage: self.handle.version() >= Version::V3_6,
        }
    }

    fn refresh_metrics(&self) -> Pin<Box<dyn Future<Output = ()> + Send + '_>> {
        Box::pin(async {
            let findings = tokio::time::timeout(FINDINGS_WAIT_MAX, self.doctor.facts(FINDINGS_AGE_MAX));
            let _late = tokio::join!(findings, self.accounting.clone().refresh_prefix_metrics());
        })
    }

    fn metrics_page(&self) -> String {
        self.metrics.log_dropped_lines.add(telemetry::logging::take_dropped_lines());
        self.metrics.render(&self.scrape())
    }
}

impl MemberStatus {
    fn scrape(&self) -> Scrape {
        let handle = &self.handle;
        let (node, view) = (handle.status().get(), handle.view());
        let alarm = |alarm: &proto::etcdserverpb::AlarmMember| {
            let kind = match alarm.alarm() {
                AlarmType::Nospace => "NOSPACE",
                AlarmType::Corrupt => "CORRUPT",
                AlarmType::None => return None,
            };
            Some(MemberAlarm { member: alarm.member_id, kind })
        };
        let audit_log = self.activity.audit_log.as_ref();
        let (watching, holdings) = (handle.hubs().stats(), handle.overload().holdings());
        let connections: i64 = holdings.iter().map(|holding| holding.connections).sum();
        let anonymous_bytes = os::usage::anonymous_bytes().unwrap_or_default() as usize;
        let services = self.doctor.services.borrow().clone();
        let data = self.doctor.integrity.facts();
        Scrape {
            memory: vec![
                ("clients", handle.overload().ledger.held_bytes()),
                ("connections", connections as usize * memory_budget::CONNECTION_BYTES),
                ("log", node.log_bytes),
                ("page_cache", view.kv().cache_bytes()),
                ("key_index", view.kv().index_bytes()),
                ("unwritten", view.kv().unwritten_bytes()),
                ("gaps", anonymous_bytes.saturating_sub(profile::heap::allocated_bytes())),
            ],
            has_leader: Some(i64::from(node.leader != 0)),
            is_leader: Some(i64::from(node.role == Role::Leader)),
            is_learner: Some(i64::from(view.members().is_learner(handle.member_id()))),
            installing_snapshots: Some(i64::from(handle.gauges().is_installing())),
            proposals_committed: Some(node.committed as i64),
            proposals_applied: Some(view.applied_entry().index as i64),
            proposals_pending: Some(node.proposals_pending as i64),
            quota_backend_bytes: Some(handle.quota_bytes()),
            db_total_bytes: Some(view.kv().size() as i64),
            db_in_use_bytes: Some(view.kv().size_in_use() as i64),
            open_read_transactions: Some(view.kv().open_readers() as i64),
            keys: Some(view.kv().live_keys()),
            current_revision: Some(view.kv().revision()),
            compact_revision: Some(view.kv().compact_revision()),
            compaction_last: Some(handle.gauges().compaction_last()),
            defrag_inflight: Some(i64::from(handle.gauges().is_defragmenting())),
            oldest_view_secs: Some(handle.pins().oldest().as_secs() as i64),
            response_budget_bytes: handle.overload().ledger.budget_bytes().map(|bytes| bytes as i64),
            response_reserved_bytes: Some(handle.overload().ledger.used_bytes() as i64),
            waiting_requests: Some(holdings.iter().map(|holding| holding.waiting_requests).sum()),
            limit_keys: Some(handle.rules().current().valid_keys() as i64),
            invalid_limit_keys: Some(handle.rules().current().invalid_keys() as i64),
            service_instances: services.as_ref().map(|facts| facts.instances),
            critical_service_instances: services.as_ref().map(|facts| facts.critical_instances),
            services_down: services.as_ref().map(|facts| facts.down),
            data_damaged: Some(i64::from(!integrity::is_undamaged(&data))),
            log_damaged: Some(i64::from(!data.log_damage.is_empty())),
            data_verified: Some(i64::from(data.verified)),
            equal_members: Some(data.equal_ids.len() as i64),
            differing_members: Some(data.differing_ids.len() as i64),
            equal_hashes_revision: Some(self.doctor.integrity.equal_hashes_revision()),
            tried_hashes_revision: Some(self.doctor.integrity.tried_hashes_revision()),
            recent_repairs: Some(data.repairs_in_last_day),
            scrub_percent: Some(data.scrub_percent),
            scrub_age_secs: (data.scrubbed_ms_ago >= 0).then_some(data.scrubbed_ms_ago / 1000),
            pending_events: Some(watching.pending_events as i64),
            watch_streams: Some(watching.streams as i64),
            watchers: Some(watching.watchers as i64),
            slow_watchers: Some(watching.slow_watchers as i64),
            audit_failing: Some(i64::from(audit_log.is_some_and(|log| log.failure().is_some()))),
            audit_queued_bytes: Some(audit_log.map_or(0, |log| log.queued_bytes() as i64)),
            auth_revision: Some(view.auth().revision() as i64),
            server_version: handle.version().to_string(),
            server_id: Some(handle.member_id()),
            cluster_version: view.versions().cluster.map(|version| format!("{}.{}", version.major, version.minor)),
            members: view.members().iter().map(|member| member.id).collect(),
            alarms: view.alarms().all().iter().filter_map(alarm).collect(),
            gates: Some(handle.gates().clone()),
            prefixes: Some(self.accounting.prefix_metrics()),
            callers: Some(CallerMetrics(if self.accounting.shows_prefixes() { holdings } else { Vec::new() })),
            autopilot: Some(self.autopilot.scrape()),
            diagnosis: self.doctor.last_facts().map(|facts| DiagnosisScrape {
                diagnosis: diagnosis::diagnose(&facts),
                certificates: diagnosis_driver::certificates_of(&facts, handle.member_id()).to_vec(),
            }),
            v2: Some(V2Store(view.v2().stats().clone())),
            archive: self.archive.as_ref().map(|state| state.report(&view)).map(|report| ArchiveScrape {
                response: report.response,
                is_restorable: report.is_restorable,
                has_failed_check: report.has_failed_check,
                status: report.status,
            }),
        }
    }
}

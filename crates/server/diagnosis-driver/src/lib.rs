//! Gathers the facts for a diagnosis: this member's own, and those of the others through their peer URLs. Nothing is
//! sent until the facts are requested. The work runs on the thread of the peer protocol, so that busy clients don't
//! make a link look slow.

mod empty_passwords;
mod files;
mod history;
mod join_password;
mod latencies;
mod links;
mod next_listeners;
mod next_start;
mod own;
mod peer_port;
mod probes;
mod readiness;
mod settings;
mod starts;
mod trend;
mod unchecked;

use activity::Activity;
use archive_driver::SharedArchiveState;
use bytes::Bytes;
use config::Config;
use diagnosis::facts::EndpointCheck;
use diagnosis::timeline::{COMMIT_HANG_MIN, Moment, STALL_MIN, Timeline};
pub use files::Certificates;
use futures_util::future::{BoxFuture, join_all};
use integrity_driver::IntegrityDriver;
use member::context::MemberContext;
use member::handle::MemberHandle;
use nonpoison::{Mutex, MutexGuard};
use peer::WriteProof;
use proto::etcdserverpb::Member;
use proto::quoratepb::member_facts::Detail;
use proto::quoratepb::{
    Attempt, CertificateFacts, ClusterFacts, ConflictFacts, LinkFacts, MemberFacts, MemberReadiness, ServiceFacts,
    Setting, SizeFacts,
};
use runtime::latest::Latest;
use starts::StartRecord;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, UNIX_EPOCH};
use tokio::runtime::Handle;
use tokio::sync::watch;

/// The log repeats its warning about `--force-new-cluster` after this time.
const FORCED_WARNING_INTERVAL: Duration = Duration::from_hours(1);
/// Raft puts this many bytes of small entries into one message.
const BATCH_BYTES_MAX: usize = 1 << 20;
/// More than the headers around the entries of a message.
const MESSAGE_OVERHEAD_BYTES: usize = 16 << 10;

pub struct Doctor {
    member: Arc<MemberContext>,
    activity: Arc<Activity>,
    archive: Option<Arc<SharedArchiveState>>,
    peers: links::Connections,
    /// The size of raft's largest message.
    message_bytes_max: usize,
    running: OnceLock<(Handle, MemberHandle)>,
    /// The origin of the times in `timeline`.
    started_at: Instant,
    timeline: Mutex<Timeline>,
    starts: StartRecord,
    write: Latest<Attempt>,
    settings: Vec<Setting>,
    compacts_by_itself: bool,
    wants_auth: bool,
    /// The peer URLs from the flags. Empty for the default, which says nothing about where the member is.
    peer_urls: Vec<String>,
    forces_new_cluster: bool,
    join_password: join_password::JoinPassword,
    empty_passwords: empty_passwords::EmptyPasswords,
    latencies: latencies::Latencies,
    trend: trend::Trend,
    files: files::Files,
    history: history::History,
    unchecked: unchecked::Unchecked,
    links: Latest<Vec<LinkFacts>>,
    /// The links for callers that are about to act on them. The result of a routine check may be too old for that.
    fresh_links: Latest<Vec<LinkFacts>>,
    all: Latest<ClusterFacts>,
    readiness: Latest<(Vec<MemberReadiness>, Option<tokio::time::Instant>)>,
    /// Set by the thread of the service registry, if there is one.
    pub services: watch::Sender<Option<ServiceFacts>>,
    /// Set by whatever finds a conflict.
    pub conflicts: watch::Sender<ConflictFacts>,
    /// Set by the autopilot, which reads the cluster's settings.
    pub size: watch::Sender<Option<SizeFacts>>,
    pub integrity: Arc<IntegrityDriver>,
}

impl Doctor {
    /// `forces_new_cluster` is the flag of the process. After a repair, `config` no longer has it.
    pub fn new(
        config: &Config,
        member: &Arc<MemberContext>,
        activity: &Arc<Activity>,
        archive: Option<Arc<SharedArchiveState>>,
        certificates: Certificates,
        forces_new_cluster: bool,
    ) -> Arc<Doctor> {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        let starts =
            StartRecord::note_start(wal::MemberDir::new(&config.data_dir, None).path(wal::layout::STARTS), now);
        let peer_urls = config.initial_advertise_peer_urls.iter().filter(|url| url.host() != "localhost");
        let integrity = IntegrityDriver::new(config, member);
        Arc::new(Doctor {
            member: member.clone(),
            activity: activity.clone(),
            peers: links::Connections::new(member.peer_client()),
            message_bytes_max: (config.max_request_bytes as usize)
                .max(BATCH_BYTES_MAX)
                .saturating_add(MESSAGE_OVERHEAD_BYTES),
            running: OnceLock::new(),
            started_at: Instant::now(),
            timeline: Mutex::new(Timeline::after(starts.episodes(now))),
            starts,
            write: Latest::default(),
            settings: settings::of(config, archive.as_deref()),
            compacts_by_itself: config.auto_compaction().is_ok_and(|mode| mode != config::AutoCompaction::Off),
            wants_auth: config.automation.wants_auth,
            peer_urls: peer_urls.map(ToString::to_string).collect(),
            forces_new_cluster,
            join_password: join_password::JoinPassword::new(config),
            empty_passwords: empty_passwords::EmptyPasswords::default(),
            latencies: latencies::Latencies::new(config, member),
            trend: trend::Trend::default(),
            files: files::Files::new(config, member, archive.clone(), certificates, integrity.clone()),
            history: history::History::default(),
            unchecked: unchecked::Unchecked::default(),
            links: Latest::default(),
            fresh_links: Latest::default(),
            all: Latest::default(),
            readiness: Latest::default(),
            services: watch::Sender::default(),
            conflicts: watch::Sender::default(),
            size: watch::Sender::default(),
            archive,
            integrity,
        })
    }

    /// Must run on the thread of the peer protocol. Never ends.
    pub async fn run(self: Arc<Self>, handle: MemberHandle) {
        self.running.get_or_init(|| (Handle::current(), handle));
        let mut syncs = trend::Syncs::default();
        let mut forced_warned_at = None;
        loop {
            self.warn_if_forced(&mut forced_warned_at);
            self.latencies.sample();
            let sample = trend::Sample::of(&self.member, self.archive.as_deref());
            let log_hangs = self.trend.up_to(sample).disk.stalled_ms >= diagnosis::timeline::millis(STALL_MIN);
            self.trend.add(sample);
            let moment = self.moment(syncs.slowest_since_last_call(&self.member));
            self.timeline().add(moment);
            self.member
                .metrics()
                .episodes
                .take()
                .into_iter()
                .for_each(|episode| self.timeline().record(moment.at, episode));
            let entries_wait = moment.has_leader && self.timeline().stalled_for() >= STALL_MIN;
            self.member.gauges().set_writes_stall(log_hangs || entries_wait);
            tokio::time::sleep(trend::SAMPLE_INTERVAL).await;
        }
    }

    fn warn_if_forced(&self, warned_at: &mut Option<Instant>) {
        let is_due = self.forces_new_cluster && warned_at.is_none_or(|at| at.elapsed() >= FORCED_WARNING_INTERVAL);
        if is_due && self.member.view().members().iter().count() > 1 {
            let message = "--force-new-cluster is still set, and the cluster has other members; remove the flag, or the \
                           next start removes them and loses their newer writes";
            telemetry::logging::warn(message, &[]);
            *warned_at = Some(Instant::now());
        }
    }

    fn moment(&self, slowest_sync: Duration) -> Moment {
        let (member, node) = (&self.member, self.member.status().get());
        let view = member.view();
        Moment {
            at: self.started_at.elapsed(),
            term: node.term,
            has_leader: node.leader != 0,
            handover_term: node.handover_term,
            is_voter: !member.status().is_learner(),
            last_index: node.last_index,
            applied_index: view.applied_entry().index,
            revision: view.kv().revision(),
            keys: view.kv().live_keys(),
            is_installing: member.gauges().is_installing(),
            failed_proposals: node.proposals_failed,
            slowest_sync,
        }
    }

    fn timeline(&self) -> MutexGuard<'_, Timeline> {
        self.timeline.lock()
    }

    /// Why this member commits no writes, with the name of the health check. Unlike in etcd, heartbeats and
    /// linearizable reads keep working while disks hang, so a test read alone would miss this.
    pub fn why_unhealthy(&self) -> Option<(&'static str, String)> {
        let why = "entries have waited for seconds, for a disk or for the network; run `etcdctl doctor`";
        self.member.gauges().are_writes_stalled().then(|| ("writes", why.to_owned()))
    }

    /// Why clients should use other members, although this one may still commit writes.
    pub fn why_unready(&self) -> Option<(&'static str, String)> {
        let why = "a write of the database has not ended for seconds; run `etcdctl doctor`";
        (self.member.gauges().commit_age() >= COMMIT_HANG_MIN).then(|| ("writes", why.to_owned()))
    }

    /// Without this call, the next start reports a crash.
    pub fn note_clean_stop(&self) {
        self.starts.note_clean_stop();
    }

    /// What this member tells the others.
    pub fn own_facts(self: Arc<Self>, proof: WriteProof) -> BoxFuture<'static, Option<MemberFacts>> {
        let doctor = self.clone();
        self.spawn(async move { doctor.gather_own(proof).await })
    }

    /// The facts of all members that this one can reach. `None` while the member starts or stops. With an `age_max` of
    /// zero, not even a connection from before the call counts.
    pub fn facts(self: &Arc<Self>, age_max: Duration) -> BoxFuture<'static, Option<ClusterFacts>> {
        let doctor = self.clone();
        let proof = if age_max.is_zero() { WriteProof::RecentWithNewLinks } else { WriteProof::Recent };
        self.spawn(async move { doctor.all.get(age_max, doctor.gather_all(proof)).await })
    }

    /// The result of the last [`Doctor::facts`], at once.
    pub fn last_facts(&self) -> Option<ClusterFacts> {
        self.all.last()
    }

    /// Sends a request to the health checks of all voters, this one included. Returns the responses that came in time.
    pub async fn ask_checks(self: &Arc<Self>, request: Bytes, timeout: Duration) -> Vec<Bytes> {
        let view = self.member.view();
        let voters: Vec<_> = view.members().voters().map(|member| member.to_proto().peer_urls).collect();
        drop(view);
        let peers = self.peers.client();
        let responses = self.spawn(async move {
            let (peers, request) = (&peers, &request);
            let ask = |urls: Vec<String>| async move {
                for url in urls {
                    if let Ok(response) = peers.service_checks(&url, request.clone(), timeout).await {
                        return response;
                    }
                }
                None
            };
            join_all(voters.into_iter().map(ask)).await
        });
        responses.await.into_iter().flatten().flatten().collect()
    }

    /// Spawns the work, so that it continues if the caller gives up, and the next caller finds its result.
    ///
    /// Boxed, so that the work is not compiled again in each crate that awaits it.
    fn spawn<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl Future<Output = T> + Send + 'static,
    ) -> BoxFuture<'static, Option<T>> {
        let doctor = self.clone();
        Box::pin(async move { doctor.running.get()?.0.spawn(work).await.ok() })
    }

    async fn gather_all(&self, proof: WriteProof) -> ClusterFacts {
        let view = self.member.view();
        let (members, members_index) = (view.members().to_proto(), view.applied_entry().index);
        drop(view);
        let others = members.iter().filter(|member| member.id != self.member.member_id());
        let (mut own, replies) =
            tokio::join!(self.gather_own(proof), join_all(others.map(|member| self.facts_of(member, proof))));
        for reply in replies.iter().flatten().filter(|reply| reply.is_of_other_member) {
            let to_it = own.links.iter_mut().filter(|link| link.to == reply.facts.id);
            to_it.for_each(|link| link.error.clone_from(&reply.facts.error));
        }
        let is_registry_known = own.services.is_some()
            || self.member.service_checks().is_some()
            || replies.iter().flatten().any(|reply| reply.facts.services.is_some());
        if !is_registry_known {
            let keys = mvcc::Image::clone(self.member.view().kv());
            own.services = self.unchecked.facts(keys).await;
        }
        // A member that runs etcd tells only its version, which does not show that it has caught up.
        let is_untested = |member: &&Member| {
            let mut replies = replies.iter().flatten().filter(|reply| !reply.is_of_other_member);
            replies.any(|reply| reply.facts.id == member.id && reply.facts.detail() == Detail::Version)
        };
        let untested = members.iter().filter(is_untested).filter(|_| self.member.status().has_leader());
        let try_read = async |member: &Member| EndpointCheck {
            member_id: member.id,
            read: Some(self.read_at(member).await),
            ..EndpointCheck::default()
        };
        ClusterFacts {
            trials: join_all(Vec::from_iter(untested.map(try_read))).await,
            facts: [own].into_iter().chain(replies.into_iter().flatten().map(|reply| reply.facts)).collect(),
            members,
            members_index,
            ..ClusterFacts::default()
        }
    }
}

pub fn certificates_of(cluster: &ClusterFacts, id: u64) -> &[CertificateFacts] {
    cluster.facts.iter().find(|facts| facts.id == id).map_or(&[], |facts| &facts.certificates)
}

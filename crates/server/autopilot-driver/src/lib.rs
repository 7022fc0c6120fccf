//! Gathers the information that the autopilot's rounds and the comparison of member lists need from the other members,
//! through their peer URLs. It makes no decisions. The work runs on the thread of the peer protocol, never on the path
//! of a client request.

mod comparison;
mod conflicts;
mod links;
mod readiness;

use archive_driver::SharedArchiveState;
use autopilot::comparison::{roles, roles_hash};
use autopilot::stored::{LeaderFlags, Stored};
use autopilot::{Inputs, name_of};
use config::Config;
use datadir::joining::strangers::Strangers;
use futures_util::future::join_all;
use member::context::MemberContext;
use member::handle::MemberHandle;
use node::{Event, SettingsReader};
use nonpoison::{Mutex, MutexGuard};
use peer::{PeerClient, ReportRequest, Unanswered};
use proto::etcdserverpb::{AlarmType, Member, TxnRequest};
use proto::quoratepb::{AutopilotStatusResponse, ConflictFacts, MemberReport, SizeFacts};
use runtime::files::Mirror;
use runtime::latest::Latest;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use telemetry::metrics::AutopilotScrape;
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use tokio::time::MissedTickBehavior;

/// The number of rounds that follow the last request from a member that wants them.
const ROUNDS_ON_REQUEST: u32 = 10;

/// The URL that has answered, unless it is this member, and the report. A member of etcd has none.
type Reported<'a> = (Option<&'a str>, Option<MemberReport>);

/// A member's copy of the cluster's settings. It matters only while their keys are deleted and their history is compacted.
fn settings_file(data_dir: &Path) -> Mirror {
    Mirror::open(wal::MemberDir::new(data_dir, None).path(wal::layout::SETTINGS))
}

/// Whether the member with this data directory has seen settings of its cluster, such as a size.
pub fn has_settings(data_dir: &Path) -> bool {
    !settings_file(data_dir).content().is_empty()
}

/// Why the leader's status is not known.
#[derive(Clone, Debug, thiserror::Error)]
pub enum StatusError {
    #[error("there is no leader")]
    NoLeader,
    #[error("the leader {name} does not answer: {cause}")]
    Unanswered { name: String, cause: Arc<Unanswered> },
    #[error("the leader {0} runs etcd")]
    Unsupported(String),
    #[error("the leader has just changed")]
    LeaderChanged,
}

/// A key with the settings of the cluster cannot be read.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct InvalidSettings(String);

pub struct AutopilotDriver {
    member: Arc<MemberContext>,
    archive: Option<Arc<SharedArchiveState>>,
    /// A client with its own connections, so that forwarded calls can't make a member look silent.
    peers: PeerClient,
    options: autopilot::Options,
    leader_flags: LeaderFlags,
    settings: Mutex<SettingsReader>,
    data_dir: PathBuf,
    conflicts: watch::Sender<ConflictFacts>,
    /// For the diagnosis, like `conflicts`.
    size: watch::Sender<Option<SizeFacts>>,
    /// Whether the addresses of `--join` have not been checked since the start.
    awaits_address_check: AtomicBool,
    strangers: Mutex<Strangers>,
    /// The origin of the times in `strangers`.
    started_at: Instant,
    /// For the metrics.
    last_report: watch::Sender<MemberReport>,
    rounds_requested: AtomicU32,
    /// Set as soon as the process is asked to end. The node learns it only after the clients have gone.
    is_stopping: AtomicBool,
    running: OnceLock<(Handle, MemberHandle)>,
    /// Whether it has the autopilot, was no voter at its start, and has not been ready since.
    is_newcomer: AtomicBool,
    status: Latest<Option<Result<AutopilotStatusResponse, StatusError>>>,
}

impl AutopilotDriver {
    pub fn new(
        config: &Config,
        member: &Arc<MemberContext>,
        archive: Option<Arc<SharedArchiveState>>,
        conflicts: watch::Sender<ConflictFacts>,
        size: watch::Sender<Option<SizeFacts>>,
    ) -> Arc<AutopilotDriver> {
        let settings = SettingsReader::from_file(member.cluster_id(), settings_file(&config.data_dir).content());
        let is_voter = member.view().members().voters().any(|it| it.id == member.member_id());
        Arc::new(AutopilotDriver {
            member: member.clone(),
            archive,
            peers: member.peer_client().clone(),
            options: config.automation.autopilot.clone(),
            leader_flags: config::member_options::leader_flags(config),
            settings: Mutex::new(settings),
            data_dir: config.data_dir.clone(),
            conflicts,
            size,
            awaits_address_check: AtomicBool::new(!config.automation.join_urls.is_empty()),
            strangers: Mutex::default(),
            started_at: Instant::now(),
            last_report: watch::Sender::default(),
            rounds_requested: AtomicU32::new(0),
            is_stopping: AtomicBool::new(false),
            running: OnceLock::new(),
            is_newcomer: AtomicBool::new(config.automation.autopilot.is_enabled && !is_voter),
            status: Latest::default(),
        })
    }

    /// Must run on the thread of the peer protocol. Ends when the process is asked to.
    pub async fn run(self: Arc<Self>, handle: MemberHandle) {
        self.running.get_or_init(|| (Handle::current(), handle.clone()));
        let mut ticks = tokio::time::interval(autopilot::INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let rounds = async {
            loop {
                ticks.tick().await;
                self.publish_size();
                // The call records when this member stops being new, which must happen before a later failure.
                self.awaits_removal();
                let is_requested =
                    self.rounds_requested.try_update(Relaxed, Relaxed, |left| left.checked_sub(1)).is_ok();
                if is_requested || self.options.wants_rounds() {
                    self.member.notify(Event::Autopilot(Box::new(self.inputs().await)));
                }
            }
        };
        tokio::select! {
            () = rounds => {}
            () = self.remember_settings() => {}
            () = self.check_links_on_request() => {}
            () = self.compare_forever(&handle) => {}
            () = handle.stopped() => self.is_stopping.store(true, Relaxed),
        }
    }

    fn publish_size(&self) {
        let members = self.members();
        let permanent = members.iter().filter(|member| self.options.stays_learner(member));
        let wanted_voters = self.stored().ok().and_then(|stored| stored.size).unwrap_or(0) as i64;
        let permanent_learner_ids = permanent.map(|member| member.id).collect();
        self.size.send_replace(Some(SizeFacts { wanted_voters, permanent_learner_ids }));
    }

    /// Never ends. It runs apart from the rounds, which must go on while the disk hangs.
    async fn remember_settings(&self) {
        let mut file = settings_file(&self.data_dir);
        loop {
            let content = self.stored().ok().and_then(|_| self.settings().to_file());
            if let Some(content) = content {
                file.save(content, "failed to keep a copy of the cluster's settings").await;
            }
            tokio::time::sleep(autopilot::INTERVAL).await;
        }
    }

    /// What this member tells the others. `None` once its node has stopped.
    pub async fn own_report(&self, request: ReportRequest) -> Option<MemberReport> {
        if request == ReportRequest::Rounds {
            self.rounds_requested.store(ROUNDS_ON_REQUEST, Relaxed);
        }
        let (sender, report) = oneshot::channel();
        self.member.inspect_node(move |node| drop(sender.send(node.report())));
        let mut report = report.await.ok()?;
        if let Some(links) = report.links.as_mut().filter(|_| request == ReportRequest::ProbedLinks) {
            links.connected = self.answering(&links.connected).await;
        }
        let view = self.member.view();
        let syncs = &self.member.metrics().wal_fsync;
        report.syncs = syncs.counts().iter().sum();
        report.syncs_us = (syncs.sum() * 1e6) as u64;
        report.stopping |= self.is_stopping.load(Relaxed);
        report.data_unfit = self.member.gauges().is_data_unfit();
        report.writes_stall = self.member.gauges().are_writes_stalled();
        report.roles_hash = roles_hash(self.member.cluster_id(), &roles(&view.members().to_proto()));
        report.applied_index = view.applied_entry().index;
        if let Some(archive) = &self.archive {
            archive_driver::cluster_watch::add_to_report(archive, &mut report);
        }
        report.has_room = self.member.fits_quota(view.kv(), view.kv().needed_size() / 4);
        if self.member.status().get().leader == report.id {
            // An operator who has just changed a setting must see it, also before the next round.
            let Stored { size, is_paused, .. } = self.stored().unwrap_or_default();
            let first = self
                .options
                .wants_rounds()
                .then(|| "The leader or the members have just changed; ask again in a second.".to_owned());
            let status = report
                .status
                .get_or_insert(AutopilotStatusResponse { notes: Vec::from_iter(first), ..Default::default() });
            status.enabled = self.options.is_enabled;
            status.paused = is_paused;
            status.size = size.unwrap_or(0) as i64;
            status.notes.extend(self.conflict_note());
            status.max_learners = report.max_learners;
            status.rewrites_settings = self.settings_repair().is_some();
        }
        self.note_stopped_steps(&report.stopped_steps);
        self.last_report.send_replace(report.clone());
        Some(report)
    }

    /// The settings in effect.
    pub fn stored(&self) -> Result<Stored, InvalidSettings> {
        let mut settings = self.settings();
        settings.read(self.member.view().kv()).map(|(_, resolved)| resolved.stored).map_err(InvalidSettings)
    }

    /// What this member must propose, if it leads, so that the keys show the settings in effect.
    pub fn settings_repair(&self) -> Option<TxnRequest> {
        let mut settings = self.settings();
        let view = self.member.view();
        // The autopilot's status names an invalid setting.
        let (keys, resolved) = settings.read(view.kv()).ok()?;
        // An alarm refuses the write.
        let may_write = view.alarms().all().is_empty();
        keys.repair(&resolved, &self.leader_flags, view.members().voters().count()).filter(|_| may_write)
    }

    /// Whether the cluster has had a record of its settings, as of the last read.
    pub fn has_settings_record(&self) -> bool {
        self.settings().to_file().is_some()
    }

    /// Views are taken under this lock, so that the reader gets them in order.
    fn settings(&self) -> MutexGuard<'_, SettingsReader> {
        self.settings.lock()
    }

    pub fn scrape(&self) -> AutopilotScrape {
        let stored = self.stored().unwrap_or_default();
        let report = self.last_report.borrow().clone();
        AutopilotScrape {
            is_enabled: self.options.is_enabled,
            is_paused: stored.is_paused,
            size: stored.size.unwrap_or(0),
            voters: self.member.view().members().voters().count(),
            steps: report.steps,
            members: report.status.unwrap_or_default().members,
            conflicts: self.conflicts.borrow().clone(),
        }
    }

    /// The leader's status, or why there is none. `None` while the member starts or stops.
    pub async fn status(self: &Arc<Self>) -> Option<Result<AutopilotStatusResponse, StatusError>> {
        let autopilot = self.clone();
        let ask =
            async move { autopilot.status.get(Duration::ZERO, async { Some(autopilot.ask_leader().await) }).await };
        self.running.get()?.0.spawn(ask).await.ok()?
    }

    async fn ask_leader(&self) -> Result<AutopilotStatusResponse, StatusError> {
        let id = self.member.status().get().leader;
        let leader = self.members().into_iter().find(|member| member.id == id).ok_or(StatusError::NoLeader)?;
        let name = name_of(&leader);
        let (_, report) = self
            .report_of(&leader)
            .await
            .map_err(|cause| StatusError::Unanswered { name: name.clone(), cause: Arc::new(cause) })?;
        let report = report.ok_or(StatusError::Unsupported(name))?;
        report.status.ok_or(StatusError::LeaderChanged)
    }

    async fn inputs(&self) -> Inputs {
        let members = self.members();
        let reports = join_all(members.iter().map(|member| self.report_of(member))).await;
        let reports = members.iter().zip(reports).filter_map(|(member, report)| Some((member.id, report.ok()?.1)));
        let view = self.member.view();
        let no_space = view.alarms().of_type(AlarmType::Nospace as i32).iter().map(|alarm| alarm.member_id).collect();
        Inputs { stored: self.stored().map_err(|error| error.to_string()), reports: reports.collect(), no_space }
    }

    fn members(&self) -> Vec<Member> {
        self.member.view().members().to_proto()
    }

    fn timeout(&self) -> Duration {
        self.member.limits().peer_timeout()
    }

    async fn report_of<'a>(&self, member: &'a Member) -> Result<Reported<'a>, Unanswered> {
        let request = if self.options.wants_rounds() { ReportRequest::Rounds } else { ReportRequest::Plain };
        self.ask(member, request, self.timeout()).await
    }

    async fn ask<'a>(
        &self,
        member: &'a Member,
        request: ReportRequest,
        timeout: Duration,
    ) -> Result<Reported<'a>, Unanswered> {
        if member.id == self.member.member_id() {
            return Ok((None, Some(self.own_report(request).await.ok_or(Unanswered::Stopped)?)));
        }
        let (url, report) = self.peers.report_of(member, request, timeout).await?;
        Ok((Some(url), report))
    }
}

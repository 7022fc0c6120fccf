//! Starts the member's threads, connects them, and stops them in order.

use super::applier::{ApplierLinks, ApplierTask};
use super::archive_feed::ArchiveFeed;
use super::committer;
use super::context::{
    Authentication, Forwarding, Identity, MemberContext, Published, RequestQueues, Settings, Sharing,
};
use super::driver::{Driver, DriverLinks, Phase, SharedStatus};
use super::inbox::{Downstream, Inbox, Queues};
use super::learner_questions;
use super::log_writer::LogTask;
use super::monitor::apply_observer::{ApplyObserver, Times};
use super::replies::PendingReplies;
use super::startup::options;
use crate::monitor::v2_stats::V2Stats;
use crate::snapshots::{SendSettings, SnapshotTimeout};
use ::peer::{Dialing, Transport};
use admission::snapshot_pace::SnapshotPace;
use auth::TokenOptions;
use config::Config;
use datadir::boot::BootedMember;
use mvcc::watch::HubConfig;
use node::loops::ApplierMessage;
use node::{Applier, Event, LogWriter};
use runtime::clock::Clock;
use runtime::fatal;
use runtime::spawn;
use std::io;
use std::sync::Arc;
use std::sync::mpsc;
use std::thread::JoinHandle;
use telemetry::metrics::Metrics;
use tokio::sync::watch;
use watchers::feeds::Feeds;
use watchers::hub::{HubLinks, Hubs};

/// What the threads are built from.
pub struct Parts {
    pub booted: BootedMember,
    pub queues: Queues,
    /// Connections to the other members.
    pub transport: Transport,
    pub pending_replies: Arc<PendingReplies>,
    pub feeds: Feeds,
    pub metrics: Arc<Metrics>,
    pub clock: Clock,
    pub dialing: Dialing,
    pub tokens: TokenOptions,
    pub v2_stats: Option<Arc<V2Stats>>,
    pub timeout: SnapshotTimeout,
    pub archive: Option<Box<dyn ArchiveFeed>>,
}

/// The running threads, and what is needed to stop them.
pub struct Member {
    pub shared: Arc<MemberContext>,
    pub phase: watch::Receiver<Phase>,
    driver: JoinHandle<()>,
    applier_thread: JoinHandle<()>,
    log_thread: JoinHandle<()>,
}

impl Member {
    pub fn start(config: &Config, parts: Parts) -> io::Result<Member> {
        let (leader, leader_seen) = watch::channel(0);
        let shared = Arc::new(context(config, &parts, leader_seen)?);
        let Parts { booted, queues, transport, feeds, clock, v2_stats, timeout, archive, .. } = parts;
        let BootedMember { mut node, log_writer, log_reader, applier, purger, dir, .. } = booted;
        let Queues { inbox, driver_queue, downstream } = queues;

        let members_without_v2 = crate::members_without_v2::start(&dir, &mut node, clock.now(), &transport);
        let (to_old_log, old_log_queue) = mpsc::channel();
        let (phase, phase_seen) = watch::channel(Phase::Starting);
        let identity = proto::etcdserverpb::Metadata { node_id: shared.member_id(), cluster_id: shared.cluster_id() };
        let driver_links = DriverLinks {
            log: downstream.log.clone(),
            applier: downstream.applier.clone(),
            old_log: to_old_log,
            pending_replies: shared.queues.pending_replies.clone(),
            status: shared.status().clone(),
            phase,
            leader,
            members_without_v2,
            transport: transport.clone(),
            inbox: inbox.clone(),
            metrics: shared.metrics.clone(),
            clock,
            heartbeat: config.heartbeat_interval,
            lost_entries_mark: config.automation.can_rejoin().then(|| (dir.path(wal::layout::LOST_ENTRIES), identity)),
            v2_stats,
        };

        let log_thread = start_log_writer(log_writer, &inbox, &downstream, clock)?;
        let outputs = ApplierOutputs { transport, feeds, timeout, archive };
        let applier_thread = start_applier(config, &shared, applier, outputs, clock)?;
        // It also reads old segments of the log for peers.
        spawn("purger", move || crate::old_log::run(log_reader, &purger, dir.wal(), &inbox, old_log_queue))?;
        let combiner = driver_queue.combiner.clone();
        let driver = Box::new(Driver::new(node, driver_queue, driver_links));
        let driver = spawn("driver", move || combiner.serve(driver, clock, || downstream.wake()))?;
        Ok(Member { shared, phase: phase_seen, driver, applier_thread, log_thread })
    }

    /// Stops the driver, then the applier with its last commit, then the log writer.
    pub fn stop(self) {
        self.shared.notify(Event::Stop);
        join(self.driver, "the driver");
        // If the applier has ended, there is nothing to commit.
        if self.shared.queues.applier.push(ApplierMessage::Stop.into()).is_ok() {
            self.shared.queues.applier.wake();
        }
        join(self.applier_thread, "the applier");
        join(self.log_thread, "the log writer");
    }
}

/// What the threads and the services share. `leader` is set by the driver.
fn context(config: &Config, parts: &Parts, leader: watch::Receiver<u64>) -> io::Result<MemberContext> {
    let Parts { booted, queues, pending_replies, metrics, clock, dialing, tokens, .. } = parts;
    let (member_id, cluster_id, reader) = (booted.member_id, booted.cluster_id, &booted.reader);
    let auth = Authentication::start(config, tokens.clone(), &reader.view())?;
    let sharing = Sharing::start(config, metrics, &reader.view())?;
    let settings = Settings::of(config, dialing.clone());
    let fragment_bytes = settings.limits.receive_bytes_max();
    let hubs = Hubs::new(HubLinks {
        config: HubConfig { cluster_id, member_id, fragment_bytes, ..HubConfig::default() },
        reader: reader.clone(),
        guard: auth.guard.clone(),
        metrics: metrics.clone(),
        clock: *clock,
    });
    Ok(MemberContext {
        identity: Identity { member_id, cluster_id, version: options::version(config.compat_version) },
        settings,
        published: Published { reader: reader.clone(), status: SharedStatus::new(booted.node.status()), leader },
        auth,
        sharing,
        hubs,
        granted_locks: Default::default(),
        forwarding: Forwarding::new(parts.transport.client()),
        metrics: metrics.clone(),
        gauges: Arc::default(),
        was_verified_at_start: booted.applier.state().store().is_verified(),
        queues: RequestQueues {
            inbox: queues.inbox.clone(),
            applier: queues.downstream.applier.clone(),
            pending_replies: pending_replies.clone(),
            ids: booted.ids.clone(),
        },
    })
}

fn start_log_writer(
    writer: LogWriter,
    inbox: &Inbox,
    downstream: &Downstream,
    clock: Clock,
) -> io::Result<JoinHandle<()>> {
    let task = LogTask::new(writer, inbox.clone(), downstream.applier.clone(), downstream.sync_latency.clone());
    let combiner = downstream.log.clone();
    spawn("log", move || combiner.serve(Box::new(task), clock, || ()))
}

/// The [`Parts`] that only the applier uses.
struct ApplierOutputs {
    transport: Transport,
    feeds: Feeds,
    timeout: SnapshotTimeout,
    archive: Option<Box<dyn ArchiveFeed>>,
}

/// Also starts the committer, and the task that answers the applier's questions about learners.
fn start_applier(
    config: &Config,
    shared: &MemberContext,
    mut applier: Applier,
    outputs: ApplierOutputs,
    clock: Clock,
) -> io::Result<JoinHandle<()>> {
    let ApplierOutputs { transport, feeds, timeout, archive } = outputs;
    let MemberContext { metrics, gauges, queues, .. } = shared;
    applier.observe(Box::new(ApplyObserver {
        metrics: metrics.clone(),
        gauges: gauges.clone(),
        lease_owners: shared.overload().leases.clone(),
        clock,
        slow: config.warning_apply_duration,
        times: Times::default(),
    }));
    applier.defer_keys_beyond(crate::limits::UNDEFERRED_BYTES_MAX);

    let (learner_question, questions) = watch::channel(None);
    transport.spawn(Box::pin(learner_questions::answer(learner_questions::Links {
        member_id: shared.member_id(),
        questions,
        leader: shared.leader_changes(),
        transport: transport.clone(),
        applier: queues.applier.clone(),
    })));

    let (to_committer, commit_queue) = mpsc::channel();
    let pace = SnapshotPace::new(config.overload.snapshot_bytes_per_second);
    let links = ApplierLinks {
        inbox: queues.inbox.clone(),
        pending_replies: queues.pending_replies.clone(),
        jobs: to_committer,
        watchers: feeds,
        clock,
        metrics: metrics.clone(),
        gauges: gauges.clone(),
        reader: shared.reader().clone(),
        member_id: shared.member_id(),
        cluster_id: shared.cluster_id(),
        transport,
        guard: shared.guard().clone(),
        rules: shared.rules().clone(),
        lease_owners: shared.overload().leases.clone(),
        v2: super::v2::V2Watchers::default(),
        members: shared.view().members().clone(),
        sending: Arc::new(SendSettings { timeout, pace, state: shared.reader().clone(), gauges: gauges.clone() }),
        archive,
        learner_question,
    };
    let (combiner, task) = (queues.applier.clone(), Box::new(ApplierTask::new(applier, links)));
    let thread = spawn("applier", move || combiner.serve(task, clock, || ()))?;
    let (combiner, metrics, gauges) = (queues.applier.clone(), metrics.clone(), gauges.clone());
    spawn("committer", move || committer::run(commit_queue, combiner, metrics, gauges))?;
    Ok(thread)
}

fn join(thread: JoinHandle<()>, name: &str) {
    if thread.join().is_err() {
        fatal("a thread has failed", &name);
    }
}

//! Starts the member's threads, connects them, and stops them in order.

use super::applier::{self, ApplierTask};
use super::archive_feed::ArchiveFeed;
use super::committer;
use super::context::{
    Authentication, Forwarding, Identity, MemberContext, Published, RequestQueues, Settings, Sharing,
};
use super::driver::{self, Driver, Phase, SharedStatus};
use super::inbox::Queues;
use super::log_writer::LogTask;
use super::monitor::apply_observer::{ApplyObserver, Times};
use super::monitor::gauges::Gauges;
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
use node::Event;
use node::loops::ApplierMessage;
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
        let Parts {
            booted,
            queues,
            transport,
            pending_replies,
            feeds,
            metrics,
            clock,
            dialing,
            tokens,
            v2_stats,
            timeout,
            archive,
        } = parts;
        let Queues { inbox, driver_queue, downstream } = queues;
        let (to_log, to_applier, sync_latency) =
            (downstream.log.clone(), downstream.applier.clone(), downstream.sync_latency.clone());
        let (phase, phase_seen) = watch::channel(Phase::Starting);
        let (leader, leader_seen) = watch::channel(0);
        let version = options::version(config.compat_version);
        let BootedMember { mut node, log_writer, mut applier, reader, ids, member_id, cluster_id, .. } = booted;
        let (log_reader, purger, wal_dir) = (booted.log_reader, booted.purger, booted.dir.wal().to_owned());
        let gauges = Arc::new(Gauges::default());
        let auth = Authentication::start(config, tokens, &reader.view())?;
        let sharing = Sharing::start(config, &metrics, &reader.view())?;
        let apply_observer = ApplyObserver {
            metrics: metrics.clone(),
            gauges: gauges.clone(),
            lease_owners: sharing.overload.leases.clone(),
            clock,
            slow: config.warning_apply_duration,
            times: Times::default(),
        };
        let was_verified_at_start = applier.state().store().is_verified();
        applier.observe(Box::new(apply_observer));
        applier.defer_keys_beyond(crate::limits::UNDEFERRED_BYTES_MAX);

        let (to_committer, commit_queue) = mpsc::channel();
        let (to_old_log, old_log_queue) = mpsc::channel();
        let status = SharedStatus::new(node.status());
        let members_without_v2 = crate::members_without_v2::start(&booted.dir, &mut node, clock.now(), &transport);
        let identity = proto::etcdserverpb::Metadata { node_id: member_id, cluster_id };
        let driver_links = driver::DriverLinks {
            log: to_log.clone(),
            applier: to_applier.clone(),
            old_log: to_old_log,
            pending_replies: pending_replies.clone(),
            status: status.clone(),
            phase,
            leader,
            members_without_v2,
            transport: transport.clone(),
            inbox: inbox.clone(),
            metrics: metrics.clone(),
            clock,
            heartbeat: config.heartbeat_interval,
            lost_entries_mark: config
                .automation
                .can_rejoin()
                .then(|| (booted.dir.path(wal::layout::LOST_ENTRIES), identity)),
            v2_stats,
        };
        let pace = SnapshotPace::new(config.overload.snapshot_bytes_per_second);
        let (learner_question, questions) = watch::channel(None);
        transport.spawn(Box::pin(crate::learner_questions::answer(crate::learner_questions::Links {
            member_id,
            questions,
            leader: leader_seen.clone(),
            transport: transport.clone(),
            applier: to_applier.clone(),
        })));
        let applier_links = applier::ApplierLinks {
            inbox: inbox.clone(),
            pending_replies: pending_replies.clone(),
            jobs: to_committer,
            watchers: feeds,
            clock,
            metrics: metrics.clone(),
            gauges: gauges.clone(),
            reader: reader.clone(),
            member_id,
            cluster_id,
            transport,
            guard: auth.guard.clone(),
            rules: sharing.rules.clone(),
            lease_owners: sharing.overload.leases.clone(),
            v2: super::v2::V2Watchers::default(),
            members: reader.view().members().clone(),
            sending: Arc::new(SendSettings { timeout, pace, state: reader.clone(), gauges: gauges.clone() }),
            archive,
            learner_question,
        };
        let committer_applier = to_applier.clone();
        let (committer_metrics, committer_gauges) = (metrics.clone(), gauges.clone());
        let log = Box::new(LogTask::new(log_writer, inbox.clone(), to_applier.clone(), sync_latency));
        let log_thread = spawn("log", move || to_log.serve(log, clock, || ()))?;
        let (applier_combiner, task) = (to_applier.clone(), Box::new(ApplierTask::new(applier, applier_links)));
        let applier_thread = spawn("applier", move || applier_combiner.serve(task, clock, || ()))?;
        spawn("committer", move || {
            committer::run(commit_queue, committer_applier, committer_metrics, committer_gauges)
        })?;
        let old_log_inbox = inbox.clone();
        spawn("purger", move || crate::old_log::run(log_reader, &purger, &wal_dir, &old_log_inbox, old_log_queue))?;
        let driver_combiner = driver_queue.combiner.clone();
        let driver = Box::new(Driver::new(node, driver_queue, driver_links));
        let driver = spawn("driver", move || driver_combiner.serve(driver, clock, || downstream.wake()))?;
        let settings = Settings::of(config, dialing.clone());
        let fragment_bytes = settings.limits.receive_bytes_max();
        let hubs = Hubs::new(HubLinks {
            config: HubConfig { cluster_id, member_id, fragment_bytes, ..HubConfig::default() },
            reader: reader.clone(),
            guard: auth.guard.clone(),
            metrics: metrics.clone(),
            clock,
        });
        let shared = Arc::new(MemberContext {
            identity: Identity { member_id, cluster_id, version },
            forwarding: Forwarding::new(dialing),
            settings,
            published: Published { reader, status, leader: leader_seen },
            auth,
            sharing,
            hubs,
            granted_locks: Default::default(),
            metrics,
            gauges,
            was_verified_at_start,
            queues: RequestQueues { inbox, applier: to_applier, pending_replies, ids },
        });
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

fn join(thread: JoinHandle<()>, name: &str) {
    if thread.join().is_err() {
        fatal("a thread has failed", &name);
    }
}

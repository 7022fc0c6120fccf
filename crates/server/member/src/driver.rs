//! The driver: it owns the node, never blocks, and hands the node's actions to the threads that carry them out. Its
//! worker runs on each thread that sends it something, and on a thread of its own, which also runs it when a timer
//! expires.

use super::applier::ApplierItem;
use super::inbox::{DriverMessage, DriverQueue, Inbox};
use super::monitor::heartbeats::HeartbeatMonitor;
use super::replies::{PendingReplies, Reply};
use crate::monitor::v2_stats::V2Stats;
use ::peer::Transport;
use node::loops::{DriverOutput, End, LogMessage, OldLogMessage, flush_node};
use node::{Event, LinkCheck, MemberWithoutV2, Node, Role, Status, VersionReport};
use nonpoison::Mutex;
use runtime::clock::Clock;
use runtime::combiner::{Combiner, Next, Runner, Worker};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Sender;
use std::time::{Duration, Instant};
use telemetry::metrics::Metrics;
use tokio::sync::watch;

/// Events after which the node's actions are carried out and its timers checked, however many more are queued.
const BATCH_MAX: usize = 4096;

/// The node's status, updated after each batch of events.
#[derive(Debug)]
pub struct SharedStatus {
    status: Mutex<Status>,
    /// Kept outside the lock, because every call may read them.
    is_learner: AtomicBool,
    has_leader: AtomicBool,
    leader_lost_at: Mutex<Option<Instant>>,
    is_left_behind: watch::Sender<bool>,
    link_check: watch::Sender<Option<LinkCheck>>,
}

/// The life cycle of the member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    #[default]
    Starting,
    /// The member has published itself and serves.
    Ready,
    Stopped {
        removed: bool,
    },
}

/// Where the node's actions go.
pub struct DriverLinks {
    pub log: Arc<Combiner<LogMessage>>,
    /// Woken after the driver's turns, like `log`.
    pub applier: Arc<Combiner<ApplierItem>>,
    pub old_log: Sender<OldLogMessage>,
    pub pending_replies: Arc<PendingReplies>,
    pub status: Arc<SharedStatus>,
    pub phase: watch::Sender<Phase>,
    /// The current leader; 0 if there is none.
    pub leader: watch::Sender<u64>,
    pub members_without_v2: watch::Sender<Vec<MemberWithoutV2>>,
    pub transport: Transport,
    pub inbox: Inbox,
    pub metrics: Arc<Metrics>,
    pub clock: Clock,
    pub heartbeat: Duration,
    /// Set only for a member that rejoins as a new one if its log is damaged.
    pub lost_entries_mark: Option<(std::path::PathBuf, proto::etcdserverpb::Metadata)>,
    /// Only if the v2 API is served.
    pub v2_stats: Option<Arc<V2Stats>>,
}

impl SharedStatus {
    pub fn new(status: Status) -> Arc<SharedStatus> {
        let is_learner = AtomicBool::new(status.role == Role::Learner);
        Arc::new(SharedStatus {
            status: Mutex::new(status),
            is_learner,
            has_leader: AtomicBool::new(status.leader != 0),
            leader_lost_at: Mutex::default(),
            is_left_behind: watch::Sender::default(),
            link_check: watch::Sender::default(),
        })
    }

    pub fn get(&self) -> Status {
        *self.status.lock()
    }

    /// Whether the member is a learner.
    pub fn is_learner(&self) -> bool {
        self.is_learner.load(Ordering::Relaxed)
    }

    pub fn has_leader(&self) -> bool {
        self.has_leader.load(Ordering::Relaxed)
    }

    /// When the member last lost a leader.
    pub fn leader_lost_at(&self) -> Option<Instant> {
        *self.leader_lost_at.lock()
    }

    /// Resolves once [`Status::is_left_behind`] holds.
    pub async fn left_behind(&self) {
        // This fails only without the sender, which `self` has.
        drop(self.is_left_behind.subscribe().wait_for(|is_left_behind| *is_left_behind).await);
    }

    /// The last [`node::Action::CheckLinks`].
    pub fn link_checks(&self) -> watch::Receiver<Option<LinkCheck>> {
        self.link_check.subscribe()
    }

    fn set(&self, status: Status) {
        if status.leader == 0 && self.has_leader() {
            *self.leader_lost_at.lock() = Some(Instant::now());
        }
        self.has_leader.store(status.leader != 0, Ordering::Relaxed);
        self.is_learner.store(status.role == Role::Learner, Ordering::Relaxed);
        let before = std::mem::replace(&mut *self.status.lock(), status);
        if before.is_left_behind != status.is_left_behind {
            self.is_left_behind.send_replace(status.is_left_behind);
        }
    }
}

/// The worker of the driver's combiner.
pub struct Driver {
    node: Node,
    inbox: DriverQueue,
    links: DriverLinks,
    counters: StatusCounters,
    /// Empty between two turns.
    output: DriverOutput,
}

impl Driver {
    pub fn new(mut node: Node, inbox: DriverQueue, links: DriverLinks) -> Driver {
        let counters = StatusCounters { last: node.status(), heartbeats: HeartbeatMonitor::new(links.heartbeat) };
        // Actions that are ready after the start do not wait for the first tick.
        node.flush(links.clock.now());
        Driver { node, inbox, links, counters, output: DriverOutput::default() }
    }

    /// Carries out what follows from the handled events; true once the node has stopped.
    fn flush(&mut self) -> bool {
        let Self { node, links, counters, output, .. } = self;
        flush_node(node, links.clock.now(), output);
        let status = node.status();
        links.status.set(status);
        counters.count(status, &links.metrics);
        let removed = match output.end.take() {
            Some(End::Failed(why)) => fail(why, status, links),
            Some(End::Stopped { removed }) => Some(removed),
            None => None,
        };
        counters.watch(output, links);
        deliver(output, links);
        if let Some(removed) = removed {
            // The thread that serves watches the phase; without it nothing depends on it.
            links.phase.send_replace(Phase::Stopped { removed });
        }
        removed.is_some()
    }
}

impl Worker<DriverMessage> for Driver {
    fn turn(&mut self, messages: &mut Vec<DriverMessage>, _: Runner) -> Next {
        let now = self.links.clock.now();
        let (mut taken, mut has_ended, mut inspections) = (0, false, Vec::new());
        for message in messages.drain(..) {
            taken += self.inbox.unpack(message, &mut inspections, |event| self.node.handle(event, now));
            if taken > BATCH_MAX {
                taken = 0;
                has_ended |= self.flush();
            }
        }
        has_ended |= self.flush();
        inspections.into_iter().for_each(|inspection| inspection(&self.node));
        if has_ended {
            // Requests without a reply are cancelled.
            self.links.pending_replies.close();
        }
        Next { at: self.node.next_wakeup(), wants_lazy: self.node.waits_for_applied(), has_ended }
    }
}

fn fail(why: String, status: Status, links: &DriverLinks) -> ! {
    // If the mark can't be written, the next start just fails here again.
    let _unmarked = links.lost_entries_mark.as_ref().map(|(path, identity)| {
        let (last_index_min, last_index_max) = (status.applied, status.last_index);
        wal::LogSpan { identity: *identity, last_index_min, last_index_max }.write(&disk::RealDisk, path)
    });
    let remedy = "Keep the directory. If `etcdctl doctor` at the other members shows a majority that works, do what the \
                  error says. Otherwise see docs/recovery.md.";
    telemetry::logging::fatal("the member cannot continue", remedy, &[("error", why.into())])
}

/// A queue refuses an item only when its thread has failed, which ends the process.
fn deliver(output: &mut DriverOutput, links: &DriverLinks) {
    // Raft logs a change of the role, and the shared status has the rest.
    for change in output.roles.drain(..) {
        links.leader.send_if_modified(|known| std::mem::replace(known, change.leader) != change.leader);
    }
    if !output.log.is_empty() {
        drop(links.log.push_all(output.log.drain(..)));
    }
    if !output.applier.is_empty() {
        drop(links.applier.push_all(output.applier.drain(..).map(ApplierItem::Message)));
    }
    output.old_log.drain(..).for_each(|message| drop(links.old_log.send(message)));
    if std::mem::take(&mut output.is_published) {
        links.phase.send_replace(Phase::Ready);
    }
    if let Some(check) = output.link_check.take() {
        links.status.link_check.send_replace(Some(check));
    }
    if let Some(members) = output.members_without_v2.take() {
        links.members_without_v2.send_replace(members);
    }
    if std::mem::take(&mut output.needs_versions) {
        let inbox = links.inbox.clone();
        let report = |(member, server)| VersionReport { member, server };
        links.transport.request_versions(Box::new(move |answers| {
            inbox.send(Event::Versions(answers.into_iter().map(report).collect()));
        }));
    }
    if !output.messages.is_empty() {
        links.transport.send(std::mem::take(&mut output.messages));
    }
    if !output.replies.is_empty() || !output.reads.is_empty() {
        let replies = output.replies.drain(..).map(|(ticket, response)| (ticket, Reply::Node(response)));
        links.pending_replies.deliver(replies.chain(output.reads.drain(..).map(|ticket| (ticket, Reply::ReadReady))));
    }
}

/// Adds what the node's status has counted since the last call to the metrics.
struct StatusCounters {
    last: Status,
    heartbeats: HeartbeatMonitor,
}

impl StatusCounters {
    fn watch(&mut self, output: &DriverOutput, links: &DriverLinks) {
        for change in &output.roles {
            links.v2_stats.iter().for_each(|stats| stats.led_by(change.leader));
            self.heartbeats.restart();
        }
        if !output.messages.is_empty() {
            links.v2_stats.iter().for_each(|stats| stats.sends(&output.messages));
            let late = self.heartbeats.observe(&output.messages, links.clock.now().monotonic);
            links.metrics.heartbeat_send_failures.add(late);
        }
    }

    fn count(&mut self, status: Status, metrics: &Metrics) {
        let last = std::mem::replace(&mut self.last, status);
        for (counter, now, before) in [
            (&metrics.proposals_failed, status.proposals_failed, last.proposals_failed),
            (&metrics.slow_read_indexes, status.read_indexes_slow, last.read_indexes_slow),
            (&metrics.read_indexes_failed, status.read_indexes_failed, last.read_indexes_failed),
            (&metrics.leases_expired, status.leases_expired, last.leases_expired),
            (&metrics.leader_changes_seen, status.leader_changes, last.leader_changes),
        ] {
            if now > before {
                counter.add(now - before);
            }
        }
    }
}

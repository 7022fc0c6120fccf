//! The driver: it owns the node, never blocks, and hands the node's actions to the threads that carry them out. Its
//! worker runs on each thread that sends it something, and on a thread of its own, which also runs it when a timer
//! expires.

use super::applier::ApplierMessage;
use super::inbox::{DriverMessage, DriverQueue, Inbox};
use super::log_writer::LogMessage;
use super::monitor::heartbeats::HeartbeatMonitor;
use super::old_log::OldLogMessage;
use super::replies::{PendingReplies, Reply};
use crate::monitor::v2_stats::V2Stats;
use ::peer::Transport;
use node::{Action, Event, LinkCheck, Node, Role, Status, Ticket, VersionReport};
use proto::raftpb::Message;
use runtime::clock::Clock;
use runtime::combiner::{Combiner, Next, Runner, Worker};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use telemetry::metrics::Metrics;
use tokio::sync::watch;

/// Events after which the node's actions are carried out and its timers checked, however many more are queued.
const BATCH_MAX: usize = 4096;

/// The node's status, updated after each batch of events.
#[derive(Debug)]
pub struct SharedStatus {
    status: Mutex<Status>,
    /// Apart from the lock, since every call may read them.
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
    pub applier: Arc<Combiner<ApplierMessage>>,
    pub old_log: Sender<OldLogMessage>,
    pub pending_replies: Arc<PendingReplies>,
    pub status: Arc<SharedStatus>,
    pub phase: watch::Sender<Phase>,
    /// The current leader; 0 if there is none.
    pub leader: watch::Sender<u64>,
    pub transport: Transport,
    pub inbox: Inbox,
    pub metrics: Arc<Metrics>,
    pub clock: Clock,
    pub heartbeat: Duration,
    /// Only for a member that joins anew if its log is damaged.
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
        *self.status.lock().unwrap_or_else(PoisonError::into_inner)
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
        *self.leader_lost_at.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Resolves once [`Status::is_left_behind`] holds.
    pub async fn left_behind(&self) {
        // It errs only without the sender, which `self` has.
        drop(self.is_left_behind.subscribe().wait_for(|is_left_behind| *is_left_behind).await);
    }

    /// The last [`Action::CheckLinks`].
    pub fn link_checks(&self) -> watch::Receiver<Option<LinkCheck>> {
        self.link_check.subscribe()
    }

    fn set(&self, status: Status) {
        if status.leader == 0 && self.has_leader() {
            *self.leader_lost_at.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
        }
        self.has_leader.store(status.leader != 0, Ordering::Relaxed);
        self.is_learner.store(status.role == Role::Learner, Ordering::Relaxed);
        let before = std::mem::replace(&mut *self.status.lock().unwrap_or_else(PoisonError::into_inner), status);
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
}

impl Driver {
    pub fn new(mut node: Node, inbox: DriverQueue, links: DriverLinks) -> Driver {
        let counters = StatusCounters { last: node.status(), heartbeats: HeartbeatMonitor::new(links.heartbeat) };
        // Actions that are ready after the start do not wait for the first tick.
        node.flush(links.clock.now());
        Driver { node, inbox, links, counters }
    }

    /// Carries out what follows from the handled events; true once the node has stopped.
    fn flush(&mut self) -> bool {
        let now = self.links.clock.now();
        self.node.wake(now);
        self.node.flush(now);
        carry_out_all(&mut self.node, &self.links, &mut self.counters)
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
            // Requests without a reply are cancelled. The log writer has its last batch.
            self.links.pending_replies.close();
            hand_to_log(&self.links, LogMessage::Close);
        }
        Next { at: self.node.next_wakeup(), wants_lazy: self.node.waits_for_applied(), has_ended }
    }
}

/// The log writer is woken after the driver's turns. It only refuses messages after a panic, which ends the process.
fn hand_to_log(links: &DriverLinks, message: LogMessage) {
    drop(links.log.push(message));
}

/// True once the node has stopped.
fn carry_out_all(node: &mut Node, links: &DriverLinks, counters: &mut StatusCounters) -> bool {
    let status = node.status();
    links.status.set(status);
    counters.count(status, &links.metrics);
    let mut replies = Vec::new();
    let mut outgoing = Vec::new();
    let mut stopped = None;
    let mut durable = None;
    while let Some(action) = node.next_action() {
        match action {
            Action::Stopped { removed } => stopped = Some(removed),
            Action::Failed(why) => {
                // Without the mark, the next start only ends here again.
                let _unmarked = links.lost_entries_mark.as_ref().map(|(path, identity)| {
                    let (last_index_min, last_index_max) = (status.applied, status.last_index);
                    wal::LogSpan { identity: *identity, last_index_min, last_index_max }.write(&disk::RealDisk, path)
                });
                let remedy = "Keep the directory. If `etcdctl doctor` at the other members shows a majority that works, do \
                              what the error says. Otherwise see docs/recovery.md.";
                telemetry::logging::fatal("the member cannot continue", remedy, &[("error", why.into())])
            }
            // Sent together with the next entries, if there are any, so that the applier wakes once for both.
            Action::Durable { commit } => durable = Some(commit),
            // A receiver is gone only when its thread has failed, which stops the process.
            Action::Apply(batch) => drop(links.applier.push(ApplierMessage::Batch { batch, durable: durable.take() })),
            action => {
                failpoint::hit!(
                    "raftBeforeLeaderSend",
                    if node.status().role == Role::Leader && sends(&action, node)
                );
                failpoint::hit!(
                    "raftBeforeFollowerSend",
                    if matches!(action, Action::Send(_)) && node.status().role != Role::Leader
                );
                counters.watch(&action, links);
                carry_out(action, links, &mut replies, &mut outgoing);
            }
        }
    }
    if let Some(commit) = durable {
        drop(links.applier.push(ApplierMessage::Durable { commit }));
    }
    // All at once, so that the transport can leave out all acknowledgements but the last.
    if !outgoing.is_empty() {
        links.transport.send(outgoing);
    }
    if !replies.is_empty() {
        links.pending_replies.deliver(replies);
    }
    if let Some(removed) = stopped {
        // The thread that serves watches the phase; without it nothing depends on it.
        links.phase.send_replace(Phase::Stopped { removed });
    }
    stopped.is_some()
}

/// Whether the failpoint in front of a leader's messages is reached. A single member sends none and reaches it as it
/// writes.
fn sends(action: &Action, node: &Node) -> bool {
    match action {
        Action::Send(_) => true,
        Action::Persist(_) => node.raft().progress.len() == 1,
        _ => false,
    }
}

fn carry_out(action: Action, links: &DriverLinks, replies: &mut Vec<(Ticket, Reply)>, outgoing: &mut Vec<Message>) {
    // A receiver is gone only when its thread has failed, which stops the process.
    match action {
        Action::Persist(batch) => hand_to_log(links, LogMessage::Batch(batch)),
        Action::Reply(ticket, outcome) => replies.push((ticket, Reply::Node(outcome))),
        Action::ReadReady(tickets) => replies.extend(tickets.into_iter().map(|ticket| (ticket, Reply::ReadReady))),
        Action::Published => drop(links.phase.send_replace(Phase::Ready)),
        Action::ReadLog(request) => drop(links.old_log.send(OldLogMessage::ReadLog(request))),
        Action::Purge { needed } => drop(links.old_log.send(OldLogMessage::Purge { needed })),
        Action::Send(messages) if outgoing.is_empty() => *outgoing = messages,
        Action::Send(messages) => outgoing.extend(messages),
        Action::SendSnapshot(message) => drop(links.applier.push(ApplierMessage::SendSnapshot(message))),
        Action::SnapshotRecorded { index } => drop(links.applier.push(ApplierMessage::SnapshotRecorded(index))),
        Action::CheckLinks(check) => drop(links.status.link_check.send_replace(Some(check))),
        Action::FetchVersions => {
            let inbox = links.inbox.clone();
            let report = |(member, server)| VersionReport { member, server };
            links.transport.request_versions(Box::new(move |answers| {
                inbox.send(Event::Versions(answers.into_iter().map(report).collect()));
            }));
        }
        // Raft logs it, and the shared status has the rest.
        Action::RoleChanged { leader, .. } => {
            links.leader.send_if_modified(|known| std::mem::replace(known, leader) != leader);
        }
        // `carry_out_all` has handled these.
        Action::Stopped { .. } | Action::Failed(_) | Action::Durable { .. } | Action::Apply(_) => {}
    }
}

/// Adds what the node's status has counted since the last call to the metrics.
struct StatusCounters {
    last: Status,
    heartbeats: HeartbeatMonitor,
}

impl StatusCounters {
    fn watch(&mut self, action: &Action, links: &DriverLinks) {
        match (action, &links.v2_stats) {
            (Action::Send(messages), Some(v2_stats)) => v2_stats.sends(messages),
            (Action::RoleChanged { leader, .. }, Some(v2_stats)) => v2_stats.led_by(*leader),
            _ => {}
        }
        match action {
            Action::Send(messages) => {
                let late = self.heartbeats.observe(messages, links.clock.now().monotonic);
                links.metrics.heartbeat_send_failures.add(late);
            }
            Action::RoleChanged { .. } => self.heartbeats.restart(),
            _ => {}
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

//! The member as a state machine: takes events and the time, and returns actions.
//!
//! [`Node`] consists of parts, each in its own module and with its own state. They share a [`Context`]. The node itself
//! only decides which parts hear of an event, and in which order:
//! - This module routes events, and stops the member.
//! - `ready` routes the output of raft, and the results of the log writer and the applier.
//! - `wake` routes the passing of time.
//! - `status` collects the parts' figures.

mod alarms;
mod autopilot_steps;
mod backlog;
mod context;
mod early_elections;
mod health;
mod leader_tasks;
mod leadership;
mod learner_limit;
mod leases;
mod link_checks;
mod log_queue;
mod pace;
mod peers;
mod proposals;
mod publication;
mod raft_core;
mod read_index;
mod reads;
mod ready;
#[cfg(test)]
mod script;
mod slow_disk;
mod snapshot_throttle;
mod snapshots;
mod status;
#[cfg(test)]
mod tests;
mod timers;
mod transfers;
mod unapplied_entries;
mod unapplied_leases;
mod v2_support;
mod versions;
mod wake;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use autopilot::comparison::Standing;
use autopilot::{Autopilot, Inputs};
use proto::errors::ClientError;
use proto::raftpb::{HardState, Message, MessageType};

use self::alarms::NoSpaceAlarm;
use self::context::{Context, Phase};
use self::early_elections::EarlyElections;
use self::health::Health;
use self::leadership::Leadership;
use self::leases::{LeaseCall, LeaseRequest, Leases};
use self::link_checks::LinkChecks;
use self::log_queue::LogQueue;
use self::peers::Peers;
use self::proposals::{ConfChanges, Proposer, has_conf_change};
use self::publication::Publication;
pub use self::raft_core::InitialLog;
use self::raft_core::RaftCore;
use self::reads::Reads;
use self::slow_disk::SlowDisk;
use self::snapshots::Snapshots;
pub use self::status::Status;
use self::timers::Timers;
use self::transfers::Transfers;
pub use self::v2_support::MemberWithoutV2;
use self::v2_support::V2Support;
use self::versions::VersionDiscovery;
use crate::action::{Action, LogBatch, NodeResponse};
use crate::compactor::Compactor;
use crate::config::Config;
use crate::event::{AppliedBatch, Event, Now, Proposal, ProposalKind, Ticket};
use crate::ids::RequestIds;
use crate::snapshot_receiver::ReceivedDbs;

/// A member of a cluster. Its driver runs this loop:
///
/// ```ignore
/// node.handle(event, now);           // any number of events: one batch
/// node.wake(now);                    // at `next_wakeup`; has no effect before
/// node.flush(now);                   // once per batch: creates its actions
/// while let Some(action) = node.next_action() { … }
/// ```
pub struct Node {
    cx: Context,
    timers: Timers,

    // Requests of clients.
    proposer: Proposer,
    conf_changes: ConfChanges,
    reads: Reads,
    leases: Leases,

    // Who leads.
    elections: EarlyElections,
    transfers: Transfers,
    slow_disk: SlowDisk,
    link_checks: LinkChecks,
    autopilot: Autopilot,

    // What the member does by itself.
    snapshots: Snapshots,
    compactor: Compactor,
    versions: VersionDiscovery,
    publication: Publication,
    no_space_alarm: NoSpaceAlarm,
}

/// The initial state of a node, as read from the data directory.
pub struct NodeInit {
    pub id: u64,
    pub config: Config,
    pub ids: Arc<RequestIds>,
    pub claims: Arc<ReceivedDbs>,
    pub log: InitialLog,
    pub hard_state: HardState,
    /// What the state already contains, as the applier would report it. `index` is that of the snapshot before the
    /// log.
    pub applied: AppliedBatch,
    /// The index of the last recorded snapshot. `log` begins later if the start has left out entries to save memory.
    pub snapshot_index: u64,
    pub seed: u64,
}

impl Node {
    /// Fails if raft refuses the log or the configuration.
    pub fn new(start: NodeInit, now: Now) -> Result<Self, String> {
        let NodeInit { id, config, ids, claims, log, hard_state, applied, snapshot_index, seed } = start;
        let now = now.monotonic;
        let cx = Context {
            id,
            ids,
            now,
            core: RaftCore::new(id, &config, log, hard_state, applied.index, seed)?,
            actions: VecDeque::new(),
            log: LogQueue::new(hard_state.commit, config.unsynced_bytes_max),
            members: applied.members.clone().unwrap_or_default(),
            peers: Peers::default(),
            v2_support: V2Support::default(),
            leadership: Leadership::new(),
            health: Health::default(),
            phase: Phase::Running,
            applied,
            config,
        };
        let mut node = Self {
            timers: Timers::new(&cx.config, now),
            proposer: Proposer::new(cx.config.request_timeout()),
            conf_changes: ConfChanges::default(),
            reads: Reads::new(cx.config.request_timeout()),
            leases: Leases::new(&cx.config, &cx.applied.leases, now),
            elections: EarlyElections::new(&cx.config, now),
            transfers: Transfers::default(),
            slow_disk: SlowDisk::default(),
            link_checks: LinkChecks::default(),
            autopilot: Autopilot::default(),
            snapshots: Snapshots::new(snapshot_index, claims),
            compactor: Compactor::new(cx.config.auto_compaction, now, cx.applied.revision),
            versions: VersionDiscovery::default(),
            publication: Publication::default(),
            no_space_alarm: NoSpaceAlarm::default(),
            cx,
        };
        if hard_state.commit > 0 {
            node.cx.emit(Action::Durable { commit: hard_state.commit });
        }
        node.cx.peers.set_members(id, &node.cx.members);
        node.elections.campaign_if_alone(&mut node.cx);
        Ok(node)
    }

    /// Handles one event. Cheap: raft's output is only processed in [`Self::flush`].
    pub fn handle(&mut self, event: Event, now: Now) {
        if self.cx.phase == Phase::Stopped {
            return;
        }
        let now = now.monotonic;
        self.set_time(now);
        let (cx, proposer) = (&mut self.cx, &mut self.proposer);
        match event {
            Event::Propose(Proposal { ticket, .. }) | Event::ReadIndex { ticket } if cx.health.refuses_requests() => {
                cx.fail(ticket, ClientError::Damaged);
            }
            Event::Propose(proposal) => proposer.propose(cx, proposal),
            Event::ProposeConfChange(change) => self.conf_changes.propose(cx, proposer, &self.autopilot, change, now),
            Event::CancelConfChange { ticket } => self.conf_changes.cancel(proposer, ticket),
            Event::ReadIndex { ticket } => self.reads.add(cx, ticket),
            Event::Step(message) if message.msg_type == MessageType::MsgSnap as i32 => self.step_snapshot(*message),
            Event::Step(message) => self.step(*message),
            Event::Persisted(persisted) => self.persisted(persisted),
            Event::Applied(applied) => self.applied(applied),
            Event::DurableCommitNeeded { index } => cx.require_durable(index),
            Event::CommitPostponed => cx.actions.push_back(cx.log.record_commit_index(now)),
            Event::SnapshotSaved(record) => self.snapshots.saved(cx, record),
            Event::LeaseKeepAlive { ticket, lease } => self.lease_call(ticket, lease, LeaseRequest::Renew),
            Event::LeaseTimeToLive { ticket, lease } => self.lease_call(ticket, lease, LeaseRequest::TimeLeft),
            Event::Leases { ticket } => cx.reply(ticket, NodeResponse::Leases(self.leases.lessor().by_time_left())),
            Event::MoveLeader { ticket, target } => {
                self.transfers.move_leader(cx, proposer, &mut self.autopilot, ticket, target);
            }
            Event::RaiseNoSpace => self.no_space_alarm.raise(cx, proposer),
            Event::RaiseCorrupt { member } => alarms::raise_corrupt(cx, proposer, member),
            Event::RemovedFromCluster => {
                self.conf_changes.confirm_own_removal(cx, proposer);
                self.end(Action::Stopped { removed: true });
            }
            Event::Unreachable { peer } => cx.core.report_unreachable(peer),
            Event::SnapshotReport { peer, failed } => self.snapshots.transfer_ended(cx, peer, failed),
            Event::LogRead { peer, entries } => self.snapshots.log_read(cx, peer, entries),
            Event::PeerProcessEnded { peer } => self.elections.peer_process_ended(cx, peer),
            Event::PeerActivity { peer, connected } => self.peer_activity(peer, connected),
            Event::PeerShortcuts { peer, are_agreed } => cx.core.set_shortcuts(peer, are_agreed),
            Event::PeerStream { peer, opened_by } => {
                cx.peers.set_stream(peer, opened_by, now);
                cx.peers.set_members(cx.id, &cx.members);
            }
            Event::PeerSeen { peer, program, version } => v2_support::peer_seen(cx, peer, program, version),
            Event::LinksChecked(reports) => {
                if let Some(target) = self.link_checks.finish(cx, &reports) {
                    self.hand_over(target);
                }
            }
            Event::Versions(reports) => self.versions_reported(&reports),
            Event::Autopilot(inputs) => self.autopilot_round(&inputs),
            Event::Compared { standing, reads_learner_limit } => self.compared(standing, reads_learner_limit),
            Event::Stalled(is_stalled) => self.set_stalled(is_stalled),
            Event::StorageLost(is_lost) => self.set_storage_lost(is_lost),
            Event::Fitness { is_fit, successors } => self.set_fitness(is_fit, &successors),
            Event::BeginSegment => cx.write_log(LogBatch { begins_segment: true, ..LogBatch::default() }),
            Event::Stop => self.stop(),
        }
    }

    /// Creates the actions that follow from a batch of events.
    pub fn flush(&mut self, now: Now) {
        if self.cx.phase == Phase::Stopped {
            return;
        }
        self.set_time(now.monotonic);
        loop {
            if self.proposer.can_release_held(&self.cx) {
                self.release_held_proposals();
            }
            if self.proposer.next_round_at(&self.cx) <= self.cx.now {
                self.proposer.flush(&mut self.cx);
            }
            self.reads.begin_round_if_due(&mut self.cx);
            self.drain_ready();
            // Raft's output can make another round due: a new leader releases or creates proposals, and reads may have
            // waited for a round that has just ended. The next event may be far away, so that round begins here.
            if self.next_round_at() > self.cx.now {
                break;
            }
        }
        self.advance_stop();
        if let Some(damage) = self.cx.core.damage() {
            let failed = Action::Failed(damage.to_owned());
            self.end(failed);
        }
    }

    /// The next action.
    pub fn next_action(&mut self) -> Option<Action> {
        self.cx.actions.pop_front()
    }

    /// Passes a peer's message to raft, or to the part that does so.
    fn step(&mut self, message: Message) {
        let (cx, proposer) = (&mut self.cx, &mut self.proposer);
        let Ok(kind) = MessageType::try_from(message.msg_type) else { return };
        if message.from == 0 || message.from == cx.id || message.to != cx.id || cx.health.has_lost_storage {
            return;
        }
        let is_dropped = match kind {
            // The leader sends dropped entries again.
            MessageType::MsgApp => cx.log.must_drop_appends(proposer.waiting_size(), cx.core.committed()),
            // Dropped proposals are lost.
            MessageType::MsgProp => proposer.is_overloaded(cx, ProposalKind::Client),
            // The response would be sent after the vote, and would let its receiver depose the member that has just won.
            MessageType::MsgPreVote => cx.log.is_syncing_vote(),
            _ => false,
        };
        if is_dropped {
            return;
        }
        match kind {
            MessageType::MsgHeartbeat => {
                cx.peers.note_heartbeat(cx.now);
                cx.core.step_peer(message);
            }
            MessageType::MsgHeartbeatResp => {
                cx.peers.note_heartbeat_response(message.from, cx.now);
                cx.core.step_peer(message);
            }
            MessageType::MsgProp if has_conf_change(&message) => {
                self.conf_changes.step(cx, proposer, &self.autopilot, message);
            }
            MessageType::MsgProp => proposer.add_forwarded(cx, message),
            MessageType::MsgTransferLeader => {
                // Raft takes no proposals during a transfer.
                proposer.flush(cx);
                cx.core.step_peer(message);
            }
            MessageType::MsgTimeoutNow => {
                let term = cx.core.term();
                let is_of_term = message.term == term;
                cx.core.step_peer(message);
                let campaigns = is_of_term && cx.core.term() == term + 1;
                if campaigns {
                    // The old leader renews leases until it learns of the election.
                    self.elections.note_requested_campaign();
                }
            }
            MessageType::MsgAppResp => self.snapshots.step_append_response(cx, message),
            _ => cx.core.step_peer(message),
        }
    }

    fn step_snapshot(&mut self, message: Message) {
        let metadata = message.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref());
        let index = metadata.map_or(0, |metadata| metadata.index);
        self.step(message);
        self.snapshots.received(&self.cx, index);
    }

    fn lease_call(&mut self, ticket: Ticket, lease: i64, request: LeaseRequest) {
        self.leases.handle(&mut self.cx, &mut self.proposer, &mut self.reads, LeaseCall { ticket, lease, request });
    }

    fn peer_activity(&mut self, peer: u64, connected: bool) {
        self.cx.peers.connections.set(peer, connected, self.cx.now);
        if connected {
            self.conf_changes.learner_limit.peer_connected(peer);
        } else {
            self.cx.v2_support.peer_disconnected(peer);
        }
        self.elections.advance_first_election(&mut self.cx);
    }

    fn autopilot_round(&mut self, inputs: &Inputs) {
        let has_requests = self.conf_changes.has_waiting() || !self.transfers.is_empty();
        if let Some(step) = autopilot_steps::decide(&self.cx, &mut self.autopilot, inputs, has_requests) {
            autopilot_steps::take(&mut self.cx, &mut self.proposer, step);
        }
    }

    /// Takes the result of comparing this member with the others. An outvoted leader does not hand over, because its own
    /// list of members can't tell who is able to lead. The majority elects a leader by their list.
    fn compared(&mut self, standing: Standing, reads_learner_limit: Vec<(u64, bool)>) {
        self.conf_changes.learner_limit.compared(&self.cx.members, reads_learner_limit);
        self.cx.health.standing = standing;
        self.cx.core.set_barred(self.cx.health.is_barred());
    }

    fn set_stalled(&mut self, is_stalled: bool) {
        self.cx.health.is_stalled = is_stalled;
        if is_stalled {
            self.fail_requests_as_damaged();
        }
    }

    fn set_storage_lost(&mut self, is_lost: bool) {
        self.cx.health.has_lost_storage = is_lost;
        self.cx.core.set_barred(self.cx.health.is_barred());
        if is_lost {
            self.cx.core.forget_leader();
            self.fail_requests_as_damaged();
        }
    }

    /// Like a timeout, this error leaves open whether a write takes effect.
    fn fail_requests_as_damaged(&mut self) {
        self.proposer.flush(&mut self.cx);
        for ticket in self.reads.drain().into_iter().chain(self.proposer.drain()) {
            self.cx.fail(ticket, ClientError::Damaged);
        }
    }

    fn set_fitness(&mut self, is_fit: bool, successors: &[u64]) {
        self.cx.health.is_unfit = !is_fit;
        if is_fit || !self.cx.is_current_leader() || !self.transfers.is_empty() || self.cx.is_stopping() {
            return;
        }
        if let Some(target) = health::healthy_successor(&self.cx, &self.autopilot, successors) {
            tracing::warn!("{:x} hands leadership to {target:x}: its own data is damaged, or differs", self.cx.id);
            self.hand_over(target);
        }
    }

    /// Transfers the leadership because of a fault of this member or its links. No request waits for the result.
    fn hand_over(&mut self, target: u64) {
        self.autopilot.note_handover(self.cx.now);
        self.proposer.flush_and_transfer(&mut self.cx, target);
    }

    fn release_held_proposals(&mut self) {
        self.proposer.release_held(&mut self.cx, |cx, proposer, change, arrived| {
            self.conf_changes.propose(cx, proposer, &self.autopilot, change, arrived);
        });
    }

    fn publish_if_due(&mut self) {
        self.publication.propose_if_due(&mut self.cx, &mut self.proposer, &mut self.versions);
    }

    /// When the next round of proposals or of reads should begin.
    fn next_round_at(&self) -> Duration {
        self.proposer.next_round_at(&self.cx).min(self.reads.next_round_at(&self.cx))
    }

    /// Begins a clean shutdown: the member transfers the leadership, and then syncs its log.
    fn stop(&mut self) {
        if self.cx.is_stopping() {
            return;
        }
        self.cx.phase = Phase::HandingOver;
        tracing::info!("server has stopped; stopping cluster version's monitor");
        self.transfers.start_for_stop(&mut self.cx, &mut self.proposer, &self.autopilot);
    }

    /// Continues the shutdown if its last step is complete.
    fn advance_stop(&mut self) {
        let cx = &mut self.cx;
        match cx.phase {
            Phase::HandingOver if !self.transfers.delays_stop() && !self.conf_changes.delays_stop(cx.id) => {
                let action = cx.log.sync_for_stop(cx.core.hard_state(), cx.now);
                cx.emit(action);
                cx.phase = Phase::Syncing { seq: cx.log.last_seq() };
            }
            Phase::Syncing { seq } if cx.log.is_confirmed(seq) => self.end(Action::Stopped { removed: false }),
            _ => {}
        }
    }

    /// Fails all waiting requests, and then emits the last action.
    fn end(&mut self, last: Action) {
        if self.cx.phase == Phase::Stopped {
            return;
        }
        self.cx.phase = Phase::Stopped;
        let mut waiting = self.reads.drain();
        waiting.extend(self.proposer.drain());
        waiting.extend(self.leases.drain());
        waiting.extend(self.conf_changes.drain());
        waiting.extend(self.transfers.drain());
        waiting.into_iter().for_each(|ticket| self.cx.fail(ticket, ClientError::Stopped));
        self.cx.emit(last);
    }
}

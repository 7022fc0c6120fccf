//! The member as a state machine: takes events and the time, and returns actions.
//!
//! This module dispatches events. `proposals` writes requests and conf changes to the log; `ready` turns the output of
//! raft into actions; `timers` handles everything periodic; `leader_tasks` contains the tasks of a leader (versions,
//! compaction) and the publication of the member's name; `leases` handles lease requests; `early_elections` reacts to
//! the end of the leader's process.

mod autopilot_steps;
mod backlog;
mod early_elections;
mod health;
mod leader_tasks;
mod learner_limit;
mod lease_handover;
mod leases;
mod link_checks;
mod pace;
mod proposals;
mod raft_core;
mod read_index;
mod ready;
#[cfg(test)]
mod script;
mod slow_disk;
mod snapshots;
#[cfg(test)]
mod tests;
mod timers;
mod unapplied_leases;
mod versions;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use proto::errors::ClientError;
use proto::etcdserverpb::Member;
use proto::raftpb::{HardState, Message, MessageType};

use self::leader_tasks::{Publication, Stopping, Transfer};
use self::proposals::{PeerConnections, PendingConfChange, Proposals, UnappliedEntries, has_conf_change};
use self::raft_core::RaftCore;
use self::read_index::ReadIndexQueue;
use self::ready::InFlightBatch;
use self::snapshots::SnapshotThrottle;
use self::timers::Timers;
use self::versions::VersionDiscovery;
use crate::action::{Action, LogBatch, NodeResponse, Role};
use crate::compactor::Compactor;
use crate::config::Config;
use crate::event::{AppliedBatch, Event, Now, Proposal, ProposalKind, Ticket};
use crate::ids::RequestIds;
use crate::lessor::Lessor;
use crate::snapshot_receiver::ReceivedDbs;

pub use self::raft_core::InitialLog;

/// A member of a cluster. Its driver runs this loop:
///
/// ```ignore
/// node.handle(event, now);           // any number of events: one batch
/// node.wake(now);                    // at `next_wakeup`; has no effect before
/// node.flush(now);                   // once per batch: creates its actions
/// while let Some(action) = node.next_action() { … }
/// ```
pub struct Node {
    id: u64,
    config: Config,
    ids: Arc<RequestIds>,
    claims: Arc<ReceivedDbs>,
    /// The time of the last event.
    now: Duration,
    core: RaftCore,
    actions: VecDeque<Action>,

    /// The number of the last batch for the log writer.
    seq: u64,
    in_flight: VecDeque<InFlightBatch>,
    in_flight_bytes: usize,
    in_flight_entries: usize,
    unapplied: UnappliedEntries,
    /// A hard state that only advances the commit index. It is written with the next batch, or earlier if the applier
    /// needs it.
    deferred_hard_state: Option<HardState>,
    /// Index, ticket and outcome of applied conf changes whose commit is not durable yet.
    applied_changes: Vec<(u64, Ticket, Result<state::ApplyResponse, state::ApplyError>)>,
    deferred_responses: Vec<Message>,
    durable_commit: u64,

    /// The last result of the applier.
    applied: AppliedBatch,
    members: Arc<Vec<Member>>,
    snapshot_index: u64,
    snapshots: SnapshotThrottle,
    backlogs: BTreeMap<u64, backlog::Backlog>,

    batch: Vec<(Proposal, Duration)>,
    next_round: pace::NextRound,
    proposals: Proposals,
    reads: ReadIndexQueue,
    lessor: Lessor,
    /// Lease requests that wait until everything committed before them is applied.
    lease_calls: Vec<leases::LeaseCall>,
    unapplied_leases: unapplied_leases::UnappliedLeases,
    lease_handover: lease_handover::LeaseHandover,
    /// Whether a quorum has to confirm the leadership after a pause. `unconfirmed_calls` wait for it.
    leadership_unconfirmed: bool,
    unconfirmed_calls: Vec<leases::LeaseCall>,
    compactor: Compactor,
    peers: PeerConnections,
    links: link_checks::Links,
    transfers: Vec<Transfer>,
    slow_disk: slow_disk::SlowDisk,
    autopilot: autopilot::Autopilot,
    /// When each member has last answered a heartbeat.
    heard_at: BTreeMap<u64, Option<Duration>>,
    /// What the comparisons of the members' lists say about this member's.
    standing: autopilot::comparison::Standing,
    impairment: health::Impairment,
    /// For each member that has answered, whether it takes the limit of learners from the log.
    reads_learner_limit: BTreeMap<u64, bool>,
    /// The members that have connected again since the last comparison.
    reconnected: BTreeSet<u64>,
    /// Whether a member that takes it from its own flag has answered in the last comparison.
    own_flag_member_answers: bool,
    /// Conf changes that wait for the applier.
    changes: Vec<PendingConfChange>,
    /// The request for this member's own removal, once it is proposed.
    own_removal: Option<Ticket>,
    publication: Publication,
    version_discovery: VersionDiscovery,
    raising_no_space: Option<Duration>,
    timers: Timers,

    role: Role,
    leader: u64,
    had_leader: bool,
    /// When the current leader became known.
    leader_since: Duration,
    /// Whether an entry of the current term is committed.
    committed_in_term: bool,
    /// When to campaign after the leader's process has ended.
    turn: Option<early_elections::CampaignTurn>,
    /// Whether this member has campaigned before the election timeout since there was last a leader.
    campaigned_early: bool,
    /// Whether this member is the only voter and was not elected since its start, so that it can campaign immediately.
    starting: bool,
    stopping: Option<Stopping>,
    counters: Counters,
}

/// Monotonic counters.
#[derive(Clone, Copy, Debug, Default)]
struct Counters {
    proposals_failed: u64,
    leader_changes: u64,
    reads_slow: u64,
    reads_failed: u64,
    leases_expired: u64,
}

/// The status of the member, for metrics and requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Status {
    pub id: u64,
    pub role: Role,
    pub term: u64,
    /// The last term whose election a leader has asked for.
    pub handover_term: u64,
    /// 0 = unknown.
    pub leader: u64,
    pub committed: u64,
    pub applied: u64,
    /// The last index in the log.
    pub last_index: u64,
    /// Pending proposals of this member.
    pub proposals_pending: usize,
    pub proposals_failed: u64,
    /// The number of times a leader was found.
    pub leader_changes: u64,
    pub read_indexes_slow: u64,
    pub read_indexes_failed: u64,
    /// Leases that have expired while this member was leader. Each is counted once, unless its revocation was lost.
    pub leases_expired: u64,
    /// Index of the last recorded snapshot.
    pub snapshot_index: u64,
    /// Bytes of entries that are not yet durable.
    pub unsynced_bytes: usize,
    /// Bytes of the entries that the log in memory holds.
    pub log_bytes: usize,
    /// Whether its disk has hung for long, while the others have committed more.
    pub is_left_behind: bool,
    /// Whether all other members were last seen to run a release that announces bound proposals.
    pub are_peers_current: bool,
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
    /// Of the last recorded snapshot. `log` begins later if the start has left out entries to save memory.
    pub snapshot_index: u64,
    pub seed: u64,
}

impl Node {
    pub fn new(start: NodeInit, now: Now) -> Result<Self, String> {
        let NodeInit { id, config, ids, claims, log, hard_state, applied, snapshot_index, seed } = start;
        let timeout = config.request_timeout();
        let core = RaftCore::new(id, &config, log, hard_state, applied.index, seed)?;
        let checkpoints = config.lease_checkpoint.then_some(config.lease_checkpoint_interval);
        let mut lessor = Lessor::new(checkpoints).with_ttl_min(config.lease_ttl_min_secs());
        lessor.reset(&applied.leases, now.monotonic);
        let mut node = Self {
            id,
            now: now.monotonic,
            core,
            actions: VecDeque::new(),
            seq: 0,
            in_flight: VecDeque::new(),
            in_flight_bytes: 0,
            in_flight_entries: 0,
            unapplied: UnappliedEntries::default(),
            deferred_hard_state: None,
            applied_changes: Vec::new(),
            deferred_responses: Vec::new(),
            durable_commit: hard_state.commit,
            members: applied.members.clone().unwrap_or_default(),
            snapshot_index,
            snapshots: SnapshotThrottle::default(),
            backlogs: BTreeMap::new(),
            batch: Vec::new(),
            next_round: pace::NextRound::default(),
            proposals: Proposals::new(timeout),
            reads: ReadIndexQueue::new(timeout),
            lessor,
            lease_calls: Vec::new(),
            unapplied_leases: unapplied_leases::UnappliedLeases::default(),
            lease_handover: lease_handover::LeaseHandover::default(),
            leadership_unconfirmed: false,
            unconfirmed_calls: Vec::new(),
            compactor: Compactor::new(config.auto_compaction, now.monotonic, applied.revision),
            peers: PeerConnections::default(),
            links: link_checks::Links::default(),
            transfers: Vec::new(),
            slow_disk: slow_disk::SlowDisk::default(),
            autopilot: autopilot::Autopilot::default(),
            heard_at: BTreeMap::new(),
            standing: autopilot::comparison::Standing::default(),
            impairment: health::Impairment::default(),
            reads_learner_limit: BTreeMap::new(),
            reconnected: BTreeSet::new(),
            own_flag_member_answers: false,
            changes: Vec::new(),
            own_removal: None,
            publication: Publication::default(),
            version_discovery: VersionDiscovery::default(),
            raising_no_space: None,
            timers: Timers::new(&config, now.monotonic),
            role: Role::Follower,
            leader: 0,
            had_leader: false,
            leader_since: Duration::ZERO,
            committed_in_term: false,
            turn: None,
            campaigned_early: false,
            starting: true,
            stopping: None,
            counters: Counters::default(),
            applied,
            ids,
            claims,
            config,
        };
        if hard_state.commit > 0 {
            node.actions.push_back(Action::Durable { commit: hard_state.commit });
        }
        node.note_links_of_members();
        node.campaign_if_alone();
        Ok(node)
    }

    /// Handles one event. Cheap: raft's output is only processed in [`Self::flush`].
    pub fn handle(&mut self, event: Event, now: Now) {
        if self.has_ended() {
            return;
        }
        let at = now.monotonic;
        self.note_time(at);
        match event {
            Event::Propose(Proposal { ticket, .. }) | Event::ReadIndex { ticket }
                if self.impairment.refuses_requests() =>
            {
                self.fail(ticket, ClientError::Damaged);
            }
            Event::Propose(proposal) => self.propose(proposal, at),
            Event::ProposeConfChange(change) => self.propose_conf_change(change, at),
            Event::CancelConfChange { ticket } => self.cancel_conf_change(ticket),
            Event::ReadIndex { ticket } if self.stopping.is_some() => self.fail(ticket, ClientError::Stopped),
            Event::ReadIndex { ticket } => self.reads.add(ticket),
            Event::Step(message) if message.msg_type == MessageType::MsgSnap as i32 => self.step_snapshot(*message),
            Event::Step(message) => self.step(*message),
            Event::Persisted(persisted) => self.persisted(persisted),
            Event::Applied(applied) => self.applied(applied, at),
            Event::DurableCommitNeeded { index } => self.require_durable(index),
            Event::CommitPostponed => self.record_commit_index(),
            Event::SnapshotSaved(record) => self.snapshot_saved(record),
            Event::LeaseKeepAlive { ticket, lease } => self.lease_call(ticket, lease, leases::LeaseRequest::Renew, at),
            Event::LeaseTimeToLive { ticket, lease } => {
                self.lease_call(ticket, lease, leases::LeaseRequest::TimeLeft, at)
            }
            Event::Leases { ticket } => self.reply(ticket, NodeResponse::Leases(self.lessor.by_time_left())),
            Event::MoveLeader { ticket, target } => self.move_leader(ticket, target, at),
            Event::RaiseNoSpace => self.raise_no_space(at),
            Event::RaiseCorrupt { member } => self.raise_corrupt(member, at),
            Event::RemovedFromCluster => {
                self.confirm_own_removal();
                self.end(Action::Stopped { removed: true });
            }
            Event::Unreachable { peer } => self.core.report_unreachable(peer),
            Event::SnapshotReport { peer, failed } => self.snapshot_reported(peer, failed, at),
            Event::LogRead { peer, entries } => self.log_read(peer, entries),
            Event::PeerProcessEnded { peer } => self.peer_process_ended(peer, at),
            Event::PeerActivity { peer, connected } => self.peer_activity(peer, connected, at),
            Event::PeerShortcuts { peer, are_agreed } => self.core.set_shortcuts(peer, are_agreed),
            Event::PeerStream { peer, opened_by } => self.peer_stream(peer, opened_by, at),
            Event::LinksChecked(reports) => self.links_checked(&reports, at),
            Event::Versions(reports) => self.versions_reported(&reports, at),
            Event::Autopilot(inputs) => self.autopilot_round(&inputs, at),
            Event::Compared { standing, reads_learner_limit } => self.compared(standing, reads_learner_limit),
            Event::Stalled(is_stalled) => self.set_stalled(is_stalled),
            Event::StorageLost(is_lost) => self.set_storage_lost(is_lost),
            Event::Fitness { is_fit, successors } => self.set_fitness(is_fit, &successors, at),
            Event::BeginSegment => self.submit(LogBatch { begins_segment: true, ..LogBatch::default() }, Vec::new()),
            Event::Stop => self.stop(at),
        }
    }

    /// Creates the actions that follow from a batch of events.
    pub fn flush(&mut self, now: Now) {
        if self.has_ended() {
            return;
        }
        self.note_time(now.monotonic);
        loop {
            if self.proposals.held() > 0 && self.leader != 0 && !self.must_hold() {
                self.propose_held();
            }
            if self.proposals_due() <= self.now {
                self.propose_batch();
            }
            self.ask_read_index(now.monotonic);
            self.drain_ready(now.monotonic);
            // A new leader may release held-back proposals or create its own. Reads may wait for a round that has just
            // ended, and nothing says that another event follows soon.
            if self.proposals_due().min(self.reads_due()) > self.now {
                break;
            }
        }
        self.advance_stop();
        if let Some(damage) = self.core.damage() {
            let failed = Action::Failed(damage.to_owned());
            self.end(failed);
        }
    }

    /// The next action.
    pub fn next_action(&mut self) -> Option<Action> {
        self.actions.pop_front()
    }

    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The term of the entry at `index`; `None` if it is not in the in-memory log. For consistency checks in tests.
    pub fn log_term(&self, index: u64) -> Option<u64> {
        self.core.log_term(index)
    }

    /// The status of raft, including the progress of all members on a leader.
    pub fn raft(&self) -> raft::Status {
        self.core.raft_status()
    }

    pub fn status(&self) -> Status {
        Status {
            id: self.id,
            role: self.role,
            term: self.core.term(),
            handover_term: self.core.handover_term(),
            leader: self.leader,
            committed: self.core.committed(),
            applied: self.applied.index,
            last_index: self.core.last_index(),
            proposals_pending: self.proposals.pending() + self.batch.len(),
            proposals_failed: self.counters.proposals_failed,
            leader_changes: self.counters.leader_changes,
            read_indexes_slow: self.counters.reads_slow,
            read_indexes_failed: self.counters.reads_failed,
            leases_expired: self.counters.leases_expired,
            snapshot_index: self.snapshot_index,
            unsynced_bytes: self.in_flight_bytes,
            log_bytes: self.core.log_bytes(),
            is_left_behind: self.slow_disk.is_left_behind,
            are_peers_current: self.links.are_all_current,
        }
    }

    fn reply(&mut self, ticket: Ticket, outcome: NodeResponse) {
        self.actions.push_back(Action::Reply(ticket, outcome));
    }

    fn fail(&mut self, ticket: Ticket, error: ClientError) {
        self.reply(ticket, NodeResponse::Failed(error));
    }

    fn is_leader(&self) -> bool {
        self.role == Role::Leader
    }

    /// Passes a peer's message to raft. Drops messages for other members, and types that peers do not send. Also drops
    /// appends if too many entries are waiting (the leader sends them again), and forwarded proposals if this member
    /// is overloaded (these are lost). While a vote is being synced, it drops pre-votes: the response would follow that
    /// vote, and let its receiver depose the member that has just won.
    fn step(&mut self, message: Message) {
        let Ok(kind) = MessageType::try_from(message.msg_type) else { return };
        if message.from == 0 || message.from == self.id || message.to != self.id || self.impairment.has_lost_storage {
            return;
        }
        if kind == MessageType::MsgHeartbeatResp
            && let Some(heard_at) = self.heard_at.get_mut(&message.from)
        {
            *heard_at = Some(self.now);
        }
        if kind == MessageType::MsgHeartbeat {
            self.links.heartbeat_at = self.now;
        }
        let dropped = match kind {
            MessageType::MsgApp => self.must_drop_appends(),
            MessageType::MsgProp => self.is_overloaded(ProposalKind::Client),
            MessageType::MsgPreVote => self.in_flight.iter().any(InFlightBatch::grants_vote),
            _ => false,
        };
        if dropped {
            return;
        }
        match kind {
            MessageType::MsgProp if has_conf_change(&message) => self.step_conf_change(message, self.now),
            MessageType::MsgProp => {
                self.next_round.bytes += message.entries.iter().map(|entry| entry.data.len()).sum::<usize>();
                self.next_round.forwarded.push(message);
            }
            MessageType::MsgTransferLeader => {
                // raft takes no proposals during a transfer
                self.propose_batch();
                self.core.step_peer(message);
            }
            MessageType::MsgTimeoutNow => self.step_timeout_now(message),
            MessageType::MsgAppResp => self.step_append_response(message),
            _ => self.core.step_peer(message),
        }
    }
}

//! Wraps raft and its in-memory log, and sorts its output by receiver.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use proto::raftpb::{ConfChange, ConfState, Entry, HardState, Message, MessageType, Snapshot, SnapshotMetadata};
use raft::{LOCAL_APPEND_THREAD, LOCAL_APPLY_THREAD, MemoryStorage, RawNode, RoleName, SnapshotStatus, Storage};

use crate::action::Role;
use crate::config::Config;

/// The log at the start: index and term of a snapshot, the configuration there, and the entries after it.
#[derive(Clone, Debug, Default)]
pub struct InitialLog {
    pub index: u64,
    pub term: u64,
    pub conf_state: ConfState,
    pub entries: Vec<Entry>,
}

/// The output of raft.
#[derive(Debug, Default)]
pub(super) struct RaftOutput {
    pub soft: Option<RoleChange>,
    /// Can be sent immediately.
    pub messages: Vec<Message>,
    pub persist: Option<PersistRequest>,
    pub apply: Vec<Entry>,
    /// Id and index of confirmed read requests.
    pub reads: Vec<(u64, u64)>,
}

/// A change of role, leader or term.
#[derive(Clone, Copy, Debug)]
pub(super) struct RoleChange {
    pub role: Role,
    pub leader: u64,
    pub term_changed: bool,
}

/// Data for the log, and the messages that must wait until it is durable.
#[derive(Debug, Default)]
pub(super) struct PersistRequest {
    pub snapshot: Option<Snapshot>,
    pub entries: Vec<Entry>,
    pub hard_state: Option<HardState>,
    pub term_or_vote_changed: bool,
    pub responses: Vec<Message>,
}

/// Raft has refused a proposal.
#[derive(Debug)]
pub(super) struct Dropped;

pub(super) struct RaftCore {
    id: u64,
    raft: RawNode<MemoryStorage>,
    /// The active configuration.
    conf_state: ConfState,
    /// The hard state that `ready` has last returned.
    hard_state: HardState,
    /// The role, term and leader that `ready` has last reported.
    reported: (Role, u64, u64),
    /// Raft's acknowledgements for returned entries, by last index. Stepped after these entries are applied.
    applying: VecDeque<(u64, Vec<Message>)>,
    applied: u64,
    /// Why the member has to stop, if its log was damaged.
    damage: Option<String>,
}

impl RaftCore {
    pub fn new(
        id: u64,
        config: &Config,
        log: InitialLog,
        hard_state: HardState,
        applied: u64,
        seed: u64,
    ) -> Result<Self, String> {
        let conf_state = log.conf_state.clone();
        let mut storage = MemoryStorage::with_conf_state(conf_state.clone());
        if log.index > 0 {
            let metadata = SnapshotMetadata { conf_state: Some(log.conf_state), index: log.index, term: log.term };
            let snapshot = Snapshot { metadata: Some(metadata), ..Snapshot::default() };
            storage.apply_snapshot(snapshot).map_err(|error| error.to_string())?;
        }
        storage.append(&log.entries).map_err(|error| error.to_string())?;
        storage.set_hard_state(hard_state);
        let raft_config = raft::Config {
            id,
            election_ticks: config.election_ticks().max(2),
            // An arbiter delays its campaign, so that the other voters can try twice first.
            campaign_delay_ticks: if config.autopilot.is_arbiter() { 3 * config.election_ticks() } else { 0 },
            heartbeat_ticks: 1,
            applied,
            async_storage_writes: true,
            pre_vote: config.pre_vote,
            seed,
            ..raft::Config::default()
        };
        let raft = RawNode::new(raft_config, storage).map_err(|error| error.to_string())?;
        let reported = (Role::Follower, hard_state.term, 0);
        Ok(Self { id, raft, conf_state, hard_state, reported, applying: VecDeque::new(), applied, damage: None })
    }

    pub fn tick(&mut self) {
        self.raft.tick();
    }

    /// Starts a campaign. Raft may refuse it, which is not an error.
    pub fn campaign(&mut self) {
        self.raft.campaign();
    }

    /// Proposes all entries or none.
    pub fn propose(&mut self, data: Vec<Bytes>) -> Result<(), Dropped> {
        self.raft.propose_batch(data).map_err(|_| Dropped)
    }

    /// See [`RawNode::propose_bound`].
    pub fn propose_bound(&mut self, data: Vec<Bytes>) -> Result<(), Dropped> {
        self.raft.propose_bound(data).map_err(|_| Dropped)
    }

    /// Whether this leader hands over, and so takes no proposals.
    pub fn is_transferring(&self) -> bool {
        self.raft.basic_status().lead_transferee != 0
    }

    pub fn propose_conf_change(&mut self, change: &ConfChange) -> Result<(), Dropped> {
        self.raft.propose_conf_change(change.clone()).map_err(|_| Dropped)
    }

    /// Whether this member is leader and raft would drop a conf change, because an earlier one may be unapplied.
    pub fn has_pending_conf_change(&self) -> bool {
        self.raft.has_pending_conf_change()
    }

    /// Handles a message from a peer.
    pub fn step_peer(&mut self, message: Message) {
        let taken = self.raft.step_peer(message);
        self.handle_step_result(taken);
    }

    /// Handles a response of this member's own storage, or a message of the member to itself.
    pub fn step_own(&mut self, response: Message) {
        let taken = self.raft.step(response);
        self.handle_step_result(taken);
    }

    /// A refused message was late, malformed or from an unknown sender. It has no effect, and the sender will notice.
    /// The exception is a leader that relies on entries which this member has acknowledged but no longer has.
    fn handle_step_result(&mut self, taken: Result<(), raft::Error>) {
        match taken {
            Ok(()) => {}
            Err(error @ raft::Error::CommitOutOfRange { .. }) => {
                self.damage = Some(format!(
                    "the leader knows that this member has had more entries, so its data directory is an older copy or \
                     was emptied. Move the directory away and start again with --join. Or, unless this member also runs \
                     elsewhere: `etcdctl member remove {:x}`, then `etcdctl member add`, and start it with an empty \
                     directory. A learner needs this second way, with --learner ({error})",
                    self.id
                ));
            }
            Err(error) => tracing::debug!("{:x} ignored a message: {error}", self.id),
        }
    }

    /// Why the member has to stop, if its log was damaged.
    pub fn damage(&self) -> Option<&str> {
        self.damage.as_deref()
    }

    pub fn read_index(&mut self, id: u64) {
        self.raft.read_index(Bytes::copy_from_slice(&id.to_be_bytes()));
    }

    /// Makes a follower forget its leader, so that it can immediately grant votes.
    pub fn forget_leader(&mut self) {
        self.raft.forget_leader();
    }

    pub fn set_barred(&mut self, is_barred: bool) {
        self.raft.set_barred(is_barred);
    }

    pub fn transfer_leader(&mut self, target: u64) {
        self.raft.transfer_leader(target);
    }

    pub fn set_shortcuts(&mut self, peer: u64, are_agreed: bool) {
        self.raft.set_shortcuts(peer, are_agreed);
    }

    pub fn has_shortcuts(&self) -> bool {
        self.raft.has_shortcuts()
    }

    pub fn report_unreachable(&mut self, peer: u64) {
        self.raft.report_unreachable(peer);
    }

    pub fn report_active(&mut self, peer: u64) {
        self.raft.report_active(peer);
    }

    pub fn report_snapshot(&mut self, peer: u64, failed: bool) {
        let status = if failed { SnapshotStatus::Failure } else { SnapshotStatus::Finish };
        self.raft.report_snapshot(peer, status);
    }

    /// Applies the conf change of the entry at `index`, unless a received snapshot already contains a newer
    /// configuration. The state machine has already refused invalid changes; one that raft refuses nevertheless has no
    /// effect.
    pub fn apply_conf_change(&mut self, index: u64, change: &ConfChange) {
        if change.node_id == 0 {
            return;
        }
        match self.raft.apply_conf_change_at(index, change.clone()) {
            Ok(Some(conf_state)) => self.conf_state = conf_state,
            Ok(None) => {}
            Err(error) => tracing::warn!("{:x} can't take the conf change of entry {index}: {error}", self.id),
        }
    }

    pub fn is_only_voter(&self) -> bool {
        self.conf_state.voters == [self.id] && self.conf_state.voters_outgoing.is_empty()
    }

    /// Whether raft is currently leader. [`super::Node`] learns about a change only when it processes raft's output.
    pub fn is_leader(&self) -> bool {
        self.raft.basic_status().soft_state.role == RoleName::Leader
    }

    pub fn term(&self) -> u64 {
        self.raft.basic_status().hard_state.term
    }

    pub fn handover_term(&self) -> u64 {
        self.raft.handover_term()
    }

    pub fn leader(&self) -> u64 {
        self.raft.basic_status().soft_state.leader
    }

    pub fn committed(&self) -> u64 {
        self.raft.basic_status().hard_state.commit
    }

    pub fn last_index(&self) -> u64 {
        self.raft.basic_status().last_index
    }

    /// The index of the last entry that the log writer has confirmed.
    pub fn last_durable_index(&self) -> u64 {
        self.raft.storage().last_index()
    }

    /// The term of an entry, if it is durable and not compacted.
    pub fn log_term(&self, index: u64) -> Option<u64> {
        self.raft.storage().term(index).ok()
    }

    /// The entries after `index`, which must not be before the applied index.
    pub fn entries_after(&self, index: u64) -> Vec<Entry> {
        // Only a received snapshot replaces entries that are not applied.
        self.raft.entries_from(index + 1).unwrap_or_default()
    }

    /// Whether raft has accepted this received snapshot and is writing it to the log.
    pub fn has_taken_snapshot(&self, index: u64) -> bool {
        self.raft.unstable_snapshot() == Some(index)
    }

    /// The last hard state that was returned.
    pub fn hard_state(&self) -> HardState {
        self.hard_state
    }

    pub fn snapshot_index(&self) -> u64 {
        self.raft.storage().snapshot().ok().and_then(|s| s.metadata).map_or(0, |metadata| metadata.index)
    }

    pub fn raft_status(&self) -> raft::Status {
        self.raft.status()
    }

    /// The last matching log index of each member. Only known on a leader.
    pub fn matched(&self) -> BTreeMap<u64, u64> {
        self.raft.status().progress.iter().map(|(id, progress)| (*id, progress.matched)).collect()
    }

    /// The replication progress of each member. Only known on a leader.
    pub fn progress(&self) -> BTreeMap<u64, raft::tracker::Progress> {
        self.raft.status().progress
    }

    /// Whether raft sends nothing to the peer until the result of a snapshot is reported.
    pub fn needs_snapshot(&self, peer: u64) -> bool {
        let progress = self.raft.progress(peer);
        progress.is_some_and(|progress| matches!(progress.state, raft::tracker::ProgressState::Snapshot { .. }))
    }

    pub fn matched_by(&self, peer: u64) -> Option<u64> {
        self.raft.progress(peer).map(|progress| progress.matched)
    }

    pub fn send_committed(&mut self, peer: u64, previous: (u64, u64), entries: Vec<Entry>) {
        self.raft.send_committed(peer, previous, entries);
    }

    /// Whether raft returns more committed entries only after the current ones are applied.
    pub fn is_apply_limited(&self) -> bool {
        self.raft.is_apply_limited()
    }

    /// The next output; `None` if there is none.
    pub fn ready(&mut self) -> Option<RaftOutput> {
        if !self.raft.has_ready() {
            return None;
        }
        let ready = self.raft.ready();
        let mut work = RaftOutput { soft: self.soft_change(), ..RaftOutput::default() };
        for read in ready.read_states {
            if let Ok(id) = <[u8; 8]>::try_from(read.context.as_ref()) {
                work.reads.push((u64::from_be_bytes(id), read.index));
            }
        }
        work.messages = ready.messages;
        let is_local = |message: &mut Message| matches!(message.to, LOCAL_APPEND_THREAD | LOCAL_APPLY_THREAD);
        for message in work.messages.extract_if(.., is_local) {
            match message.to {
                LOCAL_APPEND_THREAD => {
                    assert!(work.persist.is_none(), "a second batch for the log would replace the first");
                    work.persist = Some(self.persist(message));
                }
                _ => {
                    let last = message.entries.last().map_or(0, |entry| entry.index);
                    self.applying.push_back((last, message.responses));
                    assert!(work.apply.is_empty(), "a second batch for the applier would replace the first");
                    work.apply = message.entries;
                }
            }
        }
        Some(work)
    }

    fn soft_change(&mut self) -> Option<RoleChange> {
        let status = self.raft.basic_status();
        let role = match status.soft_state.role {
            RoleName::Follower if status.is_learner => Role::Learner,
            RoleName::Follower => Role::Follower,
            RoleName::PreCandidate => Role::PreCandidate,
            RoleName::Candidate => Role::Candidate,
            RoleName::Leader => Role::Leader,
        };
        let reported = (role, status.hard_state.term, status.soft_state.leader);
        let before = std::mem::replace(&mut self.reported, reported);
        (before != reported).then_some(RoleChange { role, leader: reported.2, term_changed: before.1 != reported.1 })
    }

    fn persist(&mut self, message: Message) -> PersistRequest {
        debug_assert_eq!(
            message.msg_type,
            MessageType::MsgStorageAppend as i32,
            "expected a message for the append thread"
        );
        let new = HardState { term: message.term, vote: message.vote, commit: message.commit };
        let hard_state = Some(new).filter(|new| *new != HardState::default());
        let term_or_vote_changed =
            hard_state.is_some_and(|new| (new.term, new.vote) != (self.hard_state.term, self.hard_state.vote));
        self.hard_state = hard_state.unwrap_or(self.hard_state);
        PersistRequest {
            snapshot: message
                .snapshot
                .map(|snapshot| *snapshot)
                .filter(|snapshot| snapshot.metadata.as_ref().is_some_and(|m| m.index > 0)),
            entries: message.entries,
            hard_state,
            term_or_vote_changed,
            responses: message.responses,
        }
    }

    /// Called when entries are durable.
    pub fn append(&mut self, entries: &[Entry]) {
        let appended = self.raft.storage_mut().append(entries);
        assert!(appended.is_ok(), "raft has returned entries with a gap after {}", self.last_durable_index());
    }

    pub fn set_hard_state(&mut self, hard_state: HardState) {
        self.raft.storage_mut().set_hard_state(hard_state);
    }

    /// Called when a received snapshot is durable.
    pub fn install_snapshot(&mut self, snapshot: &Snapshot) {
        let Some(metadata) = snapshot.metadata.clone() else { return };
        self.conf_state = metadata.conf_state.clone().unwrap_or_default();
        let metadata_only = Snapshot { metadata: Some(metadata), ..Snapshot::default() };
        let applied = self.raft.storage_mut().apply_snapshot(metadata_only);
        assert!(applied.is_ok(), "raft has returned a snapshot that is not after {}", self.snapshot_index());
    }

    /// Called when entries up to `index` are applied.
    pub fn applied(&mut self, index: u64) {
        self.applied = self.applied.max(index);
        while self.applying.front().is_some_and(|(last, _)| *last <= index) {
            let Some((_, responses)) = self.applying.pop_front() else { break };
            responses.into_iter().for_each(|response| self.step_own(response));
        }
    }

    /// Drops old entries that even slow followers should not need, if there are more than `slack` of them.
    pub fn compact(&mut self, keep: u64, slack: u64) {
        let storage = self.raft.storage();
        let target = self.applied.saturating_sub(keep).min(storage.last_index());
        if target >= storage.first_index() + slack {
            self.compact_to(target);
        }
    }

    pub fn log_bytes(&self) -> usize {
        self.raft.storage().data_bytes()
    }

    /// If the log has more than `bytes_max` bytes, drops old entries that all members have. Only the leader knows which
    /// these are, so this does nothing on a follower.
    pub fn compact_replicated(&mut self, bytes_max: usize) {
        if self.raft.storage().data_bytes() > bytes_max {
            self.shrink(bytes_max, self.matched().into_values().min().unwrap_or(0));
        }
    }

    /// If the log has more than `bytes_max` bytes, drops old entries, even if a member then needs a snapshot.
    pub fn compact_applied(&mut self, bytes_max: usize) {
        if self.raft.storage().data_bytes() > bytes_max {
            self.shrink(bytes_max, u64::MAX);
        }
    }

    fn shrink(&mut self, bytes_max: usize, index_max: u64) {
        let storage = self.raft.storage();
        // A little more than necessary, so that this does not run after each batch.
        let target = storage.index_leaving(bytes_max / 16 * 15, index_max.min(self.applied.saturating_sub(1)));
        if target >= storage.first_index() {
            self.compact_to(target);
        }
    }

    fn compact_to(&mut self, index: u64) {
        if self.snapshot_index() < self.applied {
            // The snapshot tells raft where a peer that needs dropped entries starts. Its content is created when it is
            // sent.
            let conf_state = Some(self.conf_state.clone());
            let created = self.raft.storage_mut().create_snapshot(self.applied, conf_state, Bytes::new());
            debug_assert!(created.is_ok(), "applied entries must be in the log: {created:?}");
        }
        if index <= self.snapshot_index() {
            let done = self.raft.storage_mut().compact(index);
            debug_assert!(done.is_ok(), "entry {index} must be in the log: {done:?}");
        }
    }
}

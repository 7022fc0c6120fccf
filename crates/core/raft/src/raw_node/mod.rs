//! The public interface of a node: method calls in, [`Ready`] out.

mod bootstrap;
mod conf_change;
mod ready;
mod storage_messages;

use bytes::Bytes;
use proto::raftpb::{ConfState, Entry, HardState, Message, MessageType};

use crate::config::Config;
use crate::core::{Raft, is_local_thread};
use crate::error::{ConfChangeError, Error};
use crate::log::{Appliable, EntryId};
use crate::status::{BasicStatus, Status};
use crate::storage::Storage;
use crate::tracker::Progress;
use crate::{LOCAL_APPEND_THREAD, LOCAL_APPLY_THREAD};

pub use bootstrap::Peer;
pub use conf_change::AnyConfChange;
pub use ready::{ReadState, Ready, SoftState};

/// The result of sending a snapshot to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SnapshotStatus {
    Finish,
    Failure,
}

/// A node of a raft cluster. Has a single owner and never blocks. The owner must:
///
/// 1. pass in events: [`tick`](Self::tick), [`step_peer`](Self::step_peer), [`propose`](Self::propose) …
/// 2. while [`has_ready`](Self::has_ready) is true: take a [`Ready`] and process it in the documented order;
/// 3. without asynchronous storage writes: call [`advance`](Self::advance).
pub struct RawNode<S: Storage> {
    raft: Raft<S>,
    /// As of the last [`Ready`].
    soft_state: SoftState,
    hard_state: HardState,
    /// Without asynchronous storage writes: the responses of the storage threads to the last [`Ready`].
    on_advance: Vec<Message>,
}

impl<S: Storage> RawNode<S> {
    /// Creates a node from the state in `storage`. Fails if the configuration or the stored state is inconsistent.
    pub fn new(config: Config, storage: S) -> Result<Self, Error> {
        let raft = Raft::new(config.checked()?, storage)?;
        let (soft_state, hard_state) = (raft.soft_state(), raft.hard_state());
        Ok(Self { raft, soft_state, hard_state, on_advance: Vec::new() })
    }

    pub fn storage(&self) -> &S {
        &self.raft.log.storage
    }

    /// The storage, into which the caller writes the content of [`Ready`]. Data that the node needs must not be
    /// removed: entries that are not applied, and a snapshot that reaches the first entry.
    pub fn storage_mut(&mut self) -> &mut S {
        &mut self.raft.log.storage
    }

    /// Advances the logical clock by one tick.
    pub fn tick(&mut self) {
        self.raft.tick();
    }

    /// Starts an election immediately. Has no effect on a leader, a learner, a node outside the configuration, or
    /// while committed conf changes are not applied.
    pub fn campaign(&mut self) {
        self.raft.hup();
    }

    /// Proposes an entry. It may be lost without notice, and it may be committed even after an error.
    pub fn propose(&mut self, data: Bytes) -> Result<(), Error> {
        self.propose_batch(vec![data])
    }

    /// Proposes several entries. Either all or none are appended to the leader's log.
    pub fn propose_batch(&mut self, data: Vec<Bytes>) -> Result<(), Error> {
        self.propose_entries(data.into_iter().map(|data| Entry { data, ..Default::default() }).collect())
    }

    /// Like [`Self::propose_batch`], but the data can only become entries of the current term, if the leader runs this
    /// code or that of etcd.
    pub fn propose_bound(&mut self, data: Vec<Bytes>) -> Result<(), Error> {
        let entries = data.into_iter().map(|data| Entry { data, ..Default::default() }).collect();
        let term = self.raft.term();
        self.local(Message { msg_type: MessageType::MsgProp as i32, term, entries, ..Default::default() })
    }

    /// Proposes a conf change. If it is currently not allowed (another one is not applied yet, or it does not match
    /// the joint configuration), the leader appends an empty entry instead.
    pub fn propose_conf_change(&mut self, change: impl Into<AnyConfChange>) -> Result<(), Error> {
        self.propose_entries(vec![change.into().to_entry()])
    }

    fn propose_entries(&mut self, entries: Vec<Entry>) -> Result<(), Error> {
        self.local(Message { msg_type: MessageType::MsgProp as i32, entries, ..Default::default() })
    }

    /// Handles a request of this node to itself.
    fn local(&mut self, mut message: Message) -> Result<(), Error> {
        if message.from == 0 {
            message.from = self.raft.id;
        }
        self.raft.step(message)
    }

    /// Activates a committed conf change. Call it when the entry is applied, unless the application refuses the
    /// change. Returns the new configuration. Fails without an effect if the change is invalid for the current
    /// configuration.
    ///
    /// Only use this if entries are always applied before any other event is handled; otherwise use
    /// [`Self::apply_conf_change_at`].
    pub fn apply_conf_change(&mut self, change: impl Into<AnyConfChange>) -> Result<ConfState, ConfChangeError> {
        self.raft.apply_conf_change(change.into())
    }

    /// Like [`Self::apply_conf_change`], for an entry at `index` that is applied some time after it was returned. Has
    /// no effect and returns `None` if a snapshot received in the meantime contains a newer configuration.
    pub fn apply_conf_change_at(
        &mut self,
        index: u64,
        change: impl Into<AnyConfChange>,
    ) -> Result<Option<ConfState>, ConfChangeError> {
        if index <= self.raft.restored_index() {
            return Ok(None);
        }
        self.raft.apply_conf_change(change.into()).map(Some)
    }

    /// Handles a message from a peer, from the storage threads, or from this node to itself. Use
    /// [`step_peer`](Self::step_peer) for messages from the network.
    pub fn step(&mut self, message: Message) -> Result<(), Error> {
        self.raft.step(message)
    }

    /// Handles a message from the network. Also refuses messages that a peer cannot have sent: responses of this
    /// node's own storage, and messages of this node to itself.
    pub fn step_peer(&mut self, message: Message) -> Result<(), Error> {
        let own = message.from == self.raft.id;
        match message.msg_type() {
            // The first contains the target of the transfer as its sender; the others may be returned by a peer that is
            // not leader.
            MessageType::MsgTransferLeader | MessageType::MsgProp | MessageType::MsgReadIndex => {}
            MessageType::MsgForgetLeader => return Err(Error::StepLocalMessage),
            _ if own || is_local_thread(message.from) => return Err(Error::StepLocalMessage),
            _ => {}
        }
        self.raft.step(message)
    }

    /// Whether [`Self::ready`] would return anything.
    pub fn has_ready(&self) -> bool {
        let raft = &self.raft;
        raft.soft_state() != self.soft_state
            || raft.hard_state() != self.hard_state
            || raft.log.next_unstable_snapshot().is_some()
            || !raft.messages.is_empty()
            || !raft.messages_after_append.is_empty()
            || raft.log.has_next_unstable_entries()
            || raft.log.has_next_committed(self.appliable())
            || !raft.read_states.is_empty()
    }

    /// Whether this node is leader and its log may contain an unapplied conf change, so that another one would become
    /// an empty entry.
    pub fn has_pending_conf_change(&self) -> bool {
        self.raft.has_pending_conf_change()
    }

    /// Whether committed entries are held back until more of the returned ones are applied.
    pub fn is_apply_limited(&self) -> bool {
        self.raft.log.is_apply_limited(self.appliable())
    }

    fn appliable(&self) -> Appliable {
        if self.raft.config.async_storage_writes { Appliable::Durable } else { Appliable::Unstable }
    }

    /// Returns everything that has to be done now. Without asynchronous storage writes, [`Self::advance`] must be
    /// called before the next call.
    pub fn ready(&mut self) -> Ready {
        assert!(self.on_advance.is_empty(), "a Ready was taken before the last one was done");
        let (soft_state, hard_state) = (self.raft.soft_state(), self.raft.hard_state());
        let raft = &mut self.raft;
        let entries = raft.log.next_unstable_entries();
        let mut ready = Ready {
            soft_state: (soft_state != self.soft_state).then_some(soft_state),
            hard_state: (hard_state != self.hard_state).then_some(hard_state),
            read_states: std::mem::take(&mut raft.read_states),
            must_sync: !entries.is_empty()
                || (hard_state.term, hard_state.vote) != (self.hard_state.term, self.hard_state.vote),
            entries,
            snapshot: raft.log.next_unstable_snapshot().cloned(),
            committed_entries: Vec::new(),
            messages: std::mem::take(&mut raft.messages),
        };
        ready.committed_entries = self.raft.log.next_committed(self.appliable());
        self.log_leader_change(soft_state.leader);
        self.soft_state = soft_state;
        self.hard_state = hard_state;
        self.add_storage_messages(&mut ready);

        let appliable = self.appliable();
        self.raft.log.accept_unstable();
        self.raft.log.accept_applying(&ready.committed_entries, appliable);
        ready
    }

    fn log_leader_change(&self, leader: u64) {
        let (before, id, term) = (self.soft_state.leader, self.raft.id, self.raft.term());
        match (before, leader) {
            _ if before == leader => {}
            (0, _) => tracing::info!("raft.node: {id:x} elected leader {leader:x} at term {term}"),
            (_, 0) => tracing::info!("raft.node: {id:x} lost leader {before:x} at term {term}"),
            _ => tracing::info!("raft.node: {id:x} changed leader from {before:x} to {leader:x} at term {term}"),
        }
    }

    /// Without asynchronous storage writes: confirms that the last [`Ready`] was processed, including its committed
    /// entries.
    pub fn advance(&mut self) {
        assert!(!self.raft.config.async_storage_writes, "storage threads answer for themselves");
        for message in std::mem::take(&mut self.on_advance) {
            if let Err(error) = self.raft.step(message) {
                // This is the node's own response after it was removed, so it can be ignored.
                tracing::debug!("{:x} ignored its own message: {error}", self.raft.id);
            }
        }
    }

    /// Requests the index from which a linearizable read can be served. The response is a [`ReadState`] with the same
    /// context. It may be lost, so the caller must repeat the request after a timeout.
    pub fn read_index(&mut self, context: Bytes) {
        let entries = vec![Entry { data: context, ..Default::default() }];
        let result = self.local(Message { msg_type: MessageType::MsgReadIndex as i32, entries, ..Default::default() });
        result.expect("a valid read-index request is never refused");
    }

    /// Transfers leadership to `transferee`, if it catches up within an election timeout.
    pub fn transfer_leader(&mut self, transferee: u64) {
        let msg_type = MessageType::MsgTransferLeader as i32;
        let result = self.local(Message { msg_type, from: transferee, ..Default::default() });
        if let Err(error) = result {
            tracing::debug!("{:x} can't transfer leadership to {transferee:x}: {error}", self.raft.id);
        }
    }

    /// Sets whether a peer has agreed to the optimizations that save messages: merged appends, no response to an append
    /// that only carries a commit index, and no heartbeats for a read that its sender confirms. Initially no peer has
    /// agreed.
    pub fn set_shortcuts(&mut self, peer: u64, are_agreed: bool) {
        if are_agreed {
            self.raft.shortcuts.insert(peer);
        } else {
            self.raft.shortcuts.remove(&peer);
        }
    }

    /// Whether this node's leader has agreed to shortcuts; on a leader, whether any other member has.
    pub fn has_shortcuts(&self) -> bool {
        let raft = &self.raft;
        match raft.role().is_leader() {
            true => raft.shortcuts.iter().any(|peer| raft.progress().contains_key(peer)),
            false => raft.shortcuts.contains(&raft.soft_state().leader),
        }
    }

    /// Reports that the last message to `id` was not delivered.
    pub fn report_unreachable(&mut self, id: u64) {
        self.raft.report_unreachable(id);
    }

    /// Reports the result of sending a snapshot to `id`. Mandatory, because nothing else is sent to it before.
    pub fn report_snapshot(&mut self, id: u64, status: SnapshotStatus) {
        self.raft.report_snapshot(id, status);
    }

    /// Sends committed entries, which follow the one with this index and term, in place of a requested snapshot. Once
    /// they reach the entries in the storage, replication resumes without a report. Has no effect unless
    /// the member waits for a snapshot.
    pub fn send_committed(&mut self, to: u64, (index, term): (u64, u64), entries: Vec<Entry>) {
        self.raft.send_committed(to, EntryId { term, index }, entries);
    }

    /// The progress of a member. Only known on a leader.
    pub fn progress(&self, id: u64) -> Option<&Progress> {
        self.raft.progress_of(id)
    }

    /// Makes a follower forget its leader, so that it can grant votes immediately. Has no effect on a leader, or with
    /// lease-based reads.
    pub fn forget_leader(&mut self) {
        let result = self.local(Message { msg_type: MessageType::MsgForgetLeader as i32, ..Default::default() });
        result.expect("this local message is never refused");
    }

    /// Lets a member count for the leader's next quorum check, although it has not answered.
    pub fn report_active(&mut self, id: u64) {
        self.raft.report_active(id);
    }

    /// Sets whether this member is barred from leading. A barred member steps down and does not campaign, but it still
    /// votes and appends.
    pub fn set_barred(&mut self, is_barred: bool) {
        self.raft.set_barred(is_barred);
    }

    /// The last term whose election was requested by a leader, as far as this member knows; 0 if there is none.
    pub fn handover_term(&self) -> u64 {
        self.raft.handover_term
    }

    /// The complete status.
    pub fn status(&self) -> Status {
        let is_leader = self.raft.role().is_leader();
        Status {
            basic: self.basic_status(),
            config: self.raft.members().clone(),
            progress: if is_leader { self.raft.progress().clone() } else { Default::default() },
        }
    }

    /// The part of the status that is cheap to compute.
    pub fn basic_status(&self) -> BasicStatus {
        BasicStatus {
            id: self.raft.id,
            hard_state: self.raft.hard_state(),
            soft_state: self.raft.soft_state(),
            applied: self.raft.log.applied(),
            last_index: self.raft.log.last_index(),
            lead_transferee: self.raft.role().transferee(),
            is_learner: self.raft.is_learner(),
        }
    }

    /// The term of a log entry, whether or not it is durable; `None` if it is outside the log.
    pub fn term_at(&self, index: u64) -> Option<u64> {
        self.raft.log.term(index).ok()
    }

    /// The entries from `index` on, whether or not they are durable. Fails if they are compacted.
    pub fn entries_from(&self, index: u64) -> Result<Vec<Entry>, crate::StorageError> {
        self.raft.log.entries_from(index, u64::MAX)
    }

    /// The index of a received snapshot that is not yet confirmed as durable and applied.
    pub fn unstable_snapshot(&self) -> Option<u64> {
        self.raft.log.unstable_snapshot_index()
    }

    /// The active configuration.
    pub fn conf_state(&self) -> ConfState {
        self.raft.members().conf_state()
    }

    /// Sets the randomized election timeout of the current term, for tests.
    pub fn set_randomized_election_timeout(&mut self, ticks: usize) {
        self.raft.set_randomized_election_timeout(ticks);
    }
}

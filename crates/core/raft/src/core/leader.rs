//! Message handling of leaders.

use proto::raftpb::{Message, MessageType};

use super::{Raft, message};
use crate::NONE;
use crate::error::Error;
use crate::quorum::VoteResult;
use crate::raw_node::SnapshotStatus;
use crate::storage::Storage;
use crate::tracker::ProgressState;

impl<S: Storage> Raft<S> {
    pub(super) fn step_leader(&mut self, message: Message) -> Result<(), Error> {
        match message.msg_type() {
            MessageType::MsgProp => self.propose(message.entries)?,
            MessageType::MsgReadIndex => self.handle_read_index(message),
            MessageType::MsgAppResp if message.reject => self.handle_append_rejection(&message),
            MessageType::MsgAppResp => self.handle_append_response(&message)?,
            MessageType::MsgHeartbeatResp => self.handle_heartbeat_response(&message),
            MessageType::MsgTransferLeader => self.handle_transfer_leader(message.from),
            _ => {}
        }
        Ok(())
    }

    fn handle_append_rejection(&mut self, response: &Message) {
        let Some(progress) = self.progress.get_mut(&response.from) else { return };
        progress.recent_active = true;
        // The follower returned the last index at which its log may match an entry of `log_term`. Entries here with
        // a higher term cannot be in its log up to that index, so they do not have to be probed.
        let hint = if response.log_term > 0 {
            self.log.find_conflict_by_term(response.reject_hint, response.log_term).0
        } else {
            response.reject_hint
        };
        if !progress.maybe_decrease(response.index, hint) {
            return;
        }
        tracing::debug!(
            "{:x} received MsgAppResp(rejected, hint: (index {}, term {})) from {:x} for index {}: now {progress}",
            self.id,
            response.reject_hint,
            response.log_term,
            response.from,
            response.index
        );
        if progress.state == ProgressState::Replicate {
            progress.become_probe();
        }
        self.send_append(response.from);
    }

    fn handle_append_response(&mut self, response: &Message) -> Result<(), Error> {
        if response.index > self.log.last_index() {
            return Err(Error::MalformedMessage("an entry is acknowledged that was never sent"));
        }
        let first_index = self.log.first_index();
        let Some(progress) = self.progress.get_mut(&response.from) else { return Ok(()) };
        progress.recent_active = true;
        // Even an old response ends the probe, because it confirms the assumed match.
        let probe_acknowledged = progress.matched == response.index && progress.state == ProgressState::Probe;
        if !progress.maybe_update(response.index) && !probe_acknowledged {
            return Ok(());
        }
        match progress.state {
            ProgressState::Probe => progress.become_replicate(),
            // It does not matter whether the member received the last snapshot, as long as the log continues from
            // its index.
            ProgressState::Snapshot { .. } if progress.matched + 1 >= first_index => {
                tracing::debug!("{:x} recovered {:x} from needing a snapshot [{progress}]", self.id, response.from);
                progress.become_probe();
                progress.become_replicate();
            }
            ProgressState::Snapshot { .. } => {}
            ProgressState::Replicate => progress.inflights.free_to(response.index),
        }
        let can_bump_commit = progress.can_bump_commit(self.log.committed());
        let matched = progress.matched;
        let is_peer = response.from != self.id;
        if self.maybe_commit() {
            self.broadcast_append();
        } else if is_peer && can_bump_commit {
            self.send_append(response.from);
        }
        // The window may now have space for several messages.
        while is_peer && self.maybe_send_append(response.from, false) {}
        if response.from == self.role.transferee() && matched == self.log.last_index() {
            tracing::info!("{:x} sent MsgTimeoutNow to {:x} after received MsgAppResp", self.id, response.from);
            self.send_timeout_now(response.from);
        }
        Ok(())
    }

    fn handle_heartbeat_response(&mut self, response: &Message) {
        let last = self.log.last_index();
        let Some(progress) = self.progress.get_mut(&response.from) else { return };
        progress.recent_active = true;
        // The member is alive. Appends in flight may be lost; another one, even if empty, will reveal that.
        progress.append_paused = false;
        if progress.matched < last || progress.state == ProgressState::Probe {
            self.send_append(response.from);
        }
        self.read_index_echoed(response.from, &response.context);
    }

    /// Handles a message that could not be delivered. Appends that were sent optimistically are probably lost.
    pub(crate) fn report_unreachable(&mut self, id: u64) {
        if !self.role.is_leader() {
            return;
        }
        if let Some(progress) = self.progress.get_mut(&id) {
            if progress.state == ProgressState::Replicate {
                progress.become_probe();
            }
            tracing::debug!("{:x} failed to send message to {id:x} because it is unreachable [{progress}]", self.id);
        }
    }

    pub(crate) fn report_active(&mut self, id: u64) {
        if let Some(progress) = self.progress.get_mut(&id).filter(|_| self.role.is_leader()) {
            progress.recent_active = true;
        }
    }

    /// Handles the result of sending a snapshot.
    pub(crate) fn report_snapshot(&mut self, id: u64, status: SnapshotStatus) {
        if !self.role.is_leader() {
            return;
        }
        let Some(progress) = self.progress.get_mut(&id) else { return };
        if !matches!(progress.state, ProgressState::Snapshot { .. }) {
            return;
        }
        if status == SnapshotStatus::Failure {
            // Probing resumes from the last known match.
            progress.state = ProgressState::Snapshot { pending: 0 };
        }
        progress.become_probe();
        // After a success the member will respond itself, and a failure is not urgent.
        progress.append_paused = true;
        tracing::debug!("{:x} snapshot to {id:x}: {status:?}, resumed sending [{progress}]", self.id);
    }

    fn handle_transfer_leader(&mut self, to: u64) {
        let last = self.log.last_index();
        let Some(progress) = self.progress.get_mut(&to) else { return };
        if progress.is_learner || to == self.id && self.role.transferee() == NONE {
            tracing::debug!("{:x} ignored the transfer of leadership to {to:x}", self.id);
            return;
        }
        let Some(leader) = self.role.leader_mut() else { return };
        if leader.transferee == to {
            tracing::info!("{:x} [term {}] transfer leadership to {to:x} is in progress", self.id, self.term);
            return;
        }
        // A newer request replaces an older one, including the request to stay leader.
        leader.transferee = if to == self.id { NONE } else { to };
        if to == self.id {
            return;
        }
        tracing::info!("{:x} [term {}] starts to transfer leadership to {to:x}", self.id, self.term);
        // The transfer must finish within one election timeout.
        self.election_elapsed = 0;
        if progress.matched == last {
            tracing::info!(
                "{:x} sends MsgTimeoutNow to {to:x} immediately as {to:x} already has up-to-date log",
                self.id
            );
            self.send_timeout_now(to);
        } else {
            self.send_append(to);
        }
    }

    pub(super) fn abort_leader_transfer(&mut self) {
        if let Some(leader) = self.role.leader_mut() {
            leader.transferee = NONE;
        }
    }

    pub(super) fn send_timeout_now(&mut self, to: u64) {
        self.send(message(MessageType::MsgTimeoutNow, to));
    }

    /// Steps down if there was no contact with a quorum since the last check.
    pub(super) fn check_quorum(&mut self) {
        let active = self.progress.iter().filter(|(_, member)| !member.is_learner);
        let active = active.map(|(&id, member)| (id, member.recent_active)).collect();
        if self.members.voters.vote_result(&active) != VoteResult::Won {
            tracing::warn!("{:x} stepped down to follower since quorum is not active", self.id);
            self.become_follower(self.term, NONE);
        }
        for (&id, member) in &mut self.progress {
            if id != self.id {
                member.recent_active = false;
            }
        }
    }
}

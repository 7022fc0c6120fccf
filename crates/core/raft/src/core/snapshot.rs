//! Installing a snapshot from the leader.

use proto::raftpb::{ConfState, Message, MessageType, Snapshot};

use super::{Raft, message};
use crate::confchange;
use crate::error::Error;
use crate::log::snapshot_id;
use crate::storage::Storage;

impl<S: Storage> Raft<S> {
    pub(super) fn handle_snapshot(&mut self, received: Message) -> Result<(), Error> {
        let mut response = message(MessageType::MsgAppResp, received.from);
        let snapshot = *received.snapshot.ok_or(Error::MalformedMessage("a MsgSnap without a snapshot"))?;
        let id = snapshot_id(&snapshot);
        let restored = self.restore(snapshot)?;
        tracing::info!(
            "{:x} [commit: {}] {} snapshot [index: {}, term: {}]",
            self.id,
            self.log.committed(),
            if restored { "restored" } else { "ignored" },
            id.index,
            id.term
        );
        response.index = if restored { self.log.last_index() } else { self.log.committed() };
        self.send(response);
        Ok(())
    }

    /// Replaces log and configuration with the snapshot, unless it contains nothing new. Returns whether it did.
    fn restore(&mut self, snapshot: Snapshot) -> Result<bool, Error> {
        let id = snapshot_id(&snapshot);
        if id.index <= self.log.committed() {
            return Ok(false);
        }
        let conf_state =
            snapshot.metadata.as_ref().and_then(|metadata| metadata.conf_state.clone()).unwrap_or_default();
        if !is_member(&conf_state, self.id) {
            tracing::warn!(
                "{:x} attempted to restore snapshot but it is not in the ConfState; should never happen",
                self.id
            );
            return Ok(false);
        }
        if self.log.matches(id) {
            // The log already contains everything, so keep the entries after the snapshot.
            self.log.commit_to(id.index)?;
            return Ok(false);
        }
        let (members, progress) = confchange::restore(&conf_state, id.index, &self.empty_inflights())?;
        tracing::info!(
            "log [committed={}, applied={}] starts to restore snapshot [index: {}, term: {}]",
            self.log.committed(),
            self.log.applied(),
            id.index,
            id.term
        );
        self.log.restore(snapshot);
        self.restored_index = id.index;
        self.switch_to(members, progress);
        tracing::info!(
            "{:x} [commit: {}, lastindex: {}, lastterm: {}] restored snapshot [index: {}, term: {}]",
            self.id,
            self.log.committed(),
            self.log.last_index(),
            id.term,
            id.index,
            id.term
        );
        Ok(true)
    }
}

/// Whether the member has any role. Next learners are also outgoing voters.
fn is_member(conf_state: &ConfState, id: u64) -> bool {
    [&conf_state.voters, &conf_state.learners, &conf_state.voters_outgoing].iter().any(|ids| ids.contains(&id))
}

//! Bootstrapping a cluster.

use bytes::Bytes;
use proto::raftpb::{ConfChange, ConfChangeType, HardState};

use super::{AnyConfChange, RawNode};
use crate::error::Error;
use crate::storage::Storage;

/// An initial member; see [`RawNode::bootstrap`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    pub id: u64,
    /// The context of the conf change that adds the member.
    pub context: Bytes,
}

impl<S: Storage> RawNode<S> {
    /// Bootstraps a cluster: appends one committed entry of term 1 for each peer to the empty log, in the given order,
    /// and activates the configuration. Must be called on every initial member with the same peers. Fails if the log
    /// is not empty or if there are no peers.
    pub fn bootstrap(&mut self, peers: &[Peer]) -> Result<(), Error> {
        if peers.is_empty() {
            return Err(Error::Config("must provide at least one peer to Bootstrap"));
        }
        if self.raft.log.last_index() != 0 {
            return Err(Error::Config("can't bootstrap a nonempty Storage"));
        }
        let changes: Vec<AnyConfChange> = peers
            .iter()
            .map(|peer| {
                let change_type = ConfChangeType::ConfChangeAddNode as i32;
                ConfChange { change_type, node_id: peer.id, context: peer.context.clone(), id: 0 }.into()
            })
            .collect();
        self.raft.bootstrap(&changes)?;
        // Nothing is durable yet, so the first `Ready` must contain everything.
        self.hard_state = HardState::default();
        Ok(())
    }
}

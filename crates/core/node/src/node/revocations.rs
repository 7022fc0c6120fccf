//! The revocations of leases that the leader has in its log, and has not applied yet.
//!
//! A follower may apply and acknowledge one before the leader does. A later renewal at the leader must then not succeed.
//! Entries are read only when a request about a lease asks, and each only once, so writes cost nothing more.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use proto::etcdserverpb::LeaseRevokeRequest;

use super::raft_core::RaftCore;

/// An `InternalRaftRequest`, of which all other fields are skipped.
#[derive(Message)]
struct Revocation {
    #[prost(message, optional, tag = "9")]
    lease_revoke: Option<LeaseRevokeRequest>,
}

#[derive(Default)]
pub(super) struct Revocations {
    /// A leader's log only grows during its term.
    term: u64,
    read_index: u64,
    /// The last entry that revokes each lease.
    indexes: BTreeMap<i64, u64>,
}

impl Revocations {
    /// The last entry that revokes this lease. It may be applied already, and is 0 if none is known.
    pub fn index_of(&mut self, lease: i64, core: &RaftCore, applied_index: u64) -> u64 {
        self.read(core, applied_index);
        self.indexes.get(&lease).copied().unwrap_or(0)
    }

    /// The leases with a revocation after the applied index.
    pub fn unapplied(&mut self, core: &RaftCore, applied_index: u64) -> BTreeSet<i64> {
        self.read(core, applied_index);
        self.indexes.iter().filter(|(_, index)| **index > applied_index).map(|(lease, _)| *lease).collect()
    }

    fn read(&mut self, core: &RaftCore, applied_index: u64) {
        if self.term != core.term() {
            *self = Revocations { term: core.term(), ..Revocations::default() };
        }
        for entry in core.entries_after(self.read_index.max(applied_index)) {
            // Entries of other formats revoke nothing.
            if let Ok(Revocation { lease_revoke: Some(request) }) = Revocation::decode(entry.data) {
                self.indexes.insert(request.id, entry.index);
            }
        }
        self.read_index = core.last_index();
        // At least half of them are applied then.
        if self.indexes.len() as u64 > 2 * self.read_index.saturating_sub(applied_index) {
            self.indexes.retain(|_, index| *index > applied_index);
        }
    }
}

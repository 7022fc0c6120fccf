//! Deliberately injected bugs that need more than one line.

use node::{ApplyBatch, Event, Proposal, ProposalKind};
use prost::Message as _;
use proto::etcdserverpb::{InternalRaftRequest, LeaseRevokeRequest, RequestHeader, V2Request};

use crate::options::{EntryKind, InjectedBug};
use crate::simulation::Simulation;

impl Simulation {
    /// The second member skips entries of one kind.
    pub(super) fn skip_entries(&self, member: usize, batch: &mut ApplyBatch) {
        let Some(InjectedBug::SkipsEntries(kind)) = self.options.injected_bug else { return };
        if member != 1 {
            return;
        }
        for entry in batch.entries.iter_mut().filter(|entry| is_kind(kind, &entry.data)) {
            entry.data = bytes::Bytes::new();
        }
    }

    /// A paused leader revokes a lease before it has heard from any member.
    pub fn revoke_unconfirmed(&mut self, member: usize) {
        // unless it was restarted in the meantime
        if self.hosts[member].paused_until != Some(self.schedule.now()) {
            return;
        }
        let Some(id) = self.consensus.model.leases.keys().next().copied() else { return };
        let is_leader = |running: &crate::member::Running| running.booted.node.status().role == node::Role::Leader;
        let Some(running) = self.hosts[member].running.as_ref().filter(|running| is_leader(running)) else {
            return;
        };
        let ticket = running.booted.ids.next();
        let header = Some(RequestHeader { id: ticket, ..RequestHeader::default() });
        let lease_revoke = Some(LeaseRevokeRequest { id });
        let request = InternalRaftRequest { header, lease_revoke, ..InternalRaftRequest::default() };
        let data = bytes::Bytes::from(request.encode_to_vec());
        self.handle(member, Event::Propose(Proposal { ticket, data, kind: ProposalKind::LeaseExpiry }));
    }
}

fn is_kind(kind: EntryKind, data: &bytes::Bytes) -> bool {
    if V2Request::decode(data.clone()).is_ok_and(|v2| v2.method == "SYNC") {
        return kind == EntryKind::SyncV2;
    }
    let Ok(request) = InternalRaftRequest::decode(data.clone()) else { return false };
    match kind {
        EntryKind::Alarm => request.alarm.is_some(),
        EntryKind::Downgrade => request.downgrade_info_set.is_some(),
        EntryKind::LeaseCheckpoint => request.lease_checkpoint.is_some(),
        EntryKind::SyncV2 => false,
    }
}

//! The grants and revocations of leases that the leader has in its log, and has not applied yet.
//!
//! A follower may apply and acknowledge one before the leader does. A later renewal at the leader must agree with that.
//! Entries are read only when a request about a lease asks, and each only once, so writes cost nothing more.

use std::collections::BTreeMap;

use prost::Message;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmRequest, LeaseGrantRequest, LeaseRevokeRequest};
use state::lease::TTL_SECS_MAX;

use super::raft_core::RaftCore;
use crate::event::AppliedBatch;

/// An `InternalRaftRequest`, of which all other fields are skipped.
#[derive(Message)]
struct LeaseEntry {
    #[prost(message, optional, tag = "8")]
    lease_grant: Option<LeaseGrantRequest>,
    #[prost(message, optional, tag = "9")]
    lease_revoke: Option<LeaseRevokeRequest>,
    #[prost(message, optional, tag = "10")]
    alarm: Option<AlarmRequest>,
}

#[derive(Clone, Copy)]
struct Grant {
    index: u64,
    ttl_secs: i64,
}

#[derive(Default)]
pub(super) struct UnappliedLeases {
    /// A leader's log only grows during its term.
    term: u64,
    read_index: u64,
    /// The last entry that revokes each lease.
    revocations: BTreeMap<i64, u64>,
    /// The first entry that grants each lease, since a repeated one fails.
    grants: BTreeMap<i64, Grant>,
    /// The last entry that raises an alarm, under which grants fail.
    alarm_index: u64,
}

impl UnappliedLeases {
    /// The last entry that revokes this lease. It may be applied already, and is 0 if none is known.
    pub fn revocation_index(&mut self, lease: i64, core: &RaftCore, applied_index: u64) -> u64 {
        self.read(core, applied_index);
        self.revocations.get(&lease).copied().unwrap_or(0)
    }

    /// The TTL of a lease whose grant is committed but not applied, if that grant will succeed and the log doesn't revoke it.
    /// The lease must not exist in the applied state.
    pub fn granted_ttl(&mut self, lease: i64, core: &RaftCore, applied: &AppliedBatch) -> Option<i64> {
        let is_revoked = self.revocation_index(lease, core, applied.index) > applied.index;
        let meets_alarm = applied.has_alarm || self.alarm_index > applied.index;
        let grant = self.grants.get(&lease)?;
        let is_pending = (applied.index + 1..=core.committed()).contains(&grant.index);
        let is_valid = lease != 0 && grant.ttl_secs <= TTL_SECS_MAX;
        (is_pending && is_valid && !meets_alarm && !is_revoked).then_some(grant.ttl_secs)
    }

    fn read(&mut self, core: &RaftCore, applied_index: u64) {
        if self.term != core.term() {
            *self = UnappliedLeases { term: core.term(), ..UnappliedLeases::default() };
        }
        for entry in core.entries_after(self.read_index.max(applied_index)) {
            // Entries of other formats concern no lease.
            let Ok(LeaseEntry { lease_grant, lease_revoke, alarm }) = LeaseEntry::decode(entry.data) else { continue };
            if alarm.is_some_and(|request| request.action() == AlarmAction::Activate) {
                self.alarm_index = entry.index;
            }
            self.revocations.extend(lease_revoke.map(|request| (request.id, entry.index)));
            let is_first =
                |request: &LeaseGrantRequest| self.grants.get(&request.id).is_none_or(|it| it.index <= applied_index);
            if let Some(request) = lease_grant.filter(is_first) {
                self.grants.insert(request.id, Grant { index: entry.index, ttl_secs: request.ttl });
            }
        }
        self.read_index = core.last_index();
        // At this size, at least half of the recorded entries are applied and can be dropped.
        if (self.revocations.len() + self.grants.len()) as u64 > 2 * self.read_index.saturating_sub(applied_index) {
            self.revocations.retain(|_, index| *index > applied_index);
            self.grants.retain(|_, grant| grant.index > applied_index);
        }
    }
}

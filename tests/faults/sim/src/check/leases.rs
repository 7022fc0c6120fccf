//! Leases must expire neither early nor never, and only the current leader may expire them.
//!
//! A lease may be revoked by a client, or by the leader in whose term the entry was written; by the leader not before
//! the time promised by the last grant or keep-alive response, measured by the fastest clock. All times here are true
//! time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use prost::Message as _;
use proto::etcdserverpb::InternalRaftRequest;

/// How long a leader that was deposed by a transfer may still answer keep-alives without noticing. The next leader
/// extends every lease by one election timeout, which covers the rest.
const STALE_LEADER: Duration = Duration::from_millis(1500);
/// The longest time between the expiration of a lease and its revocation: scans, retries and changes of leader.
const REVOKED_WITHIN: Duration = Duration::from_secs(15);
/// Check quorum verifies once per election timeout that a majority was heard from. This is twice that time on a slow
/// clock, plus the longest message delay.
const QUORUM_WITHIN: Duration = Duration::from_millis(3200);
/// Revocations are never longer.
const REVOCATION_BYTES_MAX: usize = 64;

/// An existing lease.
#[derive(Clone, Copy, Debug)]
struct LeaseState {
    ttl_secs: i64,
    granted: Duration,
    /// The leader must not expire the lease before this time.
    not_before: Duration,
    /// When the lease last got its full TTL.
    renewed: Duration,
}

/// Checks the lifetime of leases.
#[derive(Debug, Default)]
pub struct LeaseCheck {
    leases: BTreeMap<i64, LeaseState>,
    /// Revocation requests from clients.
    by_clients: BTreeSet<u64>,
    clock_permille_max: u32,
    /// The voters of each leader's latest configuration, and since when.
    voters: BTreeMap<u64, (Vec<u64>, Duration)>,
    pub expired: u64,
    pub renewed: u64,
}

impl LeaseCheck {
    /// `drift_permille` is the most that clocks run fast.
    pub fn new(drift_permille: u64) -> Self {
        let drift = u32::try_from(drift_permille).expect("a drift in thousandths");
        Self { clock_permille_max: 1000 + drift, ..Self::default() }
    }

    fn length(&self, ttl_secs: i64) -> Duration {
        Duration::from_secs(ttl_secs as u64) * 1000 / self.clock_permille_max
    }

    /// Called when a leader appends an entry to its log. A revocation of an expired lease must not come from a leader
    /// that has lost its quorum: after the time allowed by check quorum, it may have been replaced. `last_contact` contains
    /// for each member the time at which it sent the last message that arrived. A new voter, or one whose vote became
    /// decisive because others left, may be silent for the same time.
    pub fn leader_writes(
        &mut self,
        leader: u64,
        data: &Bytes,
        voters: &[u64],
        last_contact: &BTreeMap<u64, Duration>,
        now: Duration,
    ) {
        let (counted, since) = self.voters.entry(leader).or_insert_with(|| (voters.to_vec(), now));
        if counted.as_slice() != voters {
            (*counted, *since) = (voters.to_vec(), now);
        }
        if data.len() > REVOCATION_BYTES_MAX || now < *since + QUORUM_WITHIN {
            return;
        }
        let Ok(request) = InternalRaftRequest::decode(data.clone()) else { return };
        let (Some(revoke), Some(header)) = (request.lease_revoke, request.header) else { return };
        if self.by_clients.contains(&header.id) || header.id >> 48 != leader & 0xffff {
            return;
        }
        let is_reachable =
            |voter: &&u64| **voter == leader || last_contact.get(*voter).is_some_and(|at| now < *at + QUORUM_WITHIN);
        let reachable = voters.iter().filter(is_reachable).count();
        assert!(
            reachable > voters.len() / 2,
            "lease {} is revoked by a leader that has lost its quorum: {leader:x} has heard of {reachable} of {voters:x?}: \
             {last_contact:?} at {now:?}",
            revoke.id
        );
    }

    /// Called when a client requests a revocation.
    pub fn client_revokes(&mut self, request: u64) {
        self.by_clients.insert(request);
    }

    /// Called when the first member has applied a grant.
    pub fn granted(&mut self, id: i64, ttl_secs: i64, now: Duration) {
        let not_before = now + self.length(ttl_secs);
        self.leases.insert(id, LeaseState { ttl_secs, granted: now, not_before, renewed: now });
    }

    /// Called when a client receives a keep-alive response, for which the leader has just read its clock.
    pub fn renewed_by_client(&mut self, id: i64, answered_ttl_secs: i64, now: Duration) {
        let Some(ttl_secs) = self.leases.get(&id).map(|lease_state| lease_state.ttl_secs) else { return };
        assert_eq!(answered_ttl_secs, ttl_secs, "lease {id} was renewed with another TTL than it was granted");
        let not_before = now + self.length(ttl_secs).saturating_sub(STALE_LEADER);
        if let Some(lease_state) = self.leases.get_mut(&id) {
            lease_state.not_before = lease_state.not_before.max(not_before);
            lease_state.renewed = now;
            self.renewed += 1;
        }
    }

    /// Called when the first member has applied a revocation, which was first written to a log at `proposed` in the
    /// term of `leader`.
    pub fn revoked(&mut self, id: i64, request: u64, proposed: Duration, leader: Option<u64>) {
        let Some(lease_state) = self.leases.remove(&id) else { return };
        if self.by_clients.remove(&request) {
            return;
        }
        self.expired += 1;
        if let Some(leader) = leader {
            assert_eq!(
                request >> 48,
                leader & 0xffff,
                "lease {id} was revoked by a member other than the leader {leader:x}"
            );
        }
        // As in etcd, a repeated revocation may hit a lease that was granted again with the same id in the
        // meantime.
        if proposed < lease_state.granted {
            return;
        }
        assert!(
            proposed >= lease_state.not_before,
            "lease {id} was revoked at {proposed:?}, and was promised to live until {:?}: {lease_state:?}",
            lease_state.not_before
        );
    }

    /// At the end of a run, all remaining leases must have been renewed recently, or the leader must be too new to
    /// expire them.
    pub fn ended(&self, now: Duration, leader_since: Duration, clock_permille_min: u64) {
        let slowest = u32::try_from(clock_permille_min).expect("a rate in thousandths").max(1);
        for (id, lease_state) in &self.leases {
            let length = Duration::from_secs(lease_state.ttl_secs as u64) * 1000 / slowest;
            let latest = lease_state.renewed.max(leader_since) + length + REVOKED_WITHIN;
            assert!(now < latest, "lease {id} should have expired by {latest:?}, now {now:?}: {lease_state:?}");
        }
    }
}

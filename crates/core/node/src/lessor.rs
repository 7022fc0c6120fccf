//! Deadlines of leases on the leader's clock. The replicated state determines which leases exist; their remaining time
//! is local to the leader. Unless its predecessor has passed the times on, a new leader restarts every lease.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::time::Duration;

use crate::action::LeaseTime;
use crate::event::LeaseChange;

/// How often the leader looks for expired leases and due checkpoints.
pub(crate) const SCAN_INTERVAL: Duration = Duration::from_millis(500);
/// The most leases revoked per scan: few enough that the writes behind them in the log hardly wait. If a scan reaches
/// this limit, the next scan follows once they are applied, but not before [`NEXT_SCAN`] has passed.
pub(crate) const REVOKES_PER_SCAN: usize = 250;
pub(crate) const NEXT_SCAN: Duration = Duration::from_millis(25);
/// Time after which a revocation that was not applied is proposed again.
const REVOKE_RETRY: Duration = Duration::from_secs(3);
/// The most leases in one checkpoint entry.
pub(crate) const CHECKPOINTS_PER_ENTRY: usize = 1000;
/// After a change of leader, deadlines are spread so that at most this many leases expire per second.
const ENDS_PER_SEC_AFTER_PROMOTION: usize = 750;
/// Fewer leases keep their deadlines. Both figures are etcd's.
const SPREAD_FROM_LEASES: usize = 1000;

/// Why a lease cannot be renewed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RenewError {
    /// This member is not the leader.
    NotPrimary,
    NotFound,
    /// The lease has expired, and its revocation is in progress.
    Expired,
}

/// A successful renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Renewed {
    pub ttl_secs: i64,
    /// The log contains, or soon will contain, a remaining TTL that no longer applies. A checkpoint of 0 must clear
    /// it.
    pub clear_checkpoint: bool,
}

#[derive(Debug)]
struct LeaseTimer {
    ttl_secs: i64,
    /// The remaining TTL at the last checkpoint; 0 = none.
    remaining_secs: i64,
    /// Whether a checkpoint is in progress.
    checkpointing: bool,
    /// `None` if this member is not the leader.
    ends: Option<Duration>,
    /// The time of its valid queue entry. Entries with another time are stale.
    queued_for: Duration,
    /// The highest possible index of its revocation in this leader's log; 0 = none.
    revocation_index: u64,
}

/// The deadlines of all leases. Only the primary (the leader) has deadlines.
#[derive(Debug)]
pub(crate) struct Lessor {
    leases: BTreeMap<i64, LeaseTimer>,
    ends: BinaryHeap<Reverse<(Duration, i64)>>,
    checkpoints: BinaryHeap<Reverse<(Duration, i64)>>,
    checkpoint_interval: Option<Duration>,
    ttl_secs_min: i64,
    primary: bool,
}

fn secs(ttl: i64) -> Duration {
    Duration::from_secs(u64::try_from(ttl).unwrap_or(0))
}

impl Lessor {
    /// `checkpoint_interval` is `None` if checkpoints are disabled.
    pub fn new(checkpoint_interval: Option<Duration>) -> Self {
        Self {
            leases: BTreeMap::new(),
            ends: BinaryHeap::new(),
            checkpoints: BinaryHeap::new(),
            checkpoint_interval,
            ttl_secs_min: 0,
            primary: false,
        }
    }

    /// A lease must outlast an election by this member's timeouts, whichever member has granted it.
    pub fn with_ttl_min(self, ttl_secs_min: i64) -> Self {
        Self { ttl_secs_min, ..self }
    }

    /// The TTL of a lease that was granted with this one.
    pub fn raised_ttl(&self, ttl_secs: i64) -> i64 {
        ttl_secs.max(self.ttl_secs_min)
    }

    /// Replaces all leases after a snapshot has replaced the state.
    pub fn reset(&mut self, changes: &[LeaseChange], now: Duration) {
        self.leases.clear();
        self.ends.clear();
        self.checkpoints.clear();
        for change in changes {
            self.apply(*change, now);
        }
    }

    /// Applies a change of the replicated state.
    pub fn apply(&mut self, change: LeaseChange, now: Duration) {
        match change {
            LeaseChange::Granted { id, ttl_secs } => {
                let (ends, queued_for) = (None, Duration::MAX);
                let lease = LeaseTimer {
                    ttl_secs: self.raised_ttl(ttl_secs),
                    remaining_secs: 0,
                    checkpointing: false,
                    ends,
                    queued_for,
                    revocation_index: 0,
                };
                self.leases.insert(id, lease);
                if self.primary {
                    self.start(id, now, Duration::ZERO);
                }
            }
            LeaseChange::Revoked { id } => {
                self.leases.remove(&id);
            }
            LeaseChange::Checkpointed { id, remaining_secs } => {
                if let Some(lease) = self.leases.get_mut(&id) {
                    lease.remaining_secs = remaining_secs;
                    lease.checkpointing = false;
                    if self.primary {
                        self.queue_checkpoint(id, now);
                    }
                }
            }
        }
    }

    /// Called when this member becomes leader. Restarts every lease with its checkpointed or full TTL plus `extend`.
    pub fn promote(&mut self, extend: Duration, now: Duration) {
        self.primary = true;
        self.ends.clear();
        self.checkpoints.clear();
        let ids: Vec<i64> = self.leases.keys().copied().collect();
        for id in ids {
            self.start(id, now, extend);
        }
        self.spread(now);
    }

    /// The leases in order of expiration. Only on the leader.
    #[cfg(test)]
    pub fn times_left(&self, now: Duration) -> impl Iterator<Item = (i64, Duration)> {
        self.by_time_left().into_iter().filter_map(move |id| Some((id, self.leases[&id].ends?.saturating_sub(now))))
    }

    /// Called when this member is no longer leader. Leases no longer expire here.
    pub fn demote(&mut self) {
        self.primary = false;
        self.ends.clear();
        self.checkpoints.clear();
        for lease in self.leases.values_mut() {
            lease.ends = None;
        }
    }

    pub fn is_primary(&self) -> bool {
        self.primary
    }

    pub fn knows(&self, id: i64) -> bool {
        self.leases.contains_key(&id)
    }

    /// Restarts the lease with its full TTL.
    pub fn renew(&mut self, id: i64, now: Duration) -> Result<Renewed, RenewError> {
        if !self.primary {
            return Err(RenewError::NotPrimary);
        }
        let lease = self.leases.get_mut(&id).ok_or(RenewError::NotFound)?;
        if lease.ends.is_some_and(|ends| ends <= now) {
            return Err(RenewError::Expired);
        }
        // Also necessary if this member makes no checkpoints: another leader made this one, and the next leader
        // would use it.
        let clear_checkpoint = lease.remaining_secs > 0 || lease.checkpointing;
        lease.remaining_secs = 0;
        lease.checkpointing = false;
        let ttl_secs = lease.ttl_secs;
        self.start(id, now, Duration::ZERO);
        Ok(Renewed { ttl_secs, clear_checkpoint })
    }

    /// Remaining whole seconds, 0 or less if expired. `None` if the lease is unknown or this member is not the leader.
    pub fn time_left(&self, id: i64, now: Duration) -> Option<LeaseTime> {
        let lease = self.leases.get(&id)?;
        let ends = lease.ends?;
        let left_secs = match ends.checked_sub(now) {
            Some(left) => left.as_secs() as i64,
            None => -((now - ends).as_secs() as i64),
        };
        Some(LeaseTime { left_secs, granted_secs: lease.ttl_secs })
    }

    /// All leases; on the leader in order of expiration.
    pub fn by_time_left(&self) -> Vec<i64> {
        let mut all: Vec<(Option<Duration>, i64)> = self.leases.iter().map(|(id, l)| (l.ends, *id)).collect();
        all.sort_unstable();
        all.into_iter().map(|(_, id)| id).collect()
    }

    /// Expired leases to revoke now. A pending revocation is not repeated before the applier has passed it: the second
    /// one could revoke a new lease with the same id.
    pub fn expired(&mut self, now: Duration, applied_index: u64) -> Vec<i64> {
        let mut due = Vec::new();
        while due.len() < REVOKES_PER_SCAN {
            let Some(Reverse((at, id))) = self.ends.peek().copied() else { break };
            if at > now {
                break;
            }
            self.ends.pop();
            let Some(lease) = self.leases.get_mut(&id) else { continue };
            // A renewal leaves its old queue entry behind; only the one named by the lease is valid.
            if lease.queued_for != at || lease.ends.is_none_or(|ends| ends > now) {
                continue;
            }
            if lease.revocation_index <= applied_index {
                due.push(id);
            }
            lease.queued_for = now + REVOKE_RETRY;
            self.ends.push(Reverse((lease.queued_for, id)));
        }
        due
    }

    /// Records that the log contains the revocations of these leases, at `index` or before.
    pub fn revoking(&mut self, ids: &[i64], index: u64) {
        for id in ids {
            if let Some(lease) = self.leases.get_mut(id) {
                lease.revocation_index = index;
            }
        }
    }

    /// Leases whose remaining TTL is due for a checkpoint, with the TTL in seconds. At most as many as fit into one
    /// entry.
    pub fn due_checkpoints(&mut self, now: Duration) -> Vec<(i64, i64)> {
        let mut due = Vec::new();
        while due.len() < CHECKPOINTS_PER_ENTRY {
            let Some(Reverse((at, id))) = self.checkpoints.peek().copied() else { break };
            if at > now {
                break;
            }
            self.checkpoints.pop();
            let Some(lease) = self.leases.get_mut(&id) else { continue };
            let Some(left) = lease.ends.and_then(|ends| ends.checked_sub(now)) else { continue };
            let remaining_secs = left.as_secs_f64().ceil() as i64;
            if remaining_secs < lease.ttl_secs && remaining_secs > 0 {
                due.push((id, remaining_secs));
                lease.checkpointing = true;
            } else {
                self.queue_checkpoint(id, now);
            }
        }
        due
    }

    fn start(&mut self, id: i64, now: Duration, extend: Duration) {
        let Some(lease) = self.leases.get_mut(&id) else { return };
        let length = if lease.remaining_secs > 0 { lease.remaining_secs } else { lease.ttl_secs };
        let ends = now.saturating_add(secs(length)).saturating_add(extend);
        lease.ends = Some(ends);
        lease.queued_for = ends;
        lease.revocation_index = 0;
        self.ends.push(Reverse((ends, id)));
        self.queue_checkpoint(id, now);
        self.drop_stale_queue_entries();
    }

    fn queue_checkpoint(&mut self, id: i64, now: Duration) {
        let (Some(interval), Some(lease)) = (self.checkpoint_interval, self.leases.get(&id)) else { return };
        let length = if lease.remaining_secs > 0 { lease.remaining_secs } else { lease.ttl_secs };
        if secs(length) > interval {
            self.checkpoints.push(Reverse((now + interval, id)));
        }
    }

    /// Renewals leave stale queue entries behind. Rebuilds the queue if there are many more entries than leases.
    fn drop_stale_queue_entries(&mut self) {
        if self.ends.len() > 64 + 4 * self.leases.len() {
            self.ends = self
                .leases
                .iter()
                .filter(|(_, l)| l.ends.is_some())
                .map(|(id, l)| Reverse((l.queued_for, *id)))
                .collect();
        }
        if self.checkpoints.len() > 64 + 4 * self.leases.len() {
            let mut seen = std::collections::BTreeSet::new();
            let mut newest_first: Vec<_> = std::mem::take(&mut self.checkpoints).into_vec();
            newest_first.sort_unstable();
            self.checkpoints = newest_first.into_iter().rev().filter(|Reverse((_, id))| seen.insert(*id)).collect();
        }
    }

    /// Spreads the deadlines of leases that were restarted at the same time.
    fn spread(&mut self, now: Duration) {
        if self.leases.len() < SPREAD_FROM_LEASES {
            return;
        }
        let mut by_end: Vec<(Duration, i64)> = self.leases.iter().filter_map(|(id, l)| Some((l.ends?, *id))).collect();
        by_end.sort_unstable();
        let (mut second, mut count) = (now.as_secs(), 0);
        self.ends.clear();
        for (ends, id) in by_end {
            if ends.as_secs() > second {
                (second, count) = (ends.as_secs(), 0);
            }
            let moved = if count >= ENDS_PER_SEC_AFTER_PROMOTION {
                (second, count) = (second + 1, 0);
                Duration::from_secs(second).max(ends)
            } else {
                Duration::from_secs(second).max(ends)
            };
            count += 1;
            if let Some(lease) = self.leases.get_mut(&id) {
                lease.ends = Some(moved);
                lease.queued_for = moved;
            }
            self.ends.push(Reverse((moved, id)));
        }
    }
}

#[cfg(test)]
mod tests;

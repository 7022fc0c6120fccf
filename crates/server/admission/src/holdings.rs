//! The watchers and leases of each caller, and the report of all that callers hold.

use crate::Overload;
use fnv::FnvHashMap;
use memory_budget::{Account, CallerId, Charge, Count, Tally};
use nonpoison::Mutex;
use proto::quoratepb::Holding;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::Instant;

/// About the memory of a watcher, without its keys.
const WATCHER_BYTES: usize = 320;
/// A grant that has timed out or was cancelled still counts for this long, because it may still be applied.
const UNDECIDED_TIME: Duration = Duration::from_secs(10);

impl Overload {
    /// What each caller holds now, the most memory first.
    pub fn holdings(&self) -> Vec<Holding> {
        let mut rows = Vec::new();
        let of = |caller: CallerId| Holding { caller: caller.to_string(), ..Holding::default() };
        rows.extend(self.ledger.holdings().into_iter().map(|(caller, held)| Holding {
            memory_bytes: held.bytes as i64,
            connections: held.connections as i64,
            calls: held.calls as i64,
            waiting_requests: held.waiting as i64,
            ..of(caller)
        }));
        self.leases.forget_undecided();
        let (watchers, leases) = (self.watchers.all(), self.leases.tally.all());
        rows.extend(watchers.into_iter().map(|(caller, count)| Holding { watchers: count as i64, ..of(caller) }));
        rows.extend(leases.into_iter().map(|(caller, count)| Holding { leases: count as i64, ..of(caller) }));
        Holding::merge(rows)
    }

    /// For one stream, which has no watchers yet.
    pub fn watchers_of(&self, caller: &CallerId, account: &Account) -> Watchers {
        Watchers { count: self.watchers.count(caller), memory: account.buffer(), created: 0, key_bytes: 0 }
    }
}

/// Counts and charges the watchers of one stream, until it is dropped.
pub struct Watchers {
    count: Count,
    memory: Charge,
    /// The number of watchers created so far. Each is charged with the average length of their keys.
    created: usize,
    key_bytes: usize,
}

/// Why a caller gets no further watcher.
#[derive(Debug, PartialEq, Eq)]
pub enum TooManyWatchers {
    ForLimit,
    ForMemory,
}

impl Watchers {
    pub fn caller(&self) -> &CallerId {
        self.count.caller()
    }

    /// Counts one more watcher, unless the caller would then have more than `max`.
    pub fn try_add(&mut self, key_bytes: usize, max: usize) -> Result<(), TooManyWatchers> {
        if self.memory.account().is_overdrawn() {
            return Err(TooManyWatchers::ForMemory);
        }
        if !self.count.try_set(self.count.get() + 1, max) {
            return Err(TooManyWatchers::ForLimit);
        }
        self.memory.set(self.memory.bytes() + WATCHER_BYTES + key_bytes);
        self.created += 1;
        self.key_bytes += key_bytes;
        Ok(())
    }

    /// Reduces the number of watchers to `count`.
    pub fn reduce_to(&mut self, count: usize) {
        if count < self.count.get() {
            self.count.try_set(count, 0);
            self.memory.set(self.memory.bytes().min(count * (WATCHER_BYTES + self.key_bytes / self.created)));
        }
    }
}

/// Records which caller was granted which lease through this member. The applier reports what happens to the leases.
#[derive(Default)]
pub struct LeaseOwners {
    tally: Tally,
    leases: Mutex<FnvHashMap<i64, Lease>>,
    /// Grants without an outcome, and when they were given up.
    undecided: Mutex<VecDeque<(i64, Instant)>>,
}

struct Lease {
    is_granted: bool,
    _count: Count,
}

/// A requested lease. If this is dropped, the outcome of the grant is unknown.
pub struct PendingGrant<'a>(&'a LeaseOwners, i64);

impl LeaseOwners {
    /// `None` if the caller has `max` others.
    pub fn begin_grant(&self, id: i64, caller: &CallerId, max: usize) -> Option<PendingGrant<'_>> {
        self.forget_undecided();
        if let std::collections::hash_map::Entry::Vacant(place) = self.leases.lock().entry(id) {
            let mut count = self.tally.count(caller);
            count.try_set(1, max).then(|| place.insert(Lease { is_granted: false, _count: count }))?;
        }
        Some(PendingGrant(self, id))
    }

    fn forget_undecided(&self) {
        let mut undecided = self.undecided.lock();
        while let Some((id, _)) = undecided.pop_front_if(|(_, since)| since.elapsed() >= UNDECIDED_TIME) {
            self.forget_unless_granted(id);
        }
    }

    fn forget_unless_granted(&self, id: i64) {
        let mut leases = self.leases.lock();
        if leases.get(&id).is_some_and(|lease| !lease.is_granted) {
            leases.remove(&id);
        }
    }

    pub fn note_grant(&self, id: i64) {
        self.leases.lock().entry(id).and_modify(|lease| lease.is_granted = true);
    }

    pub fn note_revocation(&self, id: i64) {
        self.leases.lock().remove(&id);
    }

    /// Forgets the leases that are gone, after a snapshot was installed.
    pub fn retain(&self, exists: impl Fn(i64) -> bool) {
        self.leases.lock().retain(|id, lease| !lease.is_granted || exists(*id));
    }
}

impl PendingGrant<'_> {
    /// The lease was granted, or never will be.
    pub fn settle(self) {
        self.0.forget_unless_granted(self.1);
        std::mem::forget(self);
    }
}

impl Drop for PendingGrant<'_> {
    fn drop(&mut self) {
        self.0.undecided.lock().push_back((self.1, Instant::now()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_counts_from_its_request_to_its_end() {
        let (owners, ann) = (LeaseOwners::default(), CallerId::User("ann".into()));
        let (first, failed) = (owners.begin_grant(1, &ann, 2), owners.begin_grant(2, &ann, 2));
        assert!(owners.begin_grant(3, &ann, 2).is_none());
        owners.begin_grant(3, &CallerId::Local, 2).expect("another caller").settle();
        owners.note_grant(1);
        [first, failed, owners.begin_grant(1, &CallerId::Local, 2)]
            .into_iter()
            .flatten()
            .for_each(PendingGrant::settle);
        assert_eq!(owners.tally.all(), [(ann.clone(), 1)].into());
        let _pending = owners.begin_grant(4, &ann, 2);
        owners.retain(|_| false);
        assert_eq!(owners.tally.all(), [(ann, 1)].into());
        owners.note_revocation(4);
        assert_eq!(owners.tally.all(), [].into());
    }

    #[tokio::test(start_paused = true)]
    async fn a_cancelled_grant_counts_if_it_is_applied_later() {
        let (owners, ann) = (LeaseOwners::default(), CallerId::User("ann".into()));
        drop((owners.begin_grant(1, &ann, 2), owners.begin_grant(2, &ann, 2)));
        assert!(owners.begin_grant(3, &ann, 2).is_none());
        owners.note_grant(1);
        tokio::time::advance(UNDECIDED_TIME).await;
        owners.forget_undecided();
        assert_eq!(owners.tally.all(), [(ann, 1)].into());
    }

    #[test]
    fn watchers_stay_within_the_limit_and_the_budget() {
        let (tally, ledger) = (Tally::default(), memory_budget::Ledger::new(Some(1 << 20)));
        let memory = ledger.open(CallerId::Local).buffer();
        let mut watchers = Watchers { count: tally.count(&CallerId::Local), memory, created: 0, key_bytes: 0 };
        assert_eq!(
            [0, 20, 0].map(|bytes| watchers.try_add(bytes, 2)),
            [Ok(()), Ok(()), Err(TooManyWatchers::ForLimit)]
        );
        watchers.reduce_to(1);
        assert_eq!(ledger.used_bytes(), WATCHER_BYTES + 10);
        let added = std::iter::repeat_with(|| watchers.try_add(100_000, 99)).take_while(Result::is_ok).count();
        // The last one begins within three quarters of the budget and the allowance.
        assert_eq!((added, tally.all()[&CallerId::Local]), (9, 10));
        drop(watchers);
        assert_eq!((ledger.used_bytes(), tally.all().len()), (0, 0));
    }
}

//! What the operator knows of one cluster: its members, and what it has promised to the operator and to clients.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::action::Machine;
use crate::backend::{MemberState, Outcome};

#[derive(Clone, Debug, Default)]
pub(crate) struct ClusterRecord {
    /// The state with the highest applied index so far.
    pub latest: MemberState,
    /// When each member last answered, or else when it was first listed.
    pub heard_at: BTreeMap<u64, Duration>,
    pub sizes: Setting<usize>,
    pub pauses: Setting<bool>,
    /// Whether a size was seen that the cluster has stored for itself.
    pub has_stored_size: bool,
    /// The lowest size that the operator has ever asked for.
    pub size_asked_min: Option<usize>,
    /// The members that the operator has tried to remove.
    pub removals: BTreeSet<u64>,
    /// The members that were added since the operator's last action, by their host names.
    pub additions: BTreeMap<Machine, usize>,
    pub writes: Writes,
    /// When each lease was last renewed, by the time of the request.
    pub leases: BTreeMap<i64, Duration>,
}

/// The values that a setting may have. A command that has failed may still take effect, even after later ones.
#[derive(Clone, Debug, Default)]
pub(crate) struct Setting<T> {
    current: BTreeSet<T>,
    in_doubt: BTreeSet<T>,
    earlier: BTreeSet<T>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Writes {
    /// By key.
    acknowledged: BTreeMap<u64, Write>,
    /// Writes that were sent before this time may have been deleted.
    deleted_before: Option<Duration>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Write {
    pub revision: i64,
    pub sent_at: Duration,
}

/// What a cluster must have if it is restored from a snapshot.
#[derive(Clone, Debug, Default)]
pub(crate) struct Inheritance {
    pub writes: Writes,
    pub sizes: BTreeSet<usize>,
}

impl<T: Copy + Ord> Setting<T> {
    pub fn set(&mut self, value: T, outcome: Outcome) {
        match outcome {
            Outcome::Done => self.earlier.extend(std::mem::replace(&mut self.current, [value].into())),
            Outcome::Unknown => drop(self.in_doubt.insert(value)),
        }
    }

    pub fn allow(&mut self, value: T) {
        self.current.insert(value);
    }

    /// Allows all earlier values again.
    pub fn doubt_all(&mut self) {
        self.current.append(&mut self.earlier);
    }

    pub fn values(&self) -> BTreeSet<T> {
        &self.current | &self.in_doubt
    }
}

impl Writes {
    pub fn add(&mut self, key: u64, write: Write) {
        self.acknowledged.insert(key, write);
    }

    pub fn note_deletion(&mut self, now: Duration, outcome: Outcome) {
        let ended_at = if outcome == Outcome::Done { now } else { Duration::MAX };
        self.deleted_before = self.deleted_before.max(Some(ended_at));
    }

    pub fn keep_sent_before(&mut self, time: Duration) {
        self.acknowledged.retain(|_, write| write.sent_at < time);
    }

    pub fn keep_up_to(&mut self, revision: i64) {
        self.acknowledged.retain(|_, write| write.revision <= revision);
    }

    /// The keys that should be in `present`, but aren't. A deletion of all keys explains only the
    /// absence of keys that are older than all present ones.
    pub fn lost(&self, present: &BTreeSet<u64>) -> Vec<u64> {
        let kept = self.acknowledged.iter().filter(|(key, _)| present.contains(key));
        let oldest_kept = kept.map(|(_, write)| write.revision).min().unwrap_or(i64::MAX);
        let was_deleted = |write: &Write| {
            write.revision < oldest_kept && self.deleted_before.is_some_and(|time| write.sent_at < time)
        };
        let absent = self.acknowledged.iter().filter(|(key, _)| !present.contains(key));
        absent.filter(|(_, write)| !was_deleted(write)).map(|(key, _)| *key).collect()
    }
}

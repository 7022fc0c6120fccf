//! The state of one check on one member.

use super::Outcome;
use crate::mass_failure::Holds;
use crate::{Change, Check, Instance, OUTPUT_BYTES_MAX, Write};
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct Tracked {
    pub instance: Arc<Instance>,
    /// Identifies what the check calls. Members compare it before they confirm each other's results.
    pub fingerprint: u64,
    /// The revision at which this member has first seen the registration. Results for another one are dropped.
    pub registration: i64,
    /// When this member has learned of the check.
    pub since_ms: u64,
    /// When this member learned of the instance's state, or of the end of its maintenance. The stored time is not used,
    /// because it may be from before an outage or a restore.
    pub state_since_ms: u64,
    /// Its place in the schedule.
    pub due_ms: u64,
    pub phase: Phase,
    /// The last round that this member has begun.
    pub begun_round: Option<u64>,
    /// A call for another member is waiting or in progress.
    pub is_asked: bool,
    pub streak: Streak,
    /// The last result that this member has counted.
    pub last: Option<Change>,
    offset_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Idle,
    Calling,
    Confirming { peer: u64, round: u64, own: Outcome, deadline_ms: u64 },
}

/// Equal results in a row.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Streak {
    pub is_passing: bool,
    pub count: u32,
    pub last_round: u64,
}

impl Streak {
    /// A round counts once, even if two members have run it.
    pub fn with(self, is_passing: bool, round: u64) -> Streak {
        let before = if is_passing == self.is_passing { self.count } else { 0 };
        let count = if round == self.last_round { before.max(1) } else { before.saturating_add(1) };
        Streak { is_passing, count, last_round: round }
    }
}

/// What is to be written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Change(Change),
    Deregister,
}

impl Tracked {
    /// `None` if the instance has no check.
    pub fn new(instance: &Arc<Instance>, since_ms: u64) -> Option<Tracked> {
        let (Instance { record, id, .. }, check) = (&**instance, instance.check.as_ref()?);
        let called = serde_json::json!([record.address, record.port, record.check]).to_string();
        Some(Tracked {
            fingerprint: crate::hash(&[called.as_bytes()]),
            registration: instance.revision,
            offset_ms: crate::hash(&[id.path().as_bytes()]) % check.interval_ms,
            since_ms,
            state_since_ms: since_ms,
            due_ms: 0,
            phase: Phase::Idle,
            begun_round: None,
            is_asked: false,
            streak: Streak::default(),
            last: None,
            instance: instance.clone(),
        })
    }

    pub fn check(&self) -> &Check {
        self.instance.check.as_ref().expect("invariant: only an instance with a check is tracked")
    }

    /// Rounds begin at times that depend only on the instance and the clock. So checks are spread evenly, and keep
    /// their schedule when they move to another member.
    pub fn round_at(&self, now_ms: u64) -> u64 {
        now_ms.saturating_sub(self.offset_ms) / self.check().interval_ms
    }

    pub fn start_of(&self, round: u64) -> u64 {
        round * self.check().interval_ms + self.offset_ms
    }

    pub fn is_new(&self) -> bool {
        self.instance.record.changes.is_empty()
    }

    /// Whether both belong to the same registration. A member may have missed a deletion or a change of address in
    /// between.
    pub fn continues(&self, old: &Tracked) -> bool {
        let has_lost_state = self.is_new() && !old.is_new();
        let is_same_key = self.instance.create_revision == old.instance.create_revision;
        self.fingerprint == old.fingerprint && is_same_key && !has_lost_state
    }

    /// Counts a result. The first one of a check applies at once.
    pub fn count(&mut self, now_ms: u64, holds: &Holds, round: u64, outcome: Outcome) -> Option<Verdict> {
        let Outcome { is_passing, mut output, is_forbidden, is_silent, .. } = outcome;
        let believed_ms = if is_silent {
            holds.silence_confirmed_ms(self.instance.id.service(), self.state_since_ms)
        } else {
            Some(0)
        };
        if is_forbidden || believed_ms.is_none() {
            self.state_since_ms = now_ms;
        }
        let is_in_doubt = believed_ms.is_none_or(|believed_ms| now_ms < believed_ms);
        output.truncate(output.floor_char_boundary(OUTPUT_BYTES_MAX));
        self.last = Some(Change { passing: is_passing, time_ms: now_ms, output });
        self.streak = self.streak.with(is_passing, round);
        let needed = if is_passing { self.check().successes } else { self.check().failures };
        match self.instance.record.changes.first() {
            Some(last) if last.passing == is_passing => {
                let may_go = !is_passing && !is_forbidden && !is_in_doubt && self.instance.record.maintenance.is_none();
                (may_go && self.is_overdue(now_ms, holds)).then_some(Verdict::Deregister)
            }
            Some(_) if self.streak.count < needed => None,
            _ => self.last.clone().map(Verdict::Change),
        }
    }

    /// Whether the instance has been in its state for long enough to be removed, if that state is critical.
    pub fn is_overdue(&self, now_ms: u64, holds: &Holds) -> bool {
        holds.removal_ms(self.check(), self.state_since_ms).is_some_and(|removal_ms| removal_ms <= now_ms)
    }

    pub fn write(&self, verdict: &Verdict) -> Write {
        match verdict {
            Verdict::Change(change) => self.instance.with_change(change.clone()).put(),
            Verdict::Deregister => self.instance.deletion(),
        }
    }
}

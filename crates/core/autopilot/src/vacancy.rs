//! Keeps spares from taking the place of a voter that is about to rejoin.
//!
//! A voter that has lost its disk removes its old ID, and then adds a new one. That removal looks like any other, so
//! spares wait a moment after every removal.

use std::time::Duration;

use proto::etcdserverpb::Member;

/// Between its two changes, the returning member asks all addresses of `--join` again, and some may be silent.
const HELD_FOR: Duration = Duration::from_secs(10);

/// Tracks the removals of voters. Code that decides on promotions must first pass each new member list to it.
#[derive(Debug, Default)]
pub struct Vacancy {
    voters: Vec<u64>,
    learners: Vec<u64>,
    /// The learners that existed before the last removal of a voter. A newer learner may be the returning voter.
    waiting: Vec<u64>,
    held_until: Duration,
}

impl Vacancy {
    pub fn note(&mut self, members: &[Member], now: Duration) {
        let ids = |is_learner| members.iter().filter(move |it| it.is_learner == is_learner).map(|it| it.id).collect();
        let voters_before = std::mem::replace(&mut self.voters, ids(false));
        let learners_before = std::mem::replace(&mut self.learners, ids(true));
        if voters_before.iter().any(|id| !self.voters.contains(id)) {
            self.waiting = learners_before;
            self.held_until = now + HELD_FOR;
        }
    }

    /// How long this learner must still wait before it may be promoted.
    pub fn wait_of(&self, learner: u64, now: Duration) -> Duration {
        if self.waiting.contains(&learner) { self.held_until.saturating_sub(now) } else { Duration::ZERO }
    }
}

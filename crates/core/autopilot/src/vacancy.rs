//! Keeps spares from taking the place of a voter that is on its way back.
//!
//! A voter that has lost its disk removes its old ID, and then adds a new one. Nobody can tell that removal from another
//! one, so spares wait a moment after each.

use std::time::Duration;

use proto::etcdserverpb::Member;

/// Between its two changes, the returning member asks all addresses of `--join` again, and some may be silent.
const HELD_FOR: Duration = Duration::from_secs(10);

/// Whoever decides on promotions keeps one, and shows it each list of members first.
#[derive(Debug, Default)]
pub struct Vacancy {
    voters: Vec<u64>,
    learners: Vec<u64>,
    /// The learners from before the last removal of a voter. A later one may be that voter.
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

    /// For how long this learner must still leave a free place alone.
    pub fn wait_of(&self, learner: u64, now: Duration) -> Duration {
        if self.waiting.contains(&learner) { self.held_until.saturating_sub(now) } else { Duration::ZERO }
    }
}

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
    voters: Vec<Member>,
    /// The learners at the time when the last removal of a voter was noticed, except the returning voter.
    waiting: Vec<u64>,
    held_until: Duration,
}

impl Vacancy {
    pub fn note(&mut self, members: &[Member], now: Duration) {
        let (learners, voters): (Vec<Member>, Vec<Member>) = members.iter().cloned().partition(|it| it.is_learner);
        let mut removed = std::mem::replace(&mut self.voters, voters);
        removed.retain(|earlier| self.voters.iter().all(|voter| voter.id != earlier.id));
        if removed.is_empty() {
            return;
        }
        // Several changes can happen between two calls, so a learner that is new here may be older than the removal.
        let is_returning = |learner: &Member| {
            removed.iter().any(|voter| voter.peer_urls.iter().any(|url| learner.peer_urls.contains(url)))
        };
        self.waiting = learners.iter().filter(|learner| !is_returning(learner)).map(|learner| learner.id).collect();
        self.held_until = now + HELD_FOR;
    }

    /// How long this learner must still wait before it may be promoted.
    pub fn wait_of(&self, learner: u64, now: Duration) -> Duration {
        if self.waiting.contains(&learner) { self.held_until.saturating_sub(now) } else { Duration::ZERO }
    }
}

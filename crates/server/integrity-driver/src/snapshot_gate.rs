//! Delays a snapshot from the leader until a comparison that began after its arrival has finished.

use std::time::{Duration, Instant};

use integrity::{Admission, Senders};
use nonpoison::{Condvar, Mutex};
use tokio::sync::Notify;

use crate::IntegrityDriver;

/// A sender gives up if the receiver reads nothing for 5 s. After this time, the last result decides.
const WAIT_MAX: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(crate) struct SnapshotGate {
    /// When the last round began, and what it has found.
    last_round: Mutex<Option<(Instant, Senders)>>,
    round_ended: Condvar,
    pub round_wanted: Notify,
}

impl SnapshotGate {
    pub fn note_round(&self, began: Instant, senders: Senders) {
        *self.last_round.lock() = Some((began, senders));
        self.round_ended.notify_all();
    }

    /// Whether the last round could not compare a member, so that the next one should follow soon.
    pub fn awaits_comparison(&self) -> bool {
        self.last_round.lock().as_ref().is_some_and(|(_, senders)| !senders.uncompared.is_empty())
    }

    fn await_round(&self, sender: u64) -> Senders {
        let arrived = Instant::now();
        self.round_wanted.notify_one();
        let is_open = |round: &mut Option<(Instant, Senders)>| {
            round.as_ref().is_none_or(|(began, senders)| *began < arrived || senders.uncompared.contains(&sender))
        };
        let round = self.round_ended.wait_timeout_while(self.last_round.lock(), WAIT_MAX, is_open);
        round.clone().map(|(_, senders)| senders).unwrap_or_default()
    }
}

impl IntegrityDriver {
    /// What a snapshot from this member may do to the database. Blocks for a comparison.
    pub fn admission_of(&self, sender: u64) -> Admission {
        self.gate.await_round(sender).admit(sender, &self.facts())
    }
}

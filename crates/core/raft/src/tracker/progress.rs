//! The replication progress of one member, as known to the leader.

use std::collections::BTreeMap;
use std::fmt;

use super::Inflights;

/// All members of the configuration in ascending order.
pub type ProgressMap = BTreeMap<u64, Progress>;

/// How the leader replicates to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProgressState {
    /// The last matching index is unknown: sends one append at a time until it is found.
    Probe,
    /// The logs are known to match: sends appends optimistically, limited by the window.
    Replicate,
    /// A snapshot with this index is being sent: no appends.
    Snapshot { pending: u64 },
}

impl fmt::Display for ProgressState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Probe => "StateProbe",
            Self::Replicate => "StateReplicate",
            Self::Snapshot { .. } => "StateSnapshot",
        })
    }
}

/// The progress of one member. Invariant: `matched < next`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The highest index that is known to be durable in the member's log and equal to the leader's.
    pub matched: u64,
    /// The next index to send. In `Replicate`, `matched + 1..next` is unacknowledged.
    pub next: u64,
    pub state: ProgressState,
    /// The highest commit index sent in a message that the member would accept.
    pub sent_commit: u64,
    /// Whether there was any message from the member since the last quorum check.
    pub recent_active: bool,
    /// Whether to send no appends until the next message from the member, because a probe is pending or the window is
    /// full.
    pub append_paused: bool,
    /// Unacknowledged appends. Only used in `Replicate`.
    pub inflights: Inflights,
    pub is_learner: bool,
}

impl Progress {
    /// Creates the progress of a member without known entries.
    pub fn new(next: u64, inflights: Inflights, is_learner: bool) -> Self {
        assert!(next > 0, "the first entry has index 1");
        Self {
            matched: 0,
            next,
            state: ProgressState::Probe,
            sent_commit: 0,
            recent_active: false,
            append_paused: false,
            inflights,
            is_learner,
        }
    }

    fn enter(&mut self, state: ProgressState) {
        self.append_paused = false;
        self.state = state;
        self.inflights.clear();
    }

    /// Switches to probing. After a snapshot, probes from its index on, whether or not it is known to have arrived.
    pub fn become_probe(&mut self) {
        self.next = match self.state {
            ProgressState::Snapshot { pending } => (self.matched + 1).max(pending + 1),
            ProgressState::Probe | ProgressState::Replicate => self.matched + 1,
        };
        self.enter(ProgressState::Probe);
        self.sent_commit = self.sent_commit.min(self.next - 1);
    }

    /// Switches to optimistic replication from the last known match.
    pub fn become_replicate(&mut self) {
        self.enter(ProgressState::Replicate);
        self.next = self.matched + 1;
    }

    /// Stops appends until the result of sending the snapshot with this index is known.
    pub fn become_snapshot(&mut self, index: u64) {
        self.enter(ProgressState::Snapshot { pending: index });
        self.next = index + 1;
        self.sent_commit = index;
    }

    /// Records an append that was just sent.
    pub fn sent_entries(&mut self, count: usize, bytes: u64) {
        match self.state {
            ProgressState::Replicate => {
                if count > 0 {
                    self.next += count as u64;
                    self.inflights.add(self.next - 1, bytes);
                }
                // A full window allows one empty append after each message from the member.
                self.append_paused = self.inflights.is_full();
            }
            ProgressState::Probe => {
                if count > 0 {
                    self.append_paused = true;
                }
            }
            ProgressState::Snapshot { .. } => unreachable!("appends are not sent while a snapshot is being sent"),
        }
    }

    /// Records a commit index that was just sent.
    pub fn sent_commit(&mut self, commit: u64) {
        self.sent_commit = commit;
    }

    /// Whether an empty append with this commit index would be useful for the member. It cannot commit more than the
    /// entries sent to it.
    pub fn can_bump_commit(&self, commit: u64) -> bool {
        commit > self.sent_commit && self.sent_commit < self.next - 1
    }

    /// Records that the member has all entries up to `index`. Returns whether this is new.
    pub fn maybe_update(&mut self, index: u64) -> bool {
        if index <= self.matched {
            return false;
        }
        self.matched = index;
        self.next = self.next.max(index + 1);
        self.append_paused = false;
        true
    }

    /// Handles the rejection of an append after entry `rejected`. The logs match at most up to `hint`. Reduces `next`
    /// accordingly; returns false if the rejection is out of date.
    pub fn maybe_decrease(&mut self, rejected: u64, hint: u64) -> bool {
        if self.state == ProgressState::Replicate {
            if rejected <= self.matched {
                return false;
            }
            self.next = self.matched + 1;
        } else {
            // There is only one probe at a time, so only the response to the last one counts.
            if self.next - 1 != rejected {
                return false;
            }
            self.next = rejected.min(hint.saturating_add(1)).max(self.matched + 1);
            self.append_paused = false;
        }
        self.sent_commit = self.sent_commit.min(self.next - 1);
        true
    }

    /// Whether no appends may be sent now.
    pub fn is_paused(&self) -> bool {
        match self.state {
            ProgressState::Probe | ProgressState::Replicate => self.append_paused,
            ProgressState::Snapshot { .. } => true,
        }
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} match={} next={}", self.state, self.matched, self.next)?;
        if self.is_learner {
            f.write_str(" learner")?;
        }
        if self.is_paused() {
            f.write_str(" paused")?;
        }
        if let ProgressState::Snapshot { pending } = self.state {
            write!(f, " pendingSnap={pending}")?;
        }
        if !self.recent_active {
            f.write_str(" inactive")?;
        }
        if !self.inflights.is_empty() {
            write!(f, " inflight={}", self.inflights.len())?;
            if self.inflights.is_full() {
                f.write_str("[full]")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "progress_tests.rs"]
mod tests;

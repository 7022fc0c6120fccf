//! The configuration of a node.

use crate::error::Error;
use crate::{LOCAL_APPEND_THREAD, LOCAL_APPLY_THREAD, NONE};

/// No size limit.
pub const NO_LIMIT: u64 = u64::MAX;

/// How a leader confirms its leadership before it serves a linearizable read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ReadOnlyOption {
    /// With a round of heartbeats to a quorum. Does not depend on clocks.
    #[default]
    Safe,
    /// With the leader lease of check quorum. Reads may be stale if clocks drift without bound.
    LeaseBased,
}

/// The configuration of a [`crate::RawNode`]. The defaults are those of etcd.
#[derive(Clone, Debug)]
pub struct Config {
    /// The id of this member. Must not be 0 or the id of a local storage thread.
    pub id: u64,
    /// Ticks without a leader after which a follower campaigns. The actual timeout is random for each term, from
    /// `election_ticks..2 * election_ticks`. Must be greater than `heartbeat_ticks`.
    pub election_ticks: usize,
    /// Extra ticks before this member campaigns, so that others win if they can. Its votes are not delayed.
    pub campaign_delay_ticks: usize,
    /// Ticks between heartbeats.
    pub heartbeat_ticks: usize,
    /// The last index applied before the start. Entries up to it are not returned again. 0 means the storage's first
    /// index - 1.
    pub applied: u64,
    /// Whether entries, hard state and snapshots are returned as messages. See the crate documentation.
    pub async_storage_writes: bool,
    /// The most bytes of entries in one append to a peer. A single entry may be larger. 0 means one entry per message.
    pub max_size_per_message: u64,
    /// The most bytes of entries returned for application but not yet reported as applied. 0 means the same as
    /// `max_size_per_message`.
    pub max_committed_size_per_ready: u64,
    /// The most bytes of uncommitted proposals, above which a leader drops new ones. 0 means no limit.
    pub max_uncommitted_size: u64,
    /// The most unacknowledged appends to one peer.
    pub max_inflight_messages: usize,
    /// The most bytes of unacknowledged entries to one peer. At least `max_size_per_message`. 0 means no limit.
    pub max_inflight_bytes: u64,
    /// Whether a leader steps down after an election timeout without contact to a quorum, and followers ignore vote
    /// requests while they have a leader.
    pub check_quorum: bool,
    /// Whether a candidate asks a quorum if it could win, before it increases the term.
    pub pre_vote: bool,
    /// How linearizable reads are confirmed.
    pub read_only_option: ReadOnlyOption,
    /// Whether followers refuse proposals instead of forwarding them to the leader.
    pub disable_proposal_forwarding: bool,
    /// Whether conf changes enter the log without validation, so that the application has to refuse invalid ones.
    pub disable_conf_change_validation: bool,
    /// Whether a leader steps down when it applies its own removal or demotion.
    pub step_down_on_removal: bool,
    /// The seed of the election timeouts. Should differ between members; the id is also mixed in.
    pub seed: u64,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            id: NONE,
            election_ticks: 10,
            campaign_delay_ticks: 0,
            heartbeat_ticks: 1,
            applied: 0,
            async_storage_writes: false,
            max_size_per_message: 1024 * 1024,
            max_committed_size_per_ready: 0,
            max_uncommitted_size: 0,
            max_inflight_messages: 512,
            max_inflight_bytes: 0,
            check_quorum: true,
            pre_vote: true,
            read_only_option: ReadOnlyOption::Safe,
            disable_proposal_forwarding: false,
            disable_conf_change_validation: false,
            step_down_on_removal: false,
            seed: 0,
        }
    }
}

impl Config {
    /// Validates the configuration and replaces zero limits with their actual values.
    pub(crate) fn checked(mut self) -> Result<Self, Error> {
        let refuse = |reason| Err(Error::Config(reason));
        if self.id == NONE {
            return refuse("cannot use none as id");
        }
        if self.id == LOCAL_APPEND_THREAD || self.id == LOCAL_APPLY_THREAD {
            return refuse("cannot use local target as id");
        }
        if self.heartbeat_ticks == 0 {
            return refuse("heartbeat tick must be greater than 0");
        }
        if self.election_ticks <= self.heartbeat_ticks {
            return refuse("election tick must be greater than heartbeat tick");
        }
        if self.max_inflight_messages == 0 {
            return refuse("max inflight messages must be greater than 0");
        }
        if self.max_uncommitted_size == 0 {
            self.max_uncommitted_size = NO_LIMIT;
        }
        if self.max_committed_size_per_ready == 0 {
            // A budget of 0 would never return any entry; one byte returns one entry at a time.
            self.max_committed_size_per_ready = self.max_size_per_message.max(1);
        }
        if self.max_inflight_bytes == 0 {
            self.max_inflight_bytes = NO_LIMIT;
        } else if self.max_inflight_bytes < self.max_size_per_message {
            return refuse("max inflight bytes must be >= max message size");
        }
        if self.read_only_option == ReadOnlyOption::LeaseBased && !self.check_quorum {
            return refuse("CheckQuorum must be enabled when ReadOnlyOption is ReadOnlyLeaseBased");
        }
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    fn checked(change: impl Fn(&mut Config)) -> Result<Config, Error> {
        let mut config = Config { id: 1, ..Config::default() };
        change(&mut config);
        config.checked()
    }

    #[test]
    fn zero_limits_are_replaced() {
        let config = checked(|config| config.max_size_per_message = 0).unwrap();
        assert_eq!((config.max_uncommitted_size, config.max_inflight_bytes), (NO_LIMIT, NO_LIMIT));
        assert_eq!(config.max_committed_size_per_ready, 1);
        assert_eq!(checked(|_| {}).unwrap().max_committed_size_per_ready, 1024 * 1024);
    }

    #[test]
    fn the_window_may_be_as_small_as_one_message() {
        let config = checked(|config| config.max_inflight_bytes = config.max_size_per_message).unwrap();
        assert_eq!(config.max_inflight_bytes, config.max_size_per_message);
    }

    #[test]
    fn contradictions_are_refused() {
        let refused: [fn(&mut Config); 8] = [
            |config| config.id = NONE,
            |config| config.id = LOCAL_APPEND_THREAD,
            |config| config.id = LOCAL_APPLY_THREAD,
            |config| config.heartbeat_ticks = 0,
            |config| config.election_ticks = config.heartbeat_ticks,
            |config| config.max_inflight_messages = 0,
            |config| config.max_inflight_bytes = config.max_size_per_message - 1,
            |config| {
                config.check_quorum = false;
                config.read_only_option = ReadOnlyOption::LeaseBased;
            },
        ];
        for (number, change) in refused.iter().enumerate() {
            assert_matches!(checked(change), Err(Error::Config(_)), "case {number}");
        }
    }
}

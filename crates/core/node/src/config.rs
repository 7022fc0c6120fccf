//! The configuration of a member: name, timing and limits.

use std::time::Duration;

use state::Version;

/// Automatic compaction of the history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AutoCompaction {
    Off,
    /// Keeps this much time. The first compaction runs after the whole period, the next ones every hour, or every
    /// period if that is shorter.
    Periodic(Duration),
    /// Keeps this many revisions. Checked every five minutes.
    Revision(i64),
}

/// The configuration of a [`crate::Node`]. The defaults are etcd's.
#[derive(Clone, Debug)]
pub struct Config {
    /// The member's name, published to the cluster.
    pub name: String,
    /// The client URLs, published to the cluster.
    pub client_urls: Vec<String>,
    /// The length of a raft tick.
    pub heartbeat: Duration,
    /// The shortest time without a leader after which a member campaigns. At least one heartbeat.
    pub election: Duration,
    pub pre_vote: bool,
    /// Whether to refuse membership changes that endanger the quorum.
    pub strict_reconfig: bool,
    /// The limit that this member writes into the additions of learners while it leads.
    pub learners_max: usize,
    /// Applied entries between two snapshot files.
    pub snapshot_count: u64,
    /// Applied entries kept in memory for slow followers.
    pub catch_up_entries: u64,
    /// A limit in bytes for the entries that `snapshot_count` and `catch_up_entries` count. A start reads all entries
    /// since the last snapshot file into memory.
    pub log_bytes_max: usize,
    /// The size of an append with entries from the log on disk. A peer gets one for each round trip.
    pub backlog_batch_bytes: usize,
    pub auto_compaction: AutoCompaction,
    /// Whether the leader writes the remaining TTLs of long leases to the log every five minutes, and passes on those of
    /// all leases in a planned handover.
    pub lease_checkpoint: bool,
    pub lease_checkpoint_interval: Duration,
    /// Whether to store lease checkpoints on disk also below cluster version 3.6.
    pub lease_checkpoint_persist: bool,
    /// Whether the leader renews a known lease without waiting until all committed entries are applied.
    pub fast_lease_renewal: bool,
    /// The version that this member reports (`--compat-version`). Limits what it proposes and writes.
    pub compat: Version,
    /// Whether the v2 API is enabled (`--enable-v2`), so that its keys have to expire also from cluster version 3.6
    /// on.
    pub serves_v2: bool,
    /// How often the leader checks whether a downgrade is complete (`--downgrade-check-time`).
    pub downgrade_check_interval: Duration,
    /// How often old log segments and snapshots are purged.
    pub purge_interval: Duration,
    /// Bytes of entries that may wait for the disk or for a leader before requests are refused.
    pub unsynced_bytes_max: usize,
    /// Whether a starting member with peers may advance its first election timeout.
    pub initial_election_tick_advance: bool,
    pub autopilot: autopilot::Options,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            name: "default".into(),
            client_urls: Vec::new(),
            heartbeat: Duration::from_millis(100),
            election: Duration::from_millis(1000),
            pre_vote: true,
            strict_reconfig: true,
            learners_max: 1,
            snapshot_count: 10_000,
            catch_up_entries: 5000,
            log_bytes_max: 64 << 20,
            backlog_batch_bytes: 4 << 20,
            auto_compaction: AutoCompaction::Off,
            lease_checkpoint: false,
            lease_checkpoint_interval: Duration::from_mins(5),
            lease_checkpoint_persist: false,
            fast_lease_renewal: true,
            compat: Version::V3_7,
            serves_v2: false,
            downgrade_check_interval: Duration::from_secs(5),
            purge_interval: Duration::from_secs(30),
            // As in etcd, this is enough for a hundred of the largest requests at the same time.
            unsynced_bytes_max: 160 << 20,
            initial_election_tick_advance: true,
            autopilot: autopilot::Options::default(),
        }
    }
}

impl Config {
    /// Ticks without a leader before a campaign, computed as in etcd.
    pub fn election_ticks(&self) -> usize {
        let heartbeat = self.heartbeat.as_millis().max(1);
        usize::try_from(self.election.as_millis() / heartbeat).unwrap_or(usize::MAX).max(1)
    }

    /// The timeout of a proposal or linearizable read: 5 s and two election timeouts.
    pub fn request_timeout(&self) -> Duration {
        Duration::from_secs(5) + self.election * 2
    }

    /// The smallest TTL of a lease in seconds: one and a half election timeouts in whole ticks, rounded up.
    pub fn lease_ttl_min_secs(&self) -> i64 {
        let ticks = self.election_ticks().saturating_mul(3) / 2;
        let nanos = self.heartbeat.as_nanos().saturating_mul(ticks as u128);
        i64::try_from(nanos.div_ceil(1_000_000_000)).unwrap_or(i64::MAX).max(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Measured on etcd 3.5.1: `lease grant 1` with these settings.
    #[test]
    fn the_shortest_lease_is_etcds() {
        let min = |heartbeat, election| {
            let (heartbeat, election) = (Duration::from_millis(heartbeat), Duration::from_millis(election));
            Config { heartbeat, election, ..Config::default() }.lease_ttl_min_secs()
        };
        assert_eq!(min(100, 1000), 2);
        assert_eq!(min(1000, 5000), 7);
        assert_eq!(min(200, 2000), 3);
    }
}

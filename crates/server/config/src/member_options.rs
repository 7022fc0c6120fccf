//! Translates the configuration into the options of the crates `datadir`, `node`, `state` and `wal`. It does no I/O, so
//! the simulation starts its members from the same flags as the server.

use std::sync::Arc;
use std::time::Duration;

use autopilot::stored::LeaderFlags;
use datadir::boot::{BootOptions, HASHED_BYTES_MAX_DEFAULT};
use datadir::joining::Joiner;
use disk::Disk;
use state::Version;

use crate::{Compat, Config, ConfigError};

/// An interval that never ends, but can be added to a time.
const NEVER: Duration = Duration::from_hours(87600);
/// The default of `--initial-cluster-token`.
const DEFAULT_TOKEN: &str = "etcd-cluster";
/// Size of the backend's page cache.
const CACHE_BYTES: usize = 32 << 20;
/// The defaults of settings whose value 0 means the default.
const BATCH_LIMIT: u64 = 10_000;
pub const SNAPSHOT_COUNT: u64 = 10_000;
pub const CATCH_UP_ENTRIES: u64 = 5000;

/// The options of a restart. For a first start, the caller adds the members.
pub fn boot_options(config: &Config, disk: Arc<dyn Disk>, seed: u64) -> Result<BootOptions, ConfigError> {
    Ok(BootOptions {
        disk,
        data_dir: config.data_dir.clone(),
        wal_dir: config.wal_dir.clone(),
        node: node_config(config)?,
        initial_cluster: Vec::new(),
        initial_cluster_token: config.initial_cluster_token.clone(),
        peer_urls: config.initial_advertise_peer_urls.iter().map(ToString::to_string).collect(),
        join: None,
        force_new_cluster: config.force_new_cluster,
        quota_backend_bytes: config.quota_backend_bytes,
        backend_batch_interval: config.backend_batch_interval,
        backend_batch_limit: to_usize(or_default(config.backend_batch_limit, BATCH_LIMIT)),
        backend_cache_bytes: CACHE_BYTES,
        index_changes_min: mvcc::INDEX_CHANGES_MIN_DEFAULT,
        compaction_batch_limit: to_usize(config.compaction_batch_limit),
        compaction_sleep: config.compaction_sleep_interval,
        hashed_bytes_max: (!has_corruption_check(config)).then_some(HASHED_BYTES_MAX_DEFAULT),
        wals_max: to_usize(config.max_wals),
        snapshots_max: to_usize(config.max_snapshots),
        unsafe_no_fsync: config.unsafe_no_fsync,
        wal_segment_bytes: wal::SEGMENT_BYTES,
        seed,
    })
}

/// The check at a start doesn't count, because it compares the hashes of the present revision.
pub fn has_corruption_check(config: &Config) -> bool {
    config.corrupt_check_time.is_some() || config.gates.enabled(crate::Gate::CompactHashCheck)
}

pub fn node_config(config: &Config) -> Result<node::Config, ConfigError> {
    let defaults = node::Config::default();
    Ok(node::Config {
        name: config.name.clone(),
        client_urls: config.advertise_client_urls.iter().map(ToString::to_string).collect(),
        heartbeat: config.heartbeat_interval,
        election: config.election_timeout,
        pre_vote: config.pre_vote,
        strict_reconfig: config.strict_reconfig_check,
        snapshot_count: or_default(config.snapshot_count, SNAPSHOT_COUNT),
        catch_up_entries: or_default(config.snapshot_catchup_entries, CATCH_UP_ENTRIES),
        auto_compaction: match config.auto_compaction()? {
            crate::AutoCompaction::Off => node::AutoCompaction::Off,
            crate::AutoCompaction::Periodic(period) => node::AutoCompaction::Periodic(period),
            crate::AutoCompaction::Revision(count) => node::AutoCompaction::Revision(count),
        },
        lease_checkpoint: config.gates.enabled(crate::Gate::LeaseCheckpoint),
        lease_checkpoint_persist: config.gates.enabled(crate::Gate::LeaseCheckpointPersist),
        fast_lease_renewal: config.gates.enabled(crate::Gate::FastLeaseKeepAlive),
        compat: version(config.compat_version),
        initial_election_tick_advance: config.initial_election_tick_advance,
        learners_max: to_usize(config.max_learners),
        serves_v2: config.enable_v2,
        downgrade_check_interval: config.downgrade_check_time.unwrap_or(NEVER),
        autopilot: config.automation.autopilot.clone(),
        ..defaults
    })
}

pub fn joiner(config: &Config) -> Joiner {
    let mut peer_urls: Vec<String> = config.initial_advertise_peer_urls.iter().map(ToString::to_string).collect();
    peer_urls.sort();
    Joiner {
        name: config.name.clone(),
        peer_urls,
        size: config.automation.size,
        token: config.initial_cluster_token.clone(),
        cluster_id: config.automation.cluster_id,
        learners_max: config.max_learners as usize,
        autopilot: config.automation.autopilot.clone(),
    }
}

pub fn leader_flags(config: &Config) -> LeaderFlags {
    LeaderFlags {
        has_autopilot: config.automation.autopilot.is_enabled,
        size: config.automation.size,
        token: config.initial_cluster_token.clone(),
        joins_with_token: !config.automation.join_urls.is_empty() && config.initial_cluster_token != DEFAULT_TOKEN,
    }
}

fn or_default<T: Default + PartialEq>(value: T, default: T) -> T {
    if value == T::default() { default } else { value }
}

fn to_usize(number: u64) -> usize {
    usize::try_from(number).unwrap_or(usize::MAX)
}

/// The release that this member reports: the newest patch of its minor version, since clients infer from it which bugs
/// they must work around. For example, the API server of Kubernetes requests watch progress only from 3.4.31 and 3.5.13
/// on; below that it reads everything from etcd instead of from its cache.
pub fn version(compat: Compat) -> Version {
    match compat {
        Compat::V3_4 => Version { patch: 45, ..Version::V3_4 },
        Compat::V3_5 => Version { patch: 37, ..Version::V3_5 },
        Compat::V3_6 => Version { patch: 18, ..Version::V3_6 },
        Compat::V3_7 => Version { patch: 5, ..Version::V3_7 },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The end-to-end suites compare with the newest releases.
    #[test]
    fn the_newest_releases_are_reported() {
        for (compat, references) in [
            (Compat::V3_5, include_str!("../../../../tests/support/references/3.5/go.mod")),
            (Compat::V3_6, include_str!("../../../../tests/support/references/3.6/go.mod")),
            (Compat::V3_7, include_str!("../../../../tests/support/references/3.7/go.mod")),
        ] {
            let module = format!("\tgo.etcd.io/etcd/server/v3 v{} ", version(compat));
            assert!(references.contains(&module), "{module}");
        }
        assert_eq!(version(Compat::V3_7).to_string(), env!("CARGO_PKG_VERSION"), "the version of the package");
    }
}

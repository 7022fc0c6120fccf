//! Translates the configuration into the options of the crates `node`, `state` and `wal`.

use super::{StartError, joining};
use ::peer::Dialing;
use config::{Compat, Config, Discovery, InitialCluster};
use discovery::{Bootstrap, StubResolver};
use disk::Disk;
use node::boot::{BootError, BootOptions, InitialMember};
use node::joining::FirstStart;
use state::Version;
use std::hash::{BuildHasher, Hasher};
use std::sync::Arc;
use std::time::Duration;
use telemetry::logging;

/// Size of the backend's page cache.
const CACHE_BYTES: usize = 32 << 20;
/// The defaults of settings whose value 0 means the default.
const BATCH_INTERVAL: Duration = Duration::from_millis(100);
const BATCH_LIMIT: u64 = 10_000;
pub const SNAPSHOT_COUNT: u64 = 10_000;
pub const CATCH_UP_ENTRIES: u64 = 5000;

/// The options of `node::boot`. Before a first start, this asks the other members about the cluster.
pub fn boot_options(config: &Config, dialing: &Dialing, disk: Arc<dyn Disk>) -> Result<BootOptions, StartError> {
    if has_log(config) {
        // The log holds the members.
        if matches!(config.discovery, Discovery::Url(_) | Discovery::Registry(_)) {
            let text = "discovery token is ignored since cluster already initialized; valid logs are found";
            logging::warn(text, &[("wal-dir", config.wal_path().to_string_lossy().into_owned().into())]);
        }
        let known = Bootstrap { cluster: InitialCluster::new(), token: config.initial_cluster_token.clone() };
        return options_in(config, disk, known);
    }
    // Checked before others are asked: they would only report that they know this member.
    match node::boot::refuse_lost_log(&disk, &config.data_dir, config.wal_dir.as_deref()) {
        // `open` waits until the lock is free.
        Ok(()) | Err(BootError::Locked { .. }) => {}
        Err(refusal) => return Err(refusal.into()),
    }
    let resolver = StubResolver::system().map_err(|why| StartError::Config(why.to_string()))?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let found = runtime.block_on(discovery::initial_cluster(config, &resolver))?;
    let options = options_in(config, disk, found)?;
    runtime.block_on(joining::consult_members(options, config.join_existing, dialing.clone(), &resolver))
}

/// The options of `node::boot` after `--join` has settled the first start.
pub fn joined(config: &Config, disk: Arc<dyn Disk>, start: FirstStart) -> Result<BootOptions, StartError> {
    let options = options_in(config, disk, Bootstrap { cluster: InitialCluster::new(), token: start.token })?;
    Ok(BootOptions { initial_cluster: start.members, join: start.existing, ..options })
}

/// The options for the cluster that was found.
fn options_in(config: &Config, disk: Arc<dyn Disk>, found: Bootstrap) -> Result<BootOptions, StartError> {
    let own_urls = found.own_urls(config);
    Ok(BootOptions {
        disk,
        data_dir: config.data_dir.clone(),
        wal_dir: config.wal_dir.clone(),
        node: node_config(config)?,
        initial_cluster: initial_members(found.cluster),
        initial_cluster_token: found.token,
        peer_urls: own_urls,
        join: None,
        force_new_cluster: config.force_new_cluster,
        quota_backend_bytes: config.quota_backend_bytes,
        backend_batch_interval: or_default(config.backend_batch_interval, BATCH_INTERVAL),
        backend_batch_limit: to_usize(or_default(config.backend_batch_limit, BATCH_LIMIT)),
        backend_cache_bytes: CACHE_BYTES,
        indexed_bytes_min: mvcc::INDEXED_BYTES_MIN_DEFAULT,
        compaction_batch_limit: to_usize(config.compaction_batch_limit),
        compaction_sleep: config.compaction_sleep_interval,
        wals_max: to_usize(config.max_wals),
        snapshots_max: to_usize(config.max_snapshots),
        unsafe_no_fsync: config.unsafe_no_fsync,
        wal_segment_bytes: wal::SEGMENT_BYTES,
        seed: std::hash::RandomState::new().build_hasher().finish(),
    })
}

pub fn node_config(config: &Config) -> Result<node::Config, StartError> {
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
        auto_compaction: match config.auto_compaction().map_err(StartError::Config)? {
            config::AutoCompaction::Off => node::AutoCompaction::Off,
            config::AutoCompaction::Periodic(period) => node::AutoCompaction::Periodic(period),
            config::AutoCompaction::Revision(count) => node::AutoCompaction::Revision(count),
        },
        lease_checkpoint: config.gates.enabled(config::Gate::LeaseCheckpoint),
        lease_checkpoint_persist: config.gates.enabled(config::Gate::LeaseCheckpointPersist),
        fast_lease_renewal: config.gates.enabled(config::Gate::FastLeaseKeepAlive),
        compat: version(config.compat_version),
        initial_election_tick_advance: config.initial_election_tick_advance,
        learners_max: to_usize(config.max_learners),
        serves_v2: config.enable_v2,
        downgrade_check_interval: config.downgrade_check_time.unwrap_or(runtime::NEVER),
        autopilot: config.upkeep.autopilot.clone(),
        ..defaults
    })
}

fn initial_members(cluster: InitialCluster) -> Vec<InitialMember> {
    let member = |(name, urls): (String, Vec<config::Url>)| InitialMember {
        name,
        peer_urls: urls.iter().map(ToString::to_string).collect(),
    };
    cluster.into_iter().map(member).collect()
}

/// Whether the member has started before.
pub fn has_log(config: &Config) -> bool {
    let names = std::fs::read_dir(config.wal_path()).into_iter().flatten().flatten().map(|entry| entry.file_name());
    names.into_iter().any(|name| name.to_string_lossy().ends_with(".wal"))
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
            (Compat::V3_5, include_str!("../../../../../tests/references/3.5/go.mod")),
            (Compat::V3_6, include_str!("../../../../../tests/references/3.6/go.mod")),
            (Compat::V3_7, include_str!("../../../../../tests/references/3.7/go.mod")),
        ] {
            let module = format!("\tgo.etcd.io/etcd/server/v3 v{} ", version(compat));
            assert!(references.contains(&module), "{module}");
        }
        assert_eq!(version(Compat::V3_7).to_string(), env!("CARGO_PKG_VERSION"), "the version of the package");
    }
}

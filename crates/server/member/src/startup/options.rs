//! Completes the options that follow from the flags with what the disk and the other members say.

use super::{StartError, joining};
use ::peer::Dialing;
pub use config::member_options::{CATCH_UP_ENTRIES, SNAPSHOT_COUNT, node_config, version};
use config::{Config, Discovery, InitialCluster};
use datadir::boot::{BootError, BootOptions, InitialMember};
use datadir::joining::FirstStart;
use discovery::{Bootstrap, StubResolver};
use disk::Disk;
use std::hash::{BuildHasher, Hasher};
use std::sync::Arc;
use telemetry::logging;

/// The options of `datadir::boot`. Before a first start, this asks the other members about the cluster.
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
    match datadir::boot::refuse_lost_log(&disk, &config.data_dir, config.wal_dir.as_deref()) {
        // `open` waits until the lock is free.
        Ok(()) | Err(BootError::Locked { .. }) => {}
        Err(refusal) => return Err(refusal.into()),
    }
    let resolver = StubResolver::system()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let found = runtime.block_on(discovery::initial_cluster(config, &resolver))?;
    let options = options_in(config, disk, found)?;
    runtime.block_on(joining::consult_members(options, config.join_existing, dialing.clone(), &resolver))
}

/// The options of `datadir::boot` after `--join` has settled the first start.
pub fn joined(config: &Config, disk: Arc<dyn Disk>, start: FirstStart) -> Result<BootOptions, StartError> {
    let options = options_in(config, disk, Bootstrap { cluster: InitialCluster::new(), token: start.token })?;
    Ok(BootOptions { initial_cluster: start.members, join: start.existing, ..options })
}

/// The options for the cluster that was found.
fn options_in(config: &Config, disk: Arc<dyn Disk>, found: Bootstrap) -> Result<BootOptions, StartError> {
    let seed = std::hash::RandomState::new().build_hasher().finish();
    let options = config::member_options::boot_options(config, disk, seed).map_err(StartError::Options)?;
    let options = options.within_memory(memory_budget::own_work_bytes(os::memory::limit_bytes()));
    Ok(BootOptions {
        peer_urls: found.own_urls(config),
        initial_cluster: initial_members(found.cluster),
        initial_cluster_token: found.token,
        ..options
    })
}

fn initial_members(cluster: InitialCluster) -> Vec<InitialMember> {
    let member = |(name, urls): (String, Vec<config::Url>)| InitialMember {
        name,
        peer_urls: urls.iter().map(ToString::to_string).collect(),
    };
    cluster.into_iter().map(member).collect()
}

pub fn member_dir(config: &Config) -> wal::MemberDir {
    wal::MemberDir::new(&config.data_dir, config.wal_dir.as_deref())
}

/// Whether the member has started before.
pub fn has_log(config: &Config) -> bool {
    let names = std::fs::read_dir(config.wal_path()).into_iter().flatten().flatten().map(|entry| entry.file_name());
    names.into_iter().any(|name| name.to_string_lossy().ends_with(".wal"))
}

//! The cluster version that a data directory has reached, before it is opened.

use std::sync::Arc;

use disk::Disk;
use mvcc::Bucket;
use proto::raftpb::Entry;
use state::v2::{CLUSTER_PREFIX, Tree};
use state::{Command, Version};
use wal::MemberDir;

use super::skipped;

/// No release below this version can start on the directory. Changes no file.
///
/// A file that can't be read counts for nothing: the start reports or repairs it, and the other file has the version too.
pub fn stored_version(disk: &Arc<dyn Disk>, dir: &MemberDir) -> Option<Version> {
    let applied = skipped::applied_index(disk, &dir.db());
    let in_database = in_database(disk, dir).ok().flatten();
    let Ok((start, log)) = skipped::read_log(disk, dir, applied) else { return in_database };
    let in_snapshot = || Tree::from_json(&start.json).ok()?.view().cluster_version().ok()?;
    // The database lags behind the log.
    let in_entries = log.entries.iter().filter(|entry| entry.index > applied).filter_map(set_by).max();
    in_database.or_else(in_snapshot).max(in_entries)
}

fn in_database(disk: &Arc<dyn Disk>, dir: &MemberDir) -> mvcc::Result<Option<Version>> {
    let read_only = bolt::Options { read_only: true, ..bolt::Options::default() };
    let tx = bolt::Db::open(disk.clone(), &dir.db(), read_only)?.read();
    let Some(cluster) = tx.bucket(Bucket::Cluster.name().as_bytes())? else { return Ok(None) };
    Ok(cluster.get(Bucket::CLUSTER_VERSION)?.and_then(|text| str::from_utf8(&text).ok()?.parse().ok()))
}

fn set_by(entry: &Entry) -> Option<Version> {
    match state::command::decode(entry).ok()?.command {
        Command::ClusterVersionSet(set) => set.ver.parse().ok(),
        Command::V2(put) if put.path.strip_prefix(CLUSTER_PREFIX) == Some("/version") => put.val.parse().ok(),
        _ => None,
    }
}

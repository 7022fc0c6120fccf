//! `etcdutl migrate`: migrates the storage version of a database offline.

use std::path::Path;
use std::sync::Arc;

use disk::Disk;
use mvcc::{Bucket, MetaKey, Options, Store};
use proto::raftpb::Entry;
use state::Version;
use wal::{MemberDir, SnapFiles};

use super::companions::checksums_to_update;
use super::open::open_store;
use super::{ToolError, io_error};

/// The result of a migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MigrateResult {
    /// The storage already has the target version.
    Unneeded,
    Done {
        from: Version,
        /// Why the migration needed force.
        forced: Option<Obstacle>,
        /// The cluster version, if it is above the target: servers of the target version refuse to start.
        cluster: Option<Version>,
    },
}

/// An obstacle that prevents a migration unless it is forced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// The log contains entries that require this newer release.
    LogNeeds(Version),
    /// No release has the target version.
    UnknownTarget,
}

/// Migrates the storage of a data directory to `target`. A downgrade is refused if the log since the last snapshot
/// contains entries that require a newer release, unless `force` is set; `force` also allows a target that no release has.
/// As in etcd 3.7, an entry that sets a higher cluster version does not prevent a downgrade.
pub fn migrate(disk: Arc<dyn Disk>, data_dir: &Path, target: Version, force: bool) -> Result<MigrateResult, ToolError> {
    let target = target.minor_line();
    let dir = MemberDir::new(data_dir, None);
    let checksums_path = checksums_to_update(&disk, &dir);
    let mut store = open_store(&disk, &dir.db(), Options { checksums_path, loads_keys: false, ..Options::default() })?;
    let from = version_of(&store, &dir.db())?;
    let is_known = (Version::V3_5..=Version::V3_7).contains(&target);
    if !force && !is_known {
        return Err(ToolError::NoSuchTarget { target });
    }
    if from == target {
        return Ok(MigrateResult::Unneeded);
    }
    let (mut forced, mut cluster) = ((!is_known).then_some(Obstacle::UnknownTarget), None);
    if target < from {
        cluster = cluster_version(&store)?;
        match log_needs(&disk, &dir) {
            Ok(needs) => {
                cluster = cluster.max(Some(needs.start));
                match needs.entries {
                    entries if entries <= target => {}
                    entries if force => forced = Some(Obstacle::LogNeeds(entries)),
                    entries => return Err(ToolError::LogTooNew { needs: entries, target }),
                }
            }
            Err(_) if force => forced = Some(Obstacle::LogNeeds(from)),
            Err(error) => return Err(error),
        }
    }
    let key = (target >= Version::V3_6).then(|| target.to_string());
    store.migrate_storage(key.as_deref());
    if let Some(job) = store.seal(u64::MAX) {
        let committed = job.run()?;
        store.committed(committed);
    }
    Ok(MigrateResult::Done { from, forced, cluster: cluster.filter(|version| *version > target) })
}

/// Makes a database without a log one that the release `target` can restore. Returns its length.
pub fn convert_database(disk: &Arc<dyn Disk>, path: &Path, target: Version) -> Result<u64, ToolError> {
    let options = Options { write_term: target >= Version::V3_5, loads_keys: false, ..Options::default() };
    let mut store = open_store(disk, path, options)?;
    store.migrate_storage((target >= Version::V3_6).then(|| target.minor_line().to_string()).as_deref());
    let mut edit = store.offline();
    // The new cluster decides its own version.
    edit.clear(Bucket::Cluster)?;
    if target < Version::V3_5 {
        [MetaKey::Term, MetaKey::ConfState].into_iter().for_each(|key| edit.delete_raw(Bucket::Meta, key.bytes()));
    }
    if let Some(job) = store.seal(u64::MAX) {
        let committed = job.run()?;
        store.committed(committed);
    }
    Ok(store.stats().size)
}

fn cluster_version(store: &Store) -> Result<Option<Version>, ToolError> {
    let text = store.image().get(Bucket::Cluster, Bucket::CLUSTER_VERSION)?;
    // A value that is not a valid version does not prevent a server from starting.
    Ok(text.and_then(|text| String::from_utf8_lossy(&text).parse().ok()).map(Version::minor_line))
}

fn version_of(store: &Store, path: &Path) -> Result<Version, ToolError> {
    let Some(text) = store.image().get(Bucket::Meta, MetaKey::StorageVersion.bytes())? else {
        return if store.image().applied().term == 0 { Err(ToolError::NoStorageVersion) } else { Ok(Version::V3_5) };
    };
    let text = String::from_utf8_lossy(&text).into_owned();
    let unknown =
        || ToolError::InvalidDatabase { path: path.to_owned(), reason: format!("unknown storage version {text:?}") };
    text.parse().map(|version: Version| version.minor_line()).map_err(|_| unknown())
}

/// The newest releases that the log since the last snapshot requires: to read its entries, and to start from it.
struct Needs {
    entries: Version,
    start: Version,
}

fn log_needs(disk: &Arc<dyn Disk>, dir: &MemberDir) -> Result<Needs, ToolError> {
    if !wal::exists(disk.as_ref(), dir.wal()).map_err(io_error("cannot list", dir.wal()))? {
        return Err(ToolError::NoLog { dir: dir.wal().to_owned() });
    }
    let files = SnapFiles::new(disk.clone(), &dir.snap());
    let (_, contents) = files.read_log(dir.wal(), |at| wal::read_all(disk.as_ref(), dir.wal(), at))?;
    let newest = |needs: fn(&Entry) -> Version| contents.entries.iter().map(needs).max().unwrap_or(Version::V3_0);
    Ok(Needs {
        entries: newest(state::versions::required_version),
        start: newest(state::versions::required_start_version),
    })
}

//! Opening a data directory: bootstrap of a new member, restart on a directory of etcd or Quorate, and
//! `--force-new-cluster`.
//!
//! The log decides: if there is one, the member restarts and ignores the initial cluster; otherwise it is new.

mod bootstrap;
mod database;
mod decision;
mod error;
mod facts;
mod force_new;
pub mod foreign;
mod join;
mod last_known;
mod leftovers;
mod restart;
pub(crate) mod skipped;
pub mod stale;
mod stored_version;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use disk::Disk;
use node::applier::{ApplierOptions, BatchIntervals, initial_report};
use node::{
    Applier, Config, InitialLog, LogReader, LogWriter, Node, NodeInit, Now, Purger, RequestIds, SnapshotReceiver,
};
use proto::raftpb::HardState;
use state::members::Member;
use state::quota::Quota;
use state::{State, StateOptions, StateReader};
use wal::{LogStart, MemberDir, SnapFiles, Wal};

pub use self::bootstrap::NewCluster;
pub(crate) use self::bootstrap::{bootstrap_entries, find_own_member, initial_members};
pub use self::database::refuse_lost_log;
pub(crate) use self::decision::RESTORED_TERM;
pub use self::error::BootError;
pub use self::facts::has_replaced_tail;
pub use self::join::{ExistingCluster, JoinedCluster};
pub use self::last_known::{LastKnown, members_of_log};
pub use self::leftovers::{DbFault, Leftover, LogCoverage};
pub use self::stored_version::stored_version;

/// Up to this size, it costs a compaction little to read the whole store, so it remembers its hash as in etcd.
pub const HASHED_BYTES_MAX_DEFAULT: u64 = 256 << 20;
/// The lowest limit for unwritten changes. With a lower one, each commit would block the applier.
const UNWRITTEN_BYTES_MIN: usize = 4 << 20;

/// A member of the initial cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InitialMember {
    pub name: String,
    pub peer_urls: Vec<String>,
}

/// How to start a member, and its directories.
#[derive(Clone)]
pub struct BootOptions {
    pub disk: Arc<dyn Disk>,
    pub data_dir: PathBuf,
    /// `--wal-dir`; defaults to `member/wal` in the data directory.
    pub wal_dir: Option<PathBuf>,
    pub node: Config,
    /// `--initial-cluster`; only used if there is no log yet. Names may repeat.
    pub initial_cluster: Vec<InitialMember>,
    pub initial_cluster_token: String,
    /// `--initial-advertise-peer-urls`.
    pub peer_urls: Vec<String>,
    /// If the member joins an existing cluster (`--initial-cluster-state existing`): what its members report. Only
    /// used if there is no log yet.
    pub join: Option<ExistingCluster>,
    pub force_new_cluster: bool,
    /// `--quota-backend-bytes`: 0 is the default, a negative number disables the quota.
    pub quota_backend_bytes: i64,
    /// `--backend-batch-interval`: 0 is the default.
    pub backend_batch_interval: Duration,
    pub backend_batch_limit: usize,
    pub backend_cache_bytes: usize,
    /// See [`mvcc::Options::index_changes_min`]. Only tests change it.
    pub index_changes_min: u64,
    /// Records that a compaction sweeps in a batch, and the pause after it. Large batches and their pauses are
    /// divided.
    pub compaction_batch_limit: usize,
    pub compaction_sleep: Duration,
    /// See [`ApplierOptions::hashed_bytes_max`].
    pub hashed_bytes_max: Option<u64>,
    /// Log segments and snapshot files to keep; 0 keeps all.
    pub wals_max: usize,
    pub snapshots_max: usize,
    /// Size at which the log starts a new segment. Only tests change it.
    pub wal_segment_bytes: u64,
    /// `--unsafe-no-fsync`.
    pub unsafe_no_fsync: bool,
    /// Seed for all randomness of the member (election timeouts).
    pub seed: u64,
}

impl BootOptions {
    /// Shrinks the log in memory, the unwritten changes and the cache in proportion, if together they exceed this.
    pub fn within_memory(mut self, bytes: usize) -> BootOptions {
        let usual = 2 * self.node.log_bytes_max + self.backend_cache_bytes;
        let share = |part: usize| (part as u128 * bytes.min(usual) as u128 / usual as u128) as usize;
        self.backend_cache_bytes = share(self.backend_cache_bytes);
        self.node.log_bytes_max = share(self.node.log_bytes_max);
        self
    }

    /// etcd's defaults for a single member with these peer URLs.
    pub fn new(disk: Arc<dyn Disk>, data_dir: impl Into<PathBuf>, node: Config, peer_urls: Vec<String>) -> Self {
        Self {
            disk,
            data_dir: data_dir.into(),
            wal_dir: None,
            initial_cluster: vec![InitialMember { name: node.name.clone(), peer_urls: peer_urls.clone() }],
            node,
            initial_cluster_token: "etcd-cluster".into(),
            peer_urls,
            join: None,
            force_new_cluster: false,
            quota_backend_bytes: 0,
            backend_batch_interval: Duration::ZERO,
            backend_batch_limit: 10_000,
            backend_cache_bytes: 64 << 20,
            index_changes_min: mvcc::INDEX_CHANGES_MIN_DEFAULT,
            compaction_batch_limit: 1000,
            hashed_bytes_max: Some(HASHED_BYTES_MAX_DEFAULT),
            compaction_sleep: Duration::from_millis(10),
            wals_max: 5,
            snapshots_max: 5,
            wal_segment_bytes: wal::SEGMENT_BYTES,
            unsafe_no_fsync: false,
            seed: 0,
        }
    }

    fn state_options(&self, dir: &MemberDir, member_id: u64) -> StateOptions {
        StateOptions {
            compat_version: self.node.compat.minor_line(),
            quota: Quota::from_flag(self.quota_backend_bytes),
            lease_checkpoint_persist: self.node.lease_checkpoint_persist,
            cache_bytes: self.backend_cache_bytes,
            // The unwritten changes come from the entries that the log holds in memory, so they get the same limit.
            unwritten_bytes_max: self.node.log_bytes_max.max(UNWRITTEN_BYTES_MIN),
            checksums_path: Some(dir.checksums()),
            index_path: Some(dir.key_index()),
            index_changes_min: self.index_changes_min,
            ..StateOptions::new(self.disk.clone(), dir.db(), member_id)
        }
    }
}

/// A member that is ready to run.
pub struct BootedMember {
    pub node: Node,
    pub log_writer: LogWriter,
    pub log_reader: LogReader,
    pub applier: Applier,
    pub purger: Purger,
    pub reader: StateReader,
    pub ids: Arc<RequestIds>,
    pub member_id: u64,
    pub cluster_id: u64,
    /// Whether the member is new, because there was no log.
    pub fresh: bool,
    /// The members of the joined cluster, including this one. Messages can be sent to them before the log contains the
    /// membership.
    pub remotes: Vec<Member>,
    /// Receives databases from the leader.
    pub snapshot_receiver: SnapshotReceiver,
    /// The directories of the member.
    pub dir: MemberDir,
    /// Notes for the operator, in the order in which they occurred.
    pub notes: Vec<BootNote>,
    /// This member as the log has added it, if the database does not have it yet.
    only_in_log: Option<Member>,
}

impl BootedMember {
    /// This member as its own files list it. A member that has just joined may not be in them yet.
    pub fn listed_member(&self) -> Result<Option<Member>, BootError> {
        let stored = self.reader.view().stored_member(self.member_id).map_err(BootError::State)?;
        Ok(stored.or_else(|| self.only_in_log.clone()))
    }
}

/// An observation that did not prevent the start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BootNote {
    /// Other users can access a directory.
    OpenMode { path: PathBuf, mode: u32 },
    /// A leftover of an earlier process was removed.
    Removed { path: PathBuf },
    /// An unreadable snapshot file was renamed.
    BrokenSnapshot { path: PathBuf, reason: String },
    /// An unknown file in the directory of the log.
    IgnoredInLog { name: String },
    /// An unknown file in the directory of snapshots.
    IgnoredInSnapshots { name: String },
    /// An incomplete record was truncated from the log; a copy was kept.
    Repaired { file: PathBuf, offset: u64, broken: PathBuf },
    /// The database received with a snapshot was installed.
    InstalledDb { index: u64 },
    /// The database is missing and is rebuilt from the log, which contains all entries.
    RebuildsDb { path: PathBuf },
    /// One of Quorate's own files was removed, because it described files that have been replaced.
    Stale { path: PathBuf },
    /// The member continues from its database, although the log ends before the database's last entry.
    SkippedEntries { last_index: u64, consistent_index: u64 },
    /// The log ends before an entry that this member has committed. It is a copy, which may be older on purpose, or the
    /// start is forced.
    OlderLog { last_index: u64, commit: u64 },
    /// Uncommitted entries were dropped to form a new cluster.
    Discarded { entries: u64 },
}

/// The opened or newly created files.
struct OpenedMember {
    member_id: u64,
    cluster_id: u64,
    wal: Wal,
    hard_state: HardState,
    log: InitialLog,
    /// The index of the newest snapshot on disk. The log may begin later.
    snapshot_index: u64,
    state: State,
    state_options: StateOptions,
    fresh: bool,
}

/// Opens or creates the data directory and builds the member. Blocks on the disk.
pub fn boot(options: BootOptions, now: Now) -> Result<BootedMember, BootError> {
    let dir = MemberDir::new(&options.data_dir, options.wal_dir.as_deref());
    database::refuse_unfinished(options.disk.as_ref(), &options.data_dir)?;
    let prepared = dir.prepare(options.disk.as_ref())?;
    let modes = prepared.open_modes.into_iter().map(|(path, mode)| BootNote::OpenMode { path, mode });
    let mut notes: Vec<BootNote> =
        modes.chain(prepared.removed.into_iter().map(|path| BootNote::Removed { path })).collect();
    let has_log = wal::exists(options.disk.as_ref(), dir.wal()).map_err(|source| BootError::Io {
        what: "cannot list",
        path: dir.wal().to_owned(),
        source,
    })?;
    let unix_secs = now.unix_millis / 1000;
    stale::remove_temp_files(options.disk.as_ref(), &dir);
    node::replacement::make_room(options.disk.as_ref(), &dir, unix_secs);
    if !has_log {
        refuse_lost_log(&options.disk, &options.data_dir, options.wal_dir.as_deref())?;
        stale::forget_member(options.disk.as_ref(), &dir, &mut notes)?;
    }
    let found = match &options.join {
        _ if has_log => restart::restart(&options, &dir, unix_secs, &mut notes)?,
        Some(existing) => join::join(&options, &dir, existing)?,
        None => bootstrap::bootstrap(&options, &dir)?,
    };
    assemble(options, dir, found, notes, now)
}

fn assemble(
    options: BootOptions,
    dir: MemberDir,
    found: OpenedMember,
    notes: Vec<BootNote>,
    now: Now,
) -> Result<BootedMember, BootError> {
    let OpenedMember { member_id, cluster_id, wal, hard_state, log, snapshot_index, state, state_options, fresh } =
        found;
    let ids = Arc::new(RequestIds::new(member_id, now.unix_millis));
    let reader = state.reader();
    let only_in_log = match reader.view().stored_member(member_id) {
        Ok(None) => members_of_log(&LogStart::default(), &log.entries).into_iter().find(|it| it.id == member_id),
        _ => None,
    };
    let applied = initial_report(&state, log.index, log.term);
    let joined = options.join.filter(|_| fresh);
    let snap_files = SnapFiles::new(options.disk.clone(), &dir.snap());
    let durable_commit = hard_state.commit;
    let request_timeout = options.node.request_timeout();
    let release = options.node.compat;
    let learners_max = options.node.learners_max;
    let (snapshot_count, snapshot_bytes) = (options.node.snapshot_count, options.node.log_bytes_max);
    let snapshot_receiver = SnapshotReceiver::new(options.disk.clone(), dir.clone());
    let start = NodeInit {
        id: member_id,
        config: options.node,
        ids: ids.clone(),
        claims: snapshot_receiver.claims().clone(),
        log,
        hard_state,
        applied,
        snapshot_index,
        seed: options.seed,
    };
    tracing::info!(index = state.consistent().index, "restore consistentIndex");
    tracing::info!("bootstrapping raft");
    let node = Node::new(start, now).map_err(BootError::Log)?;
    let applier_options = ApplierOptions {
        release,
        learners_max,
        ids: ids.clone(),
        state: state_options,
        dir: dir.clone(),
        claims: snapshot_receiver.claims().clone(),
        snap_files: Arc::new(SnapFiles::new(options.disk.clone(), &dir.snap())),
        batch_intervals: BatchIntervals::from_flag(options.backend_batch_interval),
        batch_limit: options.backend_batch_limit,
        compaction_batch_limit: options.compaction_batch_limit,
        hashed_bytes_max: options.hashed_bytes_max,
        compaction_sleep: options.compaction_sleep,
        snapshot_count,
        snapshot_bytes,
        request_timeout,
    };
    let identity = proto::etcdserverpb::Metadata { node_id: member_id, cluster_id };
    let mark = wal::CommitMark::open(options.disk.clone(), dir.clone(), identity, durable_commit, wal.last_index());
    Ok(BootedMember {
        node,
        log_writer: LogWriter::new(
            wal,
            snap_files,
            mark,
            durable_commit,
            options.wal_segment_bytes,
            options.unsafe_no_fsync,
        ),
        applier: Applier::new(state, applier_options, snapshot_index, durable_commit, now),
        log_reader: LogReader::new(options.disk.clone(), dir.wal().to_owned()),
        purger: Purger {
            disk: options.disk,
            dir: dir.clone(),
            wals_max: options.wals_max,
            snapshots_max: options.snapshots_max,
            segment_bytes: options.wal_segment_bytes,
        },
        reader,
        ids,
        member_id,
        cluster_id,
        fresh,
        remotes: joined.map(|existing| existing.members).unwrap_or_default(),
        snapshot_receiver,
        dir,
        notes,
        only_in_log,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn options(log_bytes_max: usize) -> BootOptions {
        let node = Config { log_bytes_max, lease_checkpoint_persist: true, ..Config::default() };
        BootOptions::new(Arc::new(disk::MemDisk::new(1)), "/data", node, Vec::new())
    }

    /// The log counts twice, because the unwritten changes take as much.
    #[test]
    fn a_memory_limit_shrinks_the_log_and_the_cache_in_proportion() {
        let shares = [5000, 1000, 500, 100].map(|bytes| {
            let limited = BootOptions { backend_cache_bytes: 400, ..options(300) }.within_memory(bytes);
            (limited.node.log_bytes_max, limited.backend_cache_bytes)
        });
        assert_eq!(shares, [(300, 400), (300, 400), (150, 200), (30, 40)]);
    }

    #[test]
    fn the_state_obeys_the_flags_but_keeps_room_for_unwritten_changes() {
        let dir = MemberDir::new("/data".as_ref(), None);
        for (log_bytes_max, unwritten_bytes_max) in [(1000, 4 * 1024 * 1024), (9_000_000, 9_000_000)] {
            let flags = BootOptions {
                quota_backend_bytes: 7,
                backend_cache_bytes: 8,
                index_changes_min: 9,
                ..options(log_bytes_max)
            };
            let state = flags.state_options(&dir, 1);
            assert_eq!((state.quota, state.cache_bytes, state.index_changes_min), (Quota::Bytes(7), 8, 9));
            assert_eq!((state.index_path, state.lease_checkpoint_persist), (Some(dir.key_index()), true));
            assert_eq!(state.unwritten_bytes_max, unwritten_bytes_max);
        }
    }
}

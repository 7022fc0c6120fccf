//! Commands on the files of stopped members. `etcdutl` has all of them, `etcdctl` some, as in releases up to 3.5.

pub mod backup;
mod snapshot_restore;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use cli::exit::Exit;
use cli::{Invocation, TypedFlag, Values};
use datadir::boot::InitialMember;
use datadir::restore::{self, Bump, DbSize, MemberDir, RestoreOptions, ToolError};
use disk::{Disk, RealDisk};
use gotext::human_bytes;

use crate::dns::have_same_addresses;
use crate::log;
use crate::print::{FileHash, Format, Output, Printer, SnapshotStatus, WRITE_OUT};

pub use snapshot_restore::{RESTORE_FLAGS, snapshot_restore};

const CALLER: &str = "ctl/offline.rs";
const LOCK_PAUSE: Duration = Duration::from_millis(50);

pub const TIMEOUT: TypedFlag<Duration> =
    TypedFlag::new("timeout", "10s", "how long to wait for the lock on the database file (0 means forever)");
pub const HASH_REV: TypedFlag<i64> = TypedFlag::new("rev", "0", "hash up to this revision (0 means the latest)");

cli::flags! {
    /// The flags that describe a member of a new cluster.
    pub CLUSTER_FLAGS:
    DATA_DIR: String = "data-dir", "", "path of the data directory to create (default \"<name>.etcd\")";
    WAL_DIR: String = "wal-dir", "", "path of the WAL directory to create (default: inside the data directory)";
    NAME: String = "name", "default", "human-readable name of this member";
    INITIAL_CLUSTER: String = "initial-cluster", "default=http://localhost:2380", "members of the new cluster";
    INITIAL_CLUSTER_TOKEN: String = "initial-cluster-token", "etcd-cluster", "token of the new cluster";
    INITIAL_ADVERTISE_PEER_URLS: String = "initial-advertise-peer-urls", "http://localhost:2380",
        "this member's peer URLs";
}

/// `snapshot status <file>`
pub fn snapshot_status(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() != 1 {
        return Err(Exit::bad_args("snapshot status requires exactly one argument"));
    }
    let path = invocation.file(0);
    // Check this before the format: the exit codes differ, and scripts depend on the one for a missing file.
    let missing = |error| Exit::error(format!("stat {}: {}", path.display(), cli::io_error_reason(&error)));
    disk().metadata(&path).map_err(missing)?;
    let printer = printer(invocation)?;
    let status = restore::status(disk(), &path).map_err(tool_error)?;
    warn_of_lag(&path);
    let figures = SnapshotStatus {
        hash: status.hash,
        revision: status.revision,
        total_keys: status.total_keys,
        total_size: status.total_size,
        version: status.version,
    };
    printer.print(&Output::SnapshotStatus(&figures))
}

/// The revision of a snapshot file, without reading all of it.
pub fn revision_of(path: &Path) -> Result<i64, ToolError> {
    restore::revision_of(&disk(), path)
}

/// For a command that reads only the database, although the log beside it may have more.
fn warn_of_lag(db: &Path) {
    if let Some(text) = restore::lag_of(&disk(), db) {
        log::console("warn", CALLER, &text, &[("path", db.display().to_string().into())]);
    }
}

/// The options of [`CLUSTER_FLAGS`], without a snapshot file and without raising the revision.
pub fn cluster_options(flags: &Values) -> Result<RestoreOptions, Exit> {
    let name = flags.get(NAME).to_owned();
    let data_dir = match flags.get(DATA_DIR) {
        "" => PathBuf::from(format!("{name}.etcd")),
        dir => PathBuf::from(dir),
    };
    let initial_cluster = cluster(flags.get(INITIAL_CLUSTER))?;
    let advertised = peer_urls(flags.get(INITIAL_ADVERTISE_PEER_URLS))?;
    // All members must derive the IDs from the same text, which is that of the initial cluster.
    let peer_urls = match initial_cluster.iter().find(|member| member.name == name) {
        Some(own) if have_same_addresses(&own.peer_urls, &advertised) => own.peer_urls.clone(),
        Some(_) | None => advertised,
    };
    Ok(RestoreOptions {
        disk: disk(),
        snapshot: PathBuf::new(),
        wal_dir: Some(flags.get(WAL_DIR)).filter(|dir| !dir.is_empty()).map(PathBuf::from),
        initial_cluster,
        initial_cluster_token: flags.get(INITIAL_CLUSTER_TOKEN).to_owned(),
        peer_urls,
        skip_hash_check: false,
        bump: Bump::None,
        name,
        data_dir,
    })
}

/// Parses `url,...`.
fn peer_urls(list: &str) -> Result<Vec<String>, Exit> {
    Ok(usertext::parse_url_list(list).map_err(Exit::error)?.iter().map(ToString::to_string).collect())
}

/// Parses `name=url,...` into members, sorted by name.
fn cluster(list: &str) -> Result<Vec<InitialMember>, Exit> {
    let named = usertext::parse_named_urls(list).map_err(Exit::error)?;
    let member = |(name, urls): (String, Vec<gotext::Url>)| InitialMember {
        name,
        peer_urls: urls.iter().map(ToString::to_string).collect(),
    };
    Ok(named.into_iter().map(member).collect())
}

/// `hashkv <file>`
pub fn hash_kv(invocation: &Invocation) -> Result<(), Exit> {
    let printer = printer(invocation)?;
    let (path, revision) = (invocation.file(0), invocation.flags.get(HASH_REV));
    let hash = retry_while_locked(lock_timeout(invocation), || restore::hash_kv(disk(), &path, revision));
    let hash = hash.map_err(|error| match error {
        // etcd's message has no prefix here, because there is no server.
        ToolError::Store(error) if error.client().is_some() => {
            Exit::error(error.to_string().trim_start_matches("etcdserver: "))
        }
        other => tool_error(other),
    })?;
    warn_of_lag(&path);
    let hash = FileHash { hash: hash.hash, hash_revision: hash.hash_revision, compact_revision: hash.compact_revision };
    printer.print(&Output::FileHash(&hash))
}

/// How long to wait for the lock on a file; `None` means forever.
pub fn lock_timeout(invocation: &Invocation) -> Option<Duration> {
    Some(invocation.flags.get(TIMEOUT)).filter(|timeout| !timeout.is_zero())
}

fn size_fields(size: DbSize) -> [(&'static str, log::Field); 4] {
    let number = |bytes| i64::try_from(bytes).unwrap_or(i64::MAX).into();
    [
        ("current-db-size-bytes", number(size.bytes)),
        ("current-db-size", human_bytes(size.bytes).into()),
        ("current-db-size-in-use-bytes", number(size.in_use)),
        ("current-db-size-in-use", human_bytes(size.in_use).into()),
    ]
}

/// `defrag --data-dir <dir>`. Waits up to `timeout` while another process holds the file.
pub fn defragment(data_dir: &str, timeout: Option<Duration>) -> Result<(), Exit> {
    let dir = Path::new(data_dir);
    let path = || ("path", MemberDir::new(dir, None).db().display().to_string().into());
    let begins = |size: DbSize| {
        let [bytes, text, in_use, in_use_text] = size_fields(size);
        log::console("info", CALLER, "defragmenting", &[path(), bytes, text, in_use, in_use_text]);
    };
    let begun = Instant::now();
    let (before, after) =
        retry_while_locked(timeout, || restore::defragment(disk(), dir, begins)).map_err(|error| {
            Exit::error(format!(
                "Failed to defragment etcd data[{data_dir}] ({})",
                tool_error(error).message.unwrap_or_default()
            ))
        })?;
    let difference = |after: u64, before: u64| (after as i64 - before as i64).into();
    let [bytes, text, in_use, in_use_text] = size_fields(after);
    let took = gotext::format_duration(begun.elapsed().as_nanos() as i128);
    let fields = [
        path(),
        ("current-db-size-bytes-diff", difference(after.bytes, before.bytes)),
        bytes,
        text,
        ("current-db-size-in-use-bytes-diff", difference(after.in_use, before.in_use)),
        in_use,
        in_use_text,
        ("took", took.into()),
    ];
    log::console("info", CALLER, "finished defragmenting directory", &fields);
    Ok(())
}

/// Repeats `work` while another process holds the file, for up to `timeout`.
pub fn retry_while_locked<T>(
    timeout: Option<Duration>,
    mut work: impl FnMut() -> Result<T, ToolError>,
) -> Result<T, ToolError> {
    let begun = Instant::now();
    loop {
        match work() {
            Err(error) if is_locked(&error) && timeout.is_none_or(|timeout| begun.elapsed() < timeout) => {
                std::thread::sleep(LOCK_PAUSE);
            }
            other => return other,
        }
    }
}

pub fn is_locked(error: &ToolError) -> bool {
    matches!(error, ToolError::Locked { .. })
}

pub fn disk() -> Arc<dyn Disk> {
    Arc::new(RealDisk)
}

fn printer(invocation: &Invocation) -> Result<Printer, Exit> {
    Ok(Printer { format: Format::parse(invocation.flags.get(WRITE_OUT))?, hex: false, values_only: false })
}

/// Converts an error of an offline tool to etcd's message.
pub fn tool_error(error: ToolError) -> Exit {
    if is_locked(&error) {
        return Exit::error("failed to open database: timeout (another process holds the file)");
    }
    Exit::error(match error {
        ToolError::Io { what, path, source } => {
            format!("{} {}: {}", what.trim_start_matches("cannot "), path.display(), cli::io_error_reason(&source))
        }
        ToolError::WrongChecksum { expected, got } => {
            format!("expected sha256 {}, got {}", numbers(&expected), numbers(&got))
        }
        other => other.to_string(),
    })
}

fn numbers(bytes: &[u8]) -> String {
    let shown: Vec<String> = bytes.iter().map(ToString::to_string).collect();
    format!("[{}]", shown.join(" "))
}

//! What `archive restore` and `recover` create from a database: the directory of a member, or a snapshot file.

use std::path::{Path, PathBuf};

use cli::exit::Exit;
use cli::{TypedFlag, Values};
use ctl_common::offline::{self, CLUSTER_FLAGS};
use datadir::restore::{self, Bump, RestoreOptions, ToolError};

pub const SNAPSHOT_FILE: TypedFlag<String> =
    TypedFlag::new("snapshot-file", "", "path of a snapshot file to create in place of a data directory");

pub enum Output {
    Directory(RestoreOptions),
    SnapshotFile(PathBuf),
}

/// Gives the errors of the offline tools their usual text.
struct Failure(Exit);

impl From<ToolError> for Failure {
    fn from(error: ToolError) -> Failure {
        Failure(offline::tool_error(error))
    }
}

impl Output {
    /// Reads [`SNAPSHOT_FILE`] and [`CLUSTER_FLAGS`].
    pub fn read(flags: &Values) -> Result<Output, Exit> {
        if !flags.is_given(SNAPSHOT_FILE) {
            return offline::cluster_options(flags).map(Output::Directory);
        }
        if let Some(flag) = CLUSTER_FLAGS.iter().find(|flag| flags.given_text(flag).is_some()) {
            return Err(Exit::bad_args(format!("--snapshot-file and --{} cannot be combined", flag.name)));
        }
        match Path::new(flags.get(SNAPSHOT_FILE)) {
            path if path.as_os_str().is_empty() => Err(Exit::bad_args("--snapshot-file needs a path")),
            path if path.is_dir() => Err(Exit::bad_args(format!("--snapshot-file: {} is a directory", path.display()))),
            path => Ok(Output::SnapshotFile(path.to_owned())),
        }
    }

    pub fn path(&self) -> &Path {
        match self {
            Output::Directory(options) => &options.data_dir,
            Output::SnapshotFile(path) => path,
        }
    }

    /// The number of members in the new cluster. A file makes no cluster yet, and has 0.
    pub fn member_count(&self) -> usize {
        match self {
            Output::Directory(options) => options.initial_cluster.len(),
            Output::SnapshotFile(_) => 0,
        }
    }

    /// Fails if the directory can't be created, and changes nothing. Returns the id of the new cluster.
    pub fn check(&self) -> Result<Option<u64>, Exit> {
        match self {
            Output::Directory(options) => restore::check_restore(options).map(Some).map_err(offline::tool_error),
            Output::SnapshotFile(_) => Ok(None),
        }
    }

    /// `write_db` creates the database at the given path. A failure leaves nothing that would hinder another attempt.
    pub fn create(&self, bump: Bump, write_db: impl FnOnce(&Path) -> Result<(), Exit>) -> Result<(), Exit> {
        let write_db = |db: &Path| write_db(db).map_err(Failure);
        let created = match self {
            Output::Directory(options) => {
                restore::restore_with(&RestoreOptions { bump, ..options.clone() }, write_db).map(drop)
            }
            Output::SnapshotFile(path) => restore::create_snapshot_file(&offline::disk(), path, bump, write_db),
        };
        created.map_err(|Failure(exit)| exit)
    }
}

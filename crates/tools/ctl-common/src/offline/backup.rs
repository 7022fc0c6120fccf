//! `backup`: copies the data directory of a member.

use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, TypedFlag};
use datadir::restore::{self, BackupOptions, MemberDir, OmittedEntries};

use crate::offline::{disk, is_locked, retry_while_locked, tool_error};

/// How long to wait for the lock before a message is printed.
const SILENT_WAIT: Duration = Duration::from_secs(1);

cli::flags! {
    pub FLAGS:
    DATA_DIR: String = "data-dir", "", "data directory of the member", required();
    WAL_DIR: String = "wal-dir", "", "WAL directory of the member, if it is a separate one";
    BACKUP_DIR: String = "backup-dir", "", "data directory to create", required();
    BACKUP_WAL_DIR: String = "backup-wal-dir", "", "separate WAL directory to create";
    WITH_V3: bool = "with-v3", "false", "also copy the v3 keys; required if there are no others; waits until the member has stopped";
    BUMP_REVISION: u64 = "bump-revision", "1000000000",
        "number to add to the v3 revision, which is then marked as compacted; 0 keeps the revision and the history";
}

pub const COMMAND: Command = Command {
    name: "backup",
    short: "copy the data directory of a member",
    long: "The copy contains the v2 keys, and with --with-v3 also the v3 keys. Start a new cluster from it with:\netcd \
           --data-dir <backup-dir> --force-new-cluster",
    flags: FLAGS,
    args: PositionalArgs::AtMost(0),
    run: Some(run),
    ..Command::DEFAULT
};

/// Also runs `etcdutl backup`, a command of etcd 3.5.
pub fn run(invocation: &Invocation) -> Result<(), Exit> {
    let path =
        |typed: TypedFlag<String>| Some(invocation.flags.get(typed)).filter(|path| !path.is_empty()).map(PathBuf::from);
    let needed =
        |typed: TypedFlag<String>| path(typed).ok_or_else(|| Exit::error(format!("--{} is required", typed.flag.name)));
    let bump_revision = i64::try_from(invocation.flags.get(BUMP_REVISION));
    let options = BackupOptions {
        disk: disk(),
        data_dir: needed(DATA_DIR)?,
        wal_dir: path(WAL_DIR),
        backup_dir: needed(BACKUP_DIR)?,
        backup_wal_dir: path(BACKUP_WAL_DIR),
        with_v3: invocation.flags.get(WITH_V3),
        may_be_empty: invocation.flags.is_given(WITH_V3),
        bump_revision: bump_revision.map_err(|_| Exit::bad_args("--bump-revision is too large"))?,
        node_id: new_id(),
        cluster_id: new_id(),
    };
    let result = match retry_while_locked(Some(SILENT_WAIT), || restore::backup(&options)) {
        Err(error) if is_locked(&error) => {
            cli::errln!("waiting to acquire lock on {}", MemberDir::new(&options.data_dir, None).db().display());
            retry_while_locked(None, || restore::backup(&options))
        }
        result => result,
    };
    report_omitted(result.map_err(tool_error)?);
    Ok(())
}

fn report_omitted(omitted: OmittedEntries) {
    let OmittedEntries { conf_changes, attributes, v3 } = omitted;
    for (count, what) in [(conf_changes, "membership changes"), (attributes, "member attributes"), (v3, "v3 requests")]
    {
        if count > 0 {
            cli::errln!("omitted from the log: {count} {what}");
        }
    }
}

/// A random id; not 0, which means that there is none.
fn new_id() -> u64 {
    RandomState::new().hash_one(SystemTime::now()).max(1)
}

//! `archive restore`

use std::path::Path;

use archive::{Archive, Position, Target, Workspace};
use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, TypedFlag, Values, print};
use ctl_common::archive::progress::ProgressLine;
use ctl_common::archive::{KEY_COMMAND, KEY_FILE, TargetFlags, counted};
use ctl_common::offline::{
    self, DATA_DIR, INITIAL_ADVERTISE_PEER_URLS, INITIAL_CLUSTER, INITIAL_CLUSTER_TOKEN, NAME, WAL_DIR,
};
use datadir::restore::{self, Bump};
use serde_json::json;
use state::Version;

use super::list::described;
use super::raise::{BUMP_REVISION, Raise};
use crate::output::{Output, SNAPSHOT_FILE};

pub const TO_REVISION: TypedFlag<i64> = TypedFlag::new("to-revision", "0", "revision to restore (default: the newest)");
pub const TO_TIME: TypedFlag<String> =
    TypedFlag::new("to-time", "", "time to restore, such as 2026-03-01T14:30:00Z or \"10m ago\" (default: the newest)");

cli::flags! {
    FLAGS:
    DATA_DIR;
    WAL_DIR;
    NAME;
    INITIAL_CLUSTER;
    INITIAL_CLUSTER_TOKEN;
    INITIAL_ADVERTISE_PEER_URLS;
    SNAPSHOT_FILE;
    TO_REVISION;
    TO_TIME;
    BUMP_REVISION;
    FOR_VERSION: String = "for-version", "", "release of etcd that will restore --snapshot-file: 3.4, 3.5, 3.6 or 3.7";
    MARK_COMPACTED: bool = "mark-compacted", "false",
        "has no effect, because a raised revision is always marked as compacted";
    KEY_FILE;
    KEY_COMMAND;
}

const TO: TargetFlags = TargetFlags { revision: TO_REVISION, time: TO_TIME };

pub const COMMAND: Command = Command {
    name: "restore",
    args_usage: "<url> --data-dir {output dir} [options]",
    short: "Restores the newest state, a revision or a moment",
    long: "Restores the newest state, a revision or a moment, to a new data directory or to a snapshot file.\n\n\
           Clients may have seen revisions that the restored state lacks. So the command raises the revision far above the\n\
           newest one in the archive, and marks it as compacted. Watchers then read everything again.",
    example: concat!(
        "  @NAME@ archive restore s3://backups/etcd --data-dir restored.etcd --to-time \"10m ago\"\n",
        "  # for one of three members; run it for each of them, with the same revision\n",
        "  @NAME@ archive restore s3://backups/etcd --to-revision 4711 --name m1 --data-dir m1.etcd \\\n",
        "    --initial-cluster-token restored \\\n",
        "    --initial-cluster m1=http://10.0.0.1:2380,m2=http://10.0.0.2:2380,m3=http://10.0.0.3:2380 \\\n",
        "    --initial-advertise-peer-urls http://10.0.0.1:2380\n",
        "  # a file that `snapshot restore` of Quorate or etcd can read\n",
        "  @NAME@ archive restore s3://backups/etcd --snapshot-file backup.db",
    ),
    flags: FLAGS,
    args: PositionalArgs::Exactly(1),
    run: Some(run),
    ..Command::DEFAULT
};

pub const OLD_ID: &str = "the new cluster would have the id of the old one, so an old member could join it and undo the \
                          restore; set a new --initial-cluster-token";

/// What to restore.
pub struct Job<'a> {
    pub archive: &'a Archive,
    pub target: Target,
    /// The new cluster has the id of the old one, which is harmless only if that never had other members.
    pub has_old_id: bool,
    /// The release that is to read the database, if it is not the archived cluster's.
    pub release: Option<Version>,
}

/// What was restored.
pub struct Rebuilt {
    pub position: Position,
    pub keys: i64,
}

fn run(invocation: &Invocation) -> Result<(), Exit> {
    let (flags, is_json) = (&invocation.flags, ctl_common::archive::prints_json(invocation)?);
    let target = TO.read(flags)?.unwrap_or(Target::Newest);
    let output = Output::read(flags)?;
    let has_several = output.member_count() > 1;
    let (raise, release) = (Raise::read(flags, output.member_count() == 1)?, release(flags)?);
    if flags.is_given(MARK_COMPACTED) && flags.get(MARK_COMPACTED) != (raise.by > 0) {
        return Err(Exit::bad_args("the history is marked as compacted exactly if --bump-revision is above 0"));
    }
    if has_several && matches!(target, Target::Time(_)) && TO.typed_time(flags)?.is_relative {
        return Err(Exit::bad_args(
            "--to-time would name another moment for each member; give a fixed time or a revision",
        ));
    }
    let cluster_id = output.check()?;
    let archive = ctl_common::archive::open(&invocation.text(0), flags)?;
    // This only warns, so a store that refuses the question must not stop the restore.
    if let Ok(Some(successor)) = archive.successor() {
        let successor = ctl_common::archive::shown(successor.as_bytes());
        cli::errln!("Warning: the cluster has gone on in another archive, and its later writes are in {successor}.");
    }
    let has_old_id = cluster_id == Some(archive.cluster_id());
    if has_old_id && (has_several || archive.had_other_members().map_err(Exit::error)?) {
        return Err(Exit::bad_args(OLD_ID));
    }
    let raise = raise.counted_from(archive.oldest().time());
    let highest_revision = archive.highest_revision().map_err(Exit::error)?;
    let raise_to = (raise.by > 0).then_some(highest_revision + raise.by);
    let job = Job { archive: &archive, target, has_old_id, release };
    let mut rebuilt = None;
    output.create(raise_to.map_or(Bump::None, Bump::To), |db| job.write_database(db).map(|it| rebuilt = Some(it)))?;
    let (rebuilt, path) = (rebuilt.expect("a restore that succeeds has written the database"), output.path());
    let revision = raise_to.unwrap_or(rebuilt.position.revision);
    if is_json {
        let restored = ctl_common::archive::position_json(rebuilt.position);
        let document = json!({
            "restored": restored, "keys": rebuilt.keys, "revision": revision, "path": path.to_string_lossy(),
            "next_bump_revision": raise.next(revision),
        });
        return print(&format!("{document}\n"));
    }
    let (state, keys) = (described(rebuilt.position), counted(rebuilt.keys, "key"));
    let mut text = format!("Restored {state} with {keys} to {}.\n", path.display());
    if raise_to.is_some() {
        text += &format!("The revision is now {revision}; earlier ones count as compacted.\n");
    }
    text += &raise.advice(revision);
    if has_several {
        text += "Start the cluster only if this command has shown the same revisions for every member.\n";
    }
    if cluster_id.is_some() {
        text += "The restored cluster needs a new location for --archive-to.\n";
    }
    print(&text)
}

fn release(flags: &Values) -> Result<Option<Version>, Exit> {
    let Some(text) = flags.is_given(FOR_VERSION).then(|| flags.get(FOR_VERSION).trim().trim_start_matches('v')) else {
        return Ok(None);
    };
    if !flags.is_given(SNAPSHOT_FILE) {
        return Err(Exit::bad_args("--for-version needs --snapshot-file"));
    }
    let version = text.parse().or_else(|_| format!("{text}.0").parse()).ok().map(Version::minor_line);
    let version = version.filter(|version| (Version::V3_4..=Version::V3_7).contains(version));
    version.map(Some).ok_or_else(|| Exit::bad_args("--for-version must be 3.4, 3.5, 3.6 or 3.7"))
}

impl Job<'_> {
    pub fn write_database(&self, file: &Path) -> Result<Rebuilt, Exit> {
        let (workspace, mut line) =
            (Workspace { disk: offline::disk(), file: file.to_owned() }, ProgressLine::default());
        let replay =
            self.archive.replay(self.target, &workspace, &mut |progress| line.show(progress)).map_err(Exit::error)?;
        // Archives of earlier releases say this only in their databases.
        if self.has_old_id && replay.had_other_members().map_err(Exit::error)? {
            return Err(Exit::bad_args(OLD_ID));
        }
        let (position, keys) = (replay.position(), replay.view().live_keys());
        replay.finish().map_err(Exit::error)?;
        if let Some(release) = self.release {
            restore::convert_database(&workspace.disk, file, release).map_err(offline::tool_error)?;
        }
        Ok(Rebuilt { position, keys })
    }
}

//! `recover`: compares what is left of a cluster, and makes a new one from the source that has the most data.
//!
//! Sources are only read. Nothing is written before the operator has agreed.

mod choice;
mod combine;
mod directory;
mod files;
mod forks;
mod losses;
mod member;
mod output;
mod overlay;
mod report;
mod salvage;
mod sources;

use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use cli::exit::Exit;
use cli::{Command, Invocation, Repeated, TypedFlag, Values, print};
use ctl_common::archive::{KEY_COMMAND, KEY_FILE};
use ctl_common::offline::{
    DATA_DIR, INITIAL_ADVERTISE_PEER_URLS, INITIAL_CLUSTER, INITIAL_CLUSTER_TOKEN, NAME, WAL_DIR,
};
use datadir::restore::Bump;

use crate::archive::raise::{BUMP_REVISION, Raise};
use crate::archive::restore::OLD_ID;
use crate::output::{Output, SNAPSHOT_FILE};
use choice::Witnesses;
use files::Files;
use report::Plan;
use sources::Content;

cli::flags! {
    FLAGS:
    SOURCE_WAL_DIR: Repeated = "source-wal-dir", "", "DATA_DIR=WAL_DIR, for a source whose log is elsewhere";
    ENDPOINTS: Vec<String> = "endpoints", "", "gRPC endpoints of members that still run";
    CACERT: String = "cacert", "", "CA bundle to verify the certificates of --endpoints";
    CERT: String = "cert", "", "client certificate file for --endpoints";
    KEY: String = "key", "", "client key file for --endpoints";
    ARCHIVE: String = "archive", "", "URL of the cluster's archive";
    KEY_FILE;
    KEY_COMMAND;
    SKIP_UNREADABLE: bool = "skip-unreadable", "false", "skip sources that cannot be read; if none is left, skip only their damaged parts";
    DRY_RUN: bool = "dry-run", "false", "only compare the sources";
    YES: bool = "yes", "false", "do not ask";
    DATA_DIR;
    WAL_DIR;
    NAME;
    INITIAL_CLUSTER;
    INITIAL_CLUSTER_TOKEN;
    INITIAL_ADVERTISE_PEER_URLS;
    SNAPSHOT_FILE;
    BUMP_REVISION;
    KEEP_SNAPSHOT: String = "keep-snapshot", "",
        "also save the chosen state in this new snapshot file, for restoring the other members";
}

pub const COMMAND: Command = Command {
    name: "recover",
    args_usage: "[data directory...] [options]",
    short: "Makes a new cluster from what is left after a majority is lost",
    long: "Makes a new cluster from what is left after a majority is lost.\n\n\
           The command compares data directories, members that still run, and the archive. It says which source has the\n\
           most data, and what may be lost. It asks before it creates a new data directory from that source. It never\n\
           changes the sources.\n\n\
           If all sources are damaged, it lists the keys and writes that are lost. With --skip-unreadable, it saves the rest.",
    example: concat!(
        "  @NAME@ recover m1.etcd m2.etcd --endpoints 10.0.0.3:2379 --archive s3://backups/etcd --dry-run\n",
        "  @NAME@ recover m1.etcd --archive s3://backups/etcd --name m1 --data-dir m1.new \\\n",
        "    --initial-cluster-token recovered --initial-cluster m1=http://10.0.0.1:2380 \\\n",
        "    --initial-advertise-peer-urls http://10.0.0.1:2380\n",
        "  # one file for the `snapshot restore` of all members\n",
        "  @NAME@ recover m1.etcd m2.etcd --snapshot-file recovered.db",
    ),
    flags: FLAGS,
    run: Some(run),
    is_addition: true,
    ..Command::DEFAULT
};

/// The start of 2026. Data directories have no time of their own from which the raise of the revision could count.
const RAISE_ORIGIN: archive::Time = archive::Time(1_767_225_600_000_000);

const CORRUPT: &str = "a CORRUPT alarm names this member, so its data may be wrong";
const HAS_ALARMS: &str = "has alarms, which a cluster made from it keeps until `etcdctl alarm disarm`";

/// The sources fail with the errors of six crates, which are only shown.
type Failure = Box<dyn std::error::Error>;

fn run(invocation: &Invocation) -> Result<(), Exit> {
    let (flags, is_json) = (&invocation.flags, ctl_common::archive::prints_json(invocation)?);
    let directories = directories(invocation)?;
    if directories.is_empty() && flags.get(ENDPOINTS).is_empty() && flags.get(ARCHIVE).is_empty() {
        return Err(Exit::bad_args("name at least one source: a data directory, --endpoints or --archive"));
    }
    let (target, kept) = (Output::read(flags)?, kept_snapshot(flags)?);
    if let Output::SnapshotFile(path) = &target {
        if kept.is_some() {
            return Err(Exit::bad_args("--snapshot-file and --keep-snapshot cannot be combined"));
        }
        refuse_existing(SNAPSHOT_FILE, path)?;
    }
    let has_several = target.member_count() > 1;
    let raise = Raise::read(flags, target.member_count() == 1)?.counted_from(RAISE_ORIGIN);
    let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    if kept.as_deref().is_some_and(|kept| absolute(kept).starts_with(absolute(target.path()))) {
        return Err(Exit::bad_args("--keep-snapshot must be outside --data-dir"));
    }
    let cluster_id = refuse_inside_source(&target, kept.as_deref(), &directories).and_then(|()| target.check());
    let is_dry = flags.get(DRY_RUN);
    // A dry run needs no valid target.
    let cluster_id = if is_dry { None } else { cluster_id? };

    let scratch = scratch_parent((!is_dry).then_some(target.path()));
    let mut sources = sources::inspect(&directories, flags, &scratch)?;
    let chosen = choice::choose(&sources.summaries, &sources.differing).map_err(Exit::error)?;
    let is_unconfirmed = match sources.contents[chosen] {
        Content::Archive(_) => false,
        Content::Member(_) => !sources.summaries[chosen].is_verified,
        // A verified database in which the checksums correct a byte has no hash, and needs none.
        Content::Directory(_) => {
            !sources.summaries[chosen].is_verified && sources.summaries[chosen].content_hash.is_some()
        }
    };
    let witnesses = is_unconfirmed.then(|| sources.witnesses(chosen, &scratch));
    sources.summaries[chosen].warnings.extend(witnesses.as_ref().and_then(Witnesses::warning));
    sources.differing.extend(witnesses.iter().flat_map(|witnesses| witnesses.differing.iter().cloned()));
    let plan = Plan {
        sources: &sources.summaries,
        chosen,
        differing: &sources.differing,
        doubtful_logs: &sources.doubtful_logs,
        target: &target,
        bump_revision: raise.by,
    };
    print(&if is_json { format!("{}\n", plan.json(&sources.unreadable)) } else { plan.text() })?;
    if !sources.unreadable.is_empty() && !flags.get(SKIP_UNREADABLE) {
        return Err(Exit::error(
            "a source cannot be read and may have more; fix that, or add --skip-unreadable to go on with what is listed",
        ));
    }
    if witnesses.is_some_and(|witnesses| witnesses.refute()) {
        return Err(Exit::error(
            "the sources have different data, and no checksums show which is right. Leave out those that you don't trust. \
             To use only the log of such a directory, move its member/snap/db away",
        ));
    }
    if is_dry {
        return Ok(());
    }
    let source = &sources.summaries[chosen];
    if !source.losses.is_empty() && raise.by == 0 {
        return Err(Exit::bad_args("the history has gaps, which clients must not read; leave out --bump-revision 0"));
    }
    // An archive or a learner doesn't name the voters, and counts as a cluster of several.
    if cluster_id == Some(source.cluster_id) && (source.voters.len() != 1 || has_several) {
        return Err(Exit::bad_args(OLD_ID));
    }
    // Members with different data at the same index would never find that out.
    if has_several && kept.is_none() && !matches!(sources.contents[chosen], Content::Directory(_)) {
        return Err(Exit::bad_args("this source may change before the other members get it; add --keep-snapshot"));
    }
    if !is_json {
        print(&plan.actions())?;
    }
    if !flags.get(YES) {
        ask()?;
    }
    output::create(&sources.contents[chosen], &target, Bump::of_flag(raise.by), kept.as_deref())?;
    let advice = raise.advice(source.revision + raise.by);
    if is_json { Ok(()) } else { print(&(plan.next_steps(kept.as_deref()) + &advice)) }
}

/// The sources that are named by a path.
fn directories(invocation: &Invocation) -> Result<Vec<Files>, Exit> {
    let mut directories: Vec<_> = (0..invocation.args.len()).map(|index| (invocation.file(index), None)).collect();
    for pair in invocation.flags.get(SOURCE_WAL_DIR) {
        let wrong = || Exit::bad_args(format!("--source-wal-dir {pair:?} must be DATA_DIR=WAL_DIR for a named source"));
        let (data_dir, wal_dir) = pair.split_once('=').ok_or_else(wrong)?;
        directories.iter_mut().find(|(dir, _)| dir == Path::new(data_dir)).ok_or_else(wrong)?.1 =
            Some(Path::new(wal_dir));
    }
    Ok(directories.iter().map(|(path, wal_dir)| Files::find(path, *wal_dir)).collect())
}

/// The disk of the target must have room for a database anyway. The target of a dry run may be anywhere, even in a source.
fn scratch_parent(target: Option<&Path>) -> PathBuf {
    let target = target.and_then(|target| std::path::absolute(target).ok());
    let parent = target.and_then(|target| target.ancestors().skip(1).find(|dir| dir.is_dir()).map(Path::to_owned));
    parent.unwrap_or_else(std::env::temp_dir)
}

fn kept_snapshot(flags: &Values) -> Result<Option<PathBuf>, Exit> {
    match flags.get(KEEP_SNAPSHOT) {
        "" => Ok(None),
        path => refuse_existing(KEEP_SNAPSHOT, Path::new(path)).map(|()| Some(path.into())),
    }
}

/// Some members may have been restored from the file already.
fn refuse_existing(flag: TypedFlag<String>, path: &Path) -> Result<(), Exit> {
    if path.exists() {
        let (name, path) = (flag.flag.name, path.display());
        return Err(Exit::bad_args(format!(
            "--{name}: {path} exists; choose another name, and restore all members from that file"
        )));
    }
    Ok(())
}

fn refuse_inside_source(target: &Output, kept: Option<&Path>, directories: &[Files]) -> Result<(), Exit> {
    let wal_dir = match target {
        Output::Directory(options) => options.wal_dir.as_deref(),
        Output::SnapshotFile(_) => None,
    };
    for source in directories.iter().flat_map(Files::directories) {
        // A source that cannot be resolved is reported when it is read.
        let Ok(resolved) = source.canonicalize() else { continue };
        let is_inside = |path: &&Path| {
            let existing = std::path::absolute(path)
                .ok()
                .and_then(|path| path.ancestors().find_map(|dir| dir.canonicalize().ok()));
            existing.is_some_and(|dir| dir.starts_with(&resolved))
        };
        let outputs = [Some(target.path()), wal_dir, kept];
        if let Some(path) = outputs.into_iter().flatten().find(is_inside) {
            let (path, source) = (path.display(), source.display());
            return Err(Exit::bad_args(format!("{path} is inside the source {source}; choose another path")));
        }
    }
    Ok(())
}

fn ask() -> Result<(), Exit> {
    if !std::io::stdin().is_terminal() {
        return Err(Exit::error("nothing was changed; there is no terminal to ask on, so add --yes to agree"));
    }
    cli::write_stderr("Go on? Type yes: ");
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).map_err(|error| Exit::error(format!("cannot read the answer: {error}")))?;
    if ["yes", "y"].contains(&answer.trim().to_lowercase().as_str()) {
        Ok(())
    } else {
        Err(Exit::error("nothing was changed"))
    }
}

/// A member that has never started has no name.
fn member_name(id: u64, name: &str) -> String {
    if name.is_empty() { format!("{id:x}") } else { name.escape_debug().to_string() }
}

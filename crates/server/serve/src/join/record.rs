//! The files of `--join` in the data directory: its record, and the data of a removed member.

use crate::ServeError;
use config::Config;
use datadir::boot::BootError;
use datadir::joining::Record;
use disk::RealDisk;
use member::context::MemberContext;
use member::startup::options::{has_log, member_dir};
use proto::etcdserverpb::Metadata;
use runtime::files::sync_parent;
use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::{Path, PathBuf};
use std::time::Duration;
use telemetry::logging;
use wal::aside::Reason;
use wal::{LogSpan, MemberDir, layout};

fn path_of(config: &Config) -> PathBuf {
    member_dir(config).path(layout::JOIN_RECORD)
}

fn failed(what: &'static str, path: &Path) -> impl FnOnce(io::Error) -> ServeError {
    move |source| BootError::Io { what, path: path.to_owned(), source }.into()
}

fn create_folder(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    sync_parent(path)
}

pub(super) fn read(config: &Config) -> Result<Option<Record>, ServeError> {
    let path = path_of(config);
    match fs::read(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        read => read.and_then(|text| Ok(Some(serde_json::from_slice(&text)?))).map_err(failed("cannot read", &path)),
    }
}

/// Replaces the record atomically and durably.
pub(super) fn write(config: &Config, record: &Record) -> Result<(), ServeError> {
    let path = path_of(config);
    let replace = || {
        create_folder(&config.data_dir)?;
        disk::replace_file(&RealDisk, &path, &path.with_extension("json.tmp"), 0o666, &serde_json::to_vec(record)?)
    };
    replace().map_err(failed("cannot write", &path))
}

/// A member that is added must be able to create its log.
pub(super) fn check_wal_dir(config: &Config) -> Result<(), ServeError> {
    let Some(dir) = &config.wal_dir else { return Ok(()) };
    let probe = dir.join(layout::NEXT_SEGMENT.with(0));
    let written = create_folder(dir).and_then(|()| File::create(&probe)).and_then(|_| fs::remove_file(&probe));
    written.map_err(failed("--wal-dir must be a writable directory; cannot write in", dir))
}

/// Call this before the member sends its first message. Otherwise, if its log were lost later, the record would let it
/// reuse its ID.
pub(crate) fn remove(config: &Config) -> Result<(), ServeError> {
    let path = path_of(config);
    match fs::remove_file(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.and_then(|()| sync_parent(&path)).map_err(failed("cannot remove", &path)),
    }
}

pub(super) fn is_removal_disputed(config: &Config) -> bool {
    member_dir(config).path(layout::DISPUTED_REMOVAL).exists()
}

pub(super) fn note_disputed_removal(config: &Config, member: &MemberContext) -> Result<(), ServeError> {
    let path = member_dir(config).path(layout::DISPUTED_REMOVAL);
    let identity = Metadata { node_id: member.member_id(), cluster_id: member.cluster_id() };
    let span = LogSpan { identity, last_index_min: member.status().get().applied, last_index_max: u64::MAX };
    span.write(&RealDisk, &path).map_err(failed("cannot write", &path))
}

fn unix_secs() -> u64 {
    runtime::clock::unix_secs().unsigned_abs()
}

/// The ages of the directories that hold the data of removed members, according to their names.
pub(super) fn set_aside_ages(config: &Config) -> Vec<Duration> {
    member_dir(config).kept_ages(&RealDisk, Reason::Removed, unix_secs())
}

/// Moves the member's files away, so that it can join as a new one. No thread may still write to them.
pub(crate) fn set_member_aside(config: &Config) -> Result<(), ServeError> {
    set_aside(config, Record::default())
}

/// Like [`set_member_aside`], for a member whose cluster was never used. It may found another one.
pub(crate) fn set_unused_aside(config: &Config) -> Result<(), ServeError> {
    logging::info(
        "giving up a cluster of one member that was never used, because the settings name other members",
        &[],
    );
    set_aside(config, Record { was_unused: true, ..Record::default() })
}

fn set_aside(config: &Config, record: Record) -> Result<(), ServeError> {
    // A signal waits for the end of the move. Otherwise one removal could leave two directories.
    let _signals = runtime::exit::Signals::listen()?;
    let begun = member_dir(config).begin_aside(&RealDisk, Reason::Removed, unix_secs());
    let folder = begun.map_err(failed("cannot set the data of the removed member aside in", &config.data_dir))?;
    let set_aside = folder.file_name().map(|name| name.to_string_lossy().into_owned());
    write(config, &Record { set_aside, ..record })?;
    move_member(config, &folder)
}

/// Completes [`set_member_aside`] after an interruption.
pub(super) fn finish_setting_aside(config: &Config) -> Result<(), ServeError> {
    // The record gets a nonce when the member begins to join again. From then on, a log is that of the new member.
    let Some(name) = read(config)?.filter(|record| record.nonce.is_empty()).and_then(|record| record.set_aside) else {
        return Ok(());
    };
    let folder = config.data_dir.join(name);
    // Unless the move was already in progress, the current log may be a restored one. The member then decides again.
    let has_begun = wal::exists(&RealDisk, MemberDir::new(&folder, None).wal()).unwrap_or(false);
    let is_done = MemberDir::new(&folder, None).snap().exists() && has_log(config);
    if has_log(config) && (!has_begun || is_done) {
        let _has_files = fs::remove_dir(&folder);
        return remove(config);
    }
    // The operator may have deleted it since.
    if folder.exists() { move_member(config, &folder) } else { Ok(()) }
}

/// `folder` becomes a data directory itself. It lies within the old one, which may be a mount point.
fn move_member(config: &Config, folder: &Path) -> Result<(), ServeError> {
    let dir = member_dir(config);
    for file in fs::read_dir(dir.wal()).into_iter().flatten().flatten() {
        let _not_every_file_system_can = free_preallocated_space(&file.path());
    }
    dir.move_aside(&RealDisk, folder).map_err(failed("cannot move the data of the removed member to", folder))?;
    let fields = [("from", dir.member().display().to_string().into()), ("to", folder.display().to_string().into())];
    logging::warn("set the data of the removed member aside; delete it once the cluster is healthy", &fields);
    Ok(())
}

/// Frees the space that a file of the log has reserved, and leaves its contents as they are. Otherwise a member that is
/// removed again and again would fill its disk.
fn free_preallocated_space(path: &Path) -> io::Result<()> {
    const STEP: usize = 1 << 16;
    let file = File::options().read(true).write(true).open(path)?;
    let (size, mut bytes) = (file.metadata()?.len(), vec![0; STEP]);
    let mut used = size;
    while let Some(offset) = used.checked_sub(STEP as u64) {
        file.read_exact_at(&mut bytes, offset)?;
        if bytes != [0; STEP] {
            break;
        }
        used = offset;
    }
    os::file::punch_hole(&file, used, size - used)
}

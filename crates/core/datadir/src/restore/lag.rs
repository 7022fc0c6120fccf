//! Tells whether the log beside a database has writes that the database lacks.
//!
//! Under steady writes, the database is seconds behind the log. Whoever takes only the database of a crashed member loses
//! acknowledged writes, and must be told.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::Disk;
use node::replacement::consistent_index;
use proto::raftpb::Entry;
use state::Command;
use state::command::AuthCommand;
use wal::{SnapFiles, layout};

const LOG_IS_ELSEWHERE: &str = "the log of this member is elsewhere. Unless the member has stopped cleanly, the log may have \
    writes that the database lacks; `etcdutl recover DIR --source-wal-dir DIR=WAL_DIR` also reads the log";

/// A warning, if the log beside this database has more or may have more. It names the command that gets all writes.
pub fn lag_of(disk: &Arc<dyn Disk>, db: &Path) -> Option<String> {
    let members = members_of(disk.as_ref(), db);
    // A log that can't be listed may be there.
    let Some(member) =
        members.iter().find(|dir| wal::exists(disk.as_ref(), &dir.join(layout::WAL.text)).unwrap_or(true))
    else {
        let is_of_quorate = |dir: &PathBuf| disk.exists(&dir.join(layout::CHECKSUMS.text)).unwrap_or(false);
        return members.iter().any(is_of_quorate).then(|| LOG_IS_ELSEWHERE.to_owned());
    };
    // The tool itself reports a database that is locked or unreadable.
    let applied_index = consistent_index(disk, db).ok()?;
    let (files, log) = (SnapFiles::new(disk.clone(), &member.join(layout::SNAP.text)), member.join(layout::WAL.text));
    let finding = match files.read_log(&log, |at| wal::read_beside_database(disk.as_ref(), &log, at, applied_index)) {
        Ok((start, contents))
            if start.record.index > applied_index || has_writes_after(&contents.entries, applied_index) =>
        {
            "has writes that the database lacks".to_owned()
        }
        Ok(_) => return None,
        Err(error) => format!("may have writes that the database lacks, but can't be read ({error})"),
    };
    Some(format!("the log in {} {finding}; {}", log.display(), advice(member)))
}

/// Entries that are not known to be committed count too: a member records its commit index only after it has responded.
pub(super) fn has_writes_after(entries: &[Entry], applied_index: u64) -> bool {
    let is_write = |entry: &Entry| match state::command::decode(entry).map(|decoded| decoded.command) {
        // A restored database has nothing of these, and that of etcd may be behind them even after a clean stop.
        Ok(Command::Empty | Command::Range(_) | Command::V2(_) | Command::ConfChange(_)) => false,
        Ok(Command::Auth(AuthCommand::Authenticate(_))) => false,
        Ok(_) | Err(_) => true,
    };
    entries.iter().filter(|entry| entry.index > applied_index).any(is_write)
}

/// Names the command that reads both the database and the log of this directory, which is `member` or a copy of it.
fn advice(member: &Path) -> String {
    match member.parent().filter(|_| member.ends_with(layout::MEMBER.text)) {
        Some(data_dir) if data_dir.as_os_str().is_empty() => "`etcdutl recover .` also reads the log".to_owned(),
        Some(data_dir) => format!("`etcdutl recover {}` also reads the log", data_dir.display()),
        None => format!("`etcdutl recover DIR` also reads the log, once {} is DIR/member", member.display()),
    }
}

/// The directories that have this database as `snap/db`. Those with the name `member` come first.
fn members_of(disk: &dyn Disk, db: &Path) -> Vec<PathBuf> {
    let usual_end = Path::new(layout::SNAP.text).join(layout::DB.text);
    let aliases = disk.aliases(db);
    let dirs = aliases.iter().filter(|alias| alias.ends_with(&usual_end)).filter_map(|alias| alias.ancestors().nth(2));
    let mut dirs = Vec::from_iter(dirs.map(Path::to_owned));
    dirs.sort_by_key(|dir| !dir.ends_with(layout::MEMBER.text));
    dirs
}

//! Finds the log beside a database, and tells whether it has writes that the database lacks.
//!
//! Under steady writes, the database is seconds behind the log. Whoever takes only the database of a crashed member loses
//! acknowledged writes. So a restore applies them, and the commands that only look at the database say so.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::Disk;
use node::replacement::consistent_index;
use proto::raftpb::Entry;
use state::Command;
use state::command::AuthCommand;
use wal::{SnapFiles, WalError, layout};

use super::ToolError;
use super::member_log::{MemberLog, Replay};
use crate::boot::skipped;

const LOG_IS_ELSEWHERE: &str = "the log of this member is elsewhere. Unless the member has stopped cleanly, the log may have \
    writes that the database lacks; `etcdutl recover DIR --source-wal-dir DIR=WAL_DIR` also reads the log";

/// A warning, if the log beside this database has more or may have more. It names the command that gets all writes.
pub fn lag_of(disk: &Arc<dyn Disk>, db: &Path) -> Option<String> {
    // The tool itself reports a database that is locked or unreadable.
    let applied_index = consistent_index(disk, db).ok()?;
    LogBeside::read(disk, db).warning(applied_index)
}

/// What there is of the log of a database.
pub(super) enum LogBeside {
    /// Nothing shows that the database is that of a member.
    None,
    Elsewhere,
    Found {
        member_dir: PathBuf,
        log: Result<Box<MemberLog>, WalError>,
    },
}

/// What the log has added to a restored database.
#[derive(Default)]
pub(super) struct CatchUp {
    pub entries: u64,
    pub warning: Option<String>,
}

impl LogBeside {
    pub fn read(disk: &Arc<dyn Disk>, db: &Path) -> LogBeside {
        let Some(member_dir) = member_with_log(disk.as_ref(), db) else {
            let is_of_quorate = |dir: &PathBuf| disk.exists(&dir.join(layout::CHECKSUMS.text)).unwrap_or(false);
            let is_of_member = |dir: &PathBuf| dir.ends_with(layout::MEMBER.text) || is_of_quorate(dir);
            let is_elsewhere = members_of(disk.as_ref(), db).iter().any(is_of_member);
            return if is_elsewhere { LogBeside::Elsewhere } else { LogBeside::None };
        };
        let files = SnapFiles::new(disk.clone(), &member_dir.join(layout::SNAP.text));
        let (dir, applied_index) = (member_dir.join(layout::WAL.text), skipped::applied_index(disk, db));
        let read = || files.read_log(&dir, |at| wal::read_beside_database(disk.as_ref(), &dir, at, applied_index));
        // A running member may purge a segment, or be in the middle of a write.
        let log = read().or_else(|_| read()).map(|(start, contents)| Box::new(MemberLog { start, contents }));
        LogBeside::Found { member_dir, log }
    }

    /// Applies the writes that `copy`, a copy of the database, lacks. A cluster of several members can't have them: the
    /// other members may be restored from copies of the file that have no log, or another one.
    pub fn catch_up(&self, disk: &Arc<dyn Disk>, copy: &Path, member_count: usize) -> Result<CatchUp, ToolError> {
        let applied_index = consistent_index(disk, copy)?;
        let (member_dir, log) = match self {
            LogBeside::Found { member_dir, log: Ok(log) } if log.is_ahead_of(applied_index) => (member_dir, log),
            _ => return Ok(CatchUp { entries: 0, warning: self.warning(applied_index) }),
        };
        let refusal = |why: String| ToolError::LogIsAhead { member_dir: member_dir.clone(), why };
        let not_applied = |error: ToolError| refusal(format!("they can't be applied: {error}"));
        let mut replay = log.open(disk, copy).map_err(not_applied)?;
        if let Some(why) = replay.contradiction()? {
            let dir = member_dir.join(layout::WAL.text);
            let warning = format!("the database is restored without the log in {}, because {why}", dir.display());
            return Ok(CatchUp { entries: 0, warning: Some(warning) });
        }
        if member_count > 1 {
            return Err(refusal("all members must get the same data".to_owned()));
        }
        let has_several_voters = |replay: &Replay<'_>| replay.state.members().voters().count() > 1;
        let had_several_voters = has_several_voters(&replay);
        let entries = replay.apply().map_err(not_applied)?;
        // What the only voter has in its log is committed. Among several, a later leader may have dropped it.
        let committed_index = log.contents.hard_state.commit.max(applied_index);
        if (had_several_voters || has_several_voters(&replay))
            && has_writes_after(&log.contents.entries, committed_index)
        {
            return Err(refusal("the last of them may have been acknowledged, or may have failed".to_owned()));
        }
        replay.commit()?;
        Ok(CatchUp { entries, warning: None })
    }

    fn warning(&self, applied_index: u64) -> Option<String> {
        let (member_dir, log) = match self {
            LogBeside::None => return None,
            LogBeside::Elsewhere => return Some(LOG_IS_ELSEWHERE.to_owned()),
            LogBeside::Found { member_dir, log } => (member_dir, log),
        };
        let finding = match log {
            Ok(log) if log.is_ahead_of(applied_index) => "has writes that the database lacks".to_owned(),
            Ok(_) => return None,
            Err(error) => format!("may have writes that the database lacks, but can't be read ({error})"),
        };
        Some(format!("the log in {} {finding}; {}", member_dir.join(layout::WAL.text).display(), advice(member_dir)))
    }
}

/// The data directory around a member's files, unless they are a copy under another name.
pub fn data_dir_of(member_dir: &Path) -> Option<&Path> {
    let data_dir = member_dir.parent().filter(|_| member_dir.ends_with(layout::MEMBER.text))?;
    Some(if data_dir.as_os_str().is_empty() { Path::new(".") } else { data_dir })
}

/// The directory that has this database as `snap/db`, and a log.
pub(super) fn member_with_log(disk: &dyn Disk, db: &Path) -> Option<PathBuf> {
    // A log that can't be listed may be there.
    members_of(disk, db).into_iter().find(|dir| wal::exists(disk, &dir.join(layout::WAL.text)).unwrap_or(true))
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
    match data_dir_of(member) {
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

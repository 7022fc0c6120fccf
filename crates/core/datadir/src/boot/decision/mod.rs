//! Decides how a member that has a log starts. Nothing here reads or writes a file.
//!
//! The facts come in three parts, because opening a file may change it. Each part is judged before the next file is opened.

#[cfg(test)]
mod tests;

use bolt::Origin;

/// The commit mark is written for each sector of the log, which holds fewer entries than this.
const UNMARKED_ENTRIES_MAX: u64 = 32;
/// Only a restore makes a snapshot in this term, since the first election begins the next one.
pub(crate) const RESTORED_TERM: u64 = 1;

/// What is known before the log is opened.
#[derive(Clone, Copy, Debug)]
pub(super) struct DirectoryFacts {
    /// `--force-new-cluster`.
    pub is_forced: bool,
    pub origin: Origin,
    /// The last entry in the database file, or 0 if that can't be read.
    pub database_index: u64,
    /// The index of the newest snapshot.
    pub snapshot_index: u64,
    pub snapshot_term: u64,
    pub mark: Mark,
}

/// The index in this member's [`wal::CommitMark`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mark {
    Missing,
    /// It was written for these very files of the log.
    OfTheseFiles(u64),
    /// The files of the log are copies, which may be older than the mark.
    OfOtherFiles(u64),
}

/// What the opened log says.
#[derive(Clone, Copy, Debug)]
pub(super) struct LogFacts {
    /// The entries begin after this one.
    pub snapshot_index: u64,
    pub last_index: u64,
    /// The commit index of the last hard state.
    pub commit: u64,
    /// The first entry that removes this member.
    pub removal_index: Option<u64>,
    pub has_other_members: bool,
}

/// What the opened database says. It may be another one than in [`DirectoryFacts`]: received from the leader, or new.
#[derive(Clone, Copy, Debug)]
pub(super) struct DatabaseFacts {
    pub applied_index: u64,
    pub is_member_removed: bool,
    pub last_entry: LastEntry,
}

/// How the last entry in the database compares with the log's entry at that index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LastEntry {
    /// The log has the same entry, or none.
    Agrees,
    /// The database has one of a later term.
    Newer { uses_v2_keys: bool },
}

/// What to do with the files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    /// Goes on as a member of its cluster. The log must first record this commit index.
    Resume { commit: u64 },
    /// Drops the entries after this commit index, and removes the other members.
    FormNewCluster { commit: u64 },
    /// Continues the log after the database's last entry, and decides again. The log's own entries count up to this
    /// index.
    SkipToDatabase { commit: u64 },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// The database was copied from another member, and is ahead of the log.
    DatabaseCopiedIn,
    Removed,
    ForcedAfterRemoval,
    /// The entries that only the database has may have changed keys of the v2 API, which it does not hold.
    V2KeysUnknown,
    CommitBeyondLog,
    LogBehindDatabase,
}

impl DirectoryFacts {
    /// The log counts as truncated if it ends before this entry. With `--force-new-cluster`, the member starts with
    /// whatever it has.
    pub fn last_index_min(&self) -> Option<u64> {
        let is_binding = matches!(self.mark, Mark::OfTheseFiles(_)) && !self.is_forced;
        self.marked_commit().filter(|_| is_binding)
    }

    /// The last entry that this member has committed, as far as its commit mark shows.
    pub fn marked_commit(&self) -> Option<u64> {
        // A restore may have been copied over the old files, so that the commit mark seems to belong to the restored
        // log.
        let is_restored = self.origin.is_foreign()
            && (self.snapshot_term, self.snapshot_index) == (RESTORED_TERM, self.database_index);
        match self.mark {
            Mark::OfTheseFiles(index) | Mark::OfOtherFiles(index) if !is_restored => Some(index),
            Mark::OfTheseFiles(_) | Mark::OfOtherFiles(_) | Mark::Missing => None,
        }
    }
}

/// The whole decision.
pub(super) fn decide(directory: &DirectoryFacts, log: &LogFacts, database: &DatabaseFacts) -> Result<Start, Refusal> {
    check_origin(directory, log)?;
    match directory.is_forced {
        true => decide_forced(directory, log, database),
        false => decide_unforced(log, database),
    }
}

/// The part of the decision that must precede the opening of the database, which gives it checksums of this member.
pub(super) fn check_origin(directory: &DirectoryFacts, log: &LogFacts) -> Result<(), Refusal> {
    // Unless the log reaches a commit mark, it is just as possible that the log has lost its end.
    let Some(mark) = directory.last_index_min() else { return Ok(()) };
    let is_copied_in = match directory.origin {
        Origin::OtherChecksums => true,
        // etcd may have run on this directory instead. It does not advance the mark, which then says little about the log.
        Origin::Unsealed => log.last_index <= mark.saturating_add(UNMARKED_ENTRIES_MAX),
        Origin::Own | Origin::Unknown => false,
    };
    let is_ahead = directory.database_index > log.last_index;
    // The refusal leads to a repair, which needs another member's database.
    if is_copied_in && is_ahead && log.has_other_members { Err(Refusal::DatabaseCopiedIn) } else { Ok(()) }
}

fn decide_unforced(log: &LogFacts, database: &DatabaseFacts) -> Result<Start, Refusal> {
    if database.is_member_removed {
        return Err(Refusal::Removed);
    }
    if database.has_replaced_tail(log.commit) {
        return match database.last_entry {
            // A repair brings the v2 tree too.
            LastEntry::Newer { uses_v2_keys: true } => Err(Refusal::V2KeysUnknown),
            LastEntry::Newer { uses_v2_keys: false } | LastEntry::Agrees => {
                Ok(Start::SkipToDatabase { commit: log.commit })
            }
        };
    }
    Ok(Start::Resume { commit: known_commit(log, database)? })
}

fn decide_forced(directory: &DirectoryFacts, log: &LogFacts, database: &DatabaseFacts) -> Result<Start, Refusal> {
    // After a power failure, only the commit mark may show that the last writes are committed, and there is no leader
    // to confirm them.
    let marked = directory.marked_commit().filter(|mark| *mark <= log.last_index && !directory.origin.is_foreign());
    let log = LogFacts { commit: log.commit.max(marked.unwrap_or(0)), ..*log };
    let is_removal_committed = log.removal_index.is_some_and(|index| index <= log.commit.max(database.applied_index));
    if database.is_member_removed || is_removal_committed {
        return Err(Refusal::ForcedAfterRemoval);
    }
    if database.has_replaced_tail(log.commit) || database.applied_index > log.last_index {
        return Ok(Start::SkipToDatabase { commit: log.commit });
    }
    Ok(Start::FormNewCluster { commit: known_commit(&log, database)? })
}

/// The last entry that is certainly committed. etcd commits its database without waiting for a hard state that covers it.
fn known_commit(log: &LogFacts, database: &DatabaseFacts) -> Result<u64, Refusal> {
    if log.commit > log.last_index {
        return Err(Refusal::CommitBeyondLog);
    }
    if database.applied_index > log.last_index {
        return Err(Refusal::LogBehindDatabase);
    }
    Ok(log.commit.max(database.applied_index).max(log.snapshot_index))
}

impl DatabaseFacts {
    /// Whether a later leader has replaced uncommitted entries of the log by those that the database has. That is so if a
    /// deposed leader gets the database of another member. Its own entries must then not count as committed.
    pub fn has_replaced_tail(&self, commit: u64) -> bool {
        self.last_entry != LastEntry::Agrees && self.applied_index > commit
    }
}

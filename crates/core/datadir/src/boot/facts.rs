//! Gathers the facts from which [`super::decision`] decides. Changes no file.

use proto::raftpb::Entry;
use state::State;
use wal::{CommitMark, Contents, LogStart, MemberDir};

use super::decision::{DatabaseFacts, DirectoryFacts, LastEntry, LogFacts, Mark};
use super::{BootOptions, force_new, members_of_log, skipped, stale};

pub(super) fn of_directory(options: &BootOptions, dir: &MemberDir, start: &LogStart) -> DirectoryFacts {
    let disk = options.disk.as_ref();
    let mark = wal::identity(disk, dir.wal()).and_then(|owner| {
        let of_these_files = CommitMark::read(disk, dir, owner).map(Mark::OfTheseFiles);
        of_these_files.or_else(|| CommitMark::read_for_any_files(disk, dir, owner).map(Mark::OfOtherFiles))
    });
    DirectoryFacts {
        is_forced: options.force_new_cluster,
        // A fault of the database is reported later, when it is opened.
        database_index: skipped::applied_index(&options.disk, &dir.db()),
        origin: stale::origin(disk, dir),
        snapshot_index: start.record.index,
        snapshot_term: start.record.term,
        mark: mark.unwrap_or(Mark::Missing),
    }
}

pub(super) fn of_log(directory: &DirectoryFacts, start: &LogStart, contents: &Contents) -> LogFacts {
    let last_index = start.record.index + contents.entries.len() as u64;
    LogFacts {
        snapshot_index: start.record.index,
        last_index,
        commit: contents.hard_state.commit,
        removal_index: force_new::removal_index(contents),
        // It only matters in this rare case, and takes long to find out.
        has_other_members: directory.database_index > last_index && members_of_log(start, &contents.entries).len() > 1,
    }
}

pub(super) fn of_database(state: &State, contents: &Contents) -> DatabaseFacts {
    let applied = state.consistent();
    let is_older = |entry: &Entry| entry.index == applied.index && entry.term < applied.term;
    let last_entry = match contents.entries.iter().any(is_older) {
        true => LastEntry::Newer { uses_v2_keys: skipped::uses_v2_keys(state, &contents.entries) },
        false => LastEntry::Agrees,
    };
    let is_member_removed = state.members().is_removed(contents.identity.node_id);
    DatabaseFacts { applied_index: applied.index, is_member_removed, last_entry }
}

/// Whether a later leader has replaced uncommitted entries of this log by those that the database has.
pub fn has_replaced_tail(contents: &Contents, state: &State) -> bool {
    of_database(state, contents).has_replaced_tail(contents.hard_state.commit)
}

//! Runs the decision on all combinations of its facts, and checks what must hold for each result.

use std::collections::HashSet;
use std::mem::discriminant;

use super::*;

/// The decision only compares indexes. These give each order, and distances on both sides of `UNMARKED_ENTRIES_MAX`.
const INDEXES: [u64; 4] = [0, 10, 42, 43];

fn directories() -> Vec<DirectoryFacts> {
    let marks = [[Mark::Missing].as_slice(), &INDEXES.map(Mark::OfTheseFiles), &INDEXES.map(Mark::OfOtherFiles)];
    let mut all = Vec::new();
    for is_forced in [false, true] {
        for origin in [Origin::Own, Origin::OtherChecksums, Origin::Unsealed, Origin::Unknown] {
            for database_index in [0, 10, 43, 44] {
                for (snapshot_term, snapshot_index) in [(0, 0), (RESTORED_TERM, 10), (2, 10)] {
                    for mark in marks.concat() {
                        let facts =
                            DirectoryFacts { is_forced, origin, database_index, snapshot_index, snapshot_term, mark };
                        all.push(facts);
                    }
                }
            }
        }
    }
    all
}

/// Only logs that can be opened.
fn logs(directory: &DirectoryFacts) -> Vec<LogFacts> {
    let snapshot_index = directory.snapshot_index;
    let last_index_min = snapshot_index.max(directory.last_index_min().unwrap_or(0));
    let mut all = Vec::new();
    for last_index in INDEXES.into_iter().filter(|index| *index >= last_index_min) {
        let entries = INDEXES.into_iter().filter(|index| (snapshot_index + 1..=last_index).contains(index));
        for removal_index in entries.map(Some).chain([None]) {
            for commit in INDEXES {
                for has_other_members in [false, true] {
                    all.push(LogFacts { snapshot_index, last_index, commit, removal_index, has_other_members });
                }
            }
        }
    }
    all
}

/// Only databases that the log can continue.
fn databases(log: &LogFacts) -> Vec<DatabaseFacts> {
    let last_entries =
        [LastEntry::Agrees, LastEntry::Newer { uses_v2_keys: false }, LastEntry::Newer { uses_v2_keys: true }];
    let mut all = Vec::new();
    for applied_index in INDEXES.into_iter().filter(|index| *index >= log.snapshot_index) {
        let is_in_log = (log.snapshot_index + 1..=log.last_index).contains(&applied_index);
        for last_entry in last_entries.into_iter().filter(|entry| is_in_log || *entry == LastEntry::Agrees) {
            for is_member_removed in [false, true] {
                all.push(DatabaseFacts { applied_index, is_member_removed, last_entry });
            }
        }
    }
    all
}

/// The mark, unless a restore has replaced the files that it was about.
fn valid_mark(directory: &DirectoryFacts) -> Option<u64> {
    let is_fresh_restore = directory.snapshot_term == RESTORED_TERM && directory.database_index == 10;
    match directory.mark {
        Mark::Missing => None,
        _ if is_fresh_restore && directory.origin.is_foreign() => None,
        Mark::OfTheseFiles(index) | Mark::OfOtherFiles(index) => Some(index),
    }
}

/// Each reason for which the member must not start on these files.
fn reasons_to_refuse(directory: &DirectoryFacts, log: &LogFacts, database: &DatabaseFacts) -> Vec<Refusal> {
    let is_forced = directory.is_forced;
    let unmarked = valid_mark(directory).filter(|_| !is_forced && matches!(directory.mark, Mark::OfTheseFiles(_)));
    let unmarked = unmarked.map(|mark| log.last_index - mark);
    let is_log_whole =
        matches!((directory.origin, unmarked), (Origin::OtherChecksums, Some(_)) | (Origin::Unsealed, Some(..=32)));
    let committed = proven_commit(directory, log).max(database.applied_index);
    let is_skipped = needs_skip(directory, log, database);
    let reasons = [
        (Refusal::DatabaseCopiedIn, is_log_whole && log.has_other_members && directory.database_index > log.last_index),
        (Refusal::Removed, !is_forced && database.is_member_removed),
        (Refusal::ForcedAfterRemoval, is_forced && database.is_member_removed),
        (Refusal::ForcedAfterRemoval, is_forced && log.removal_index.is_some_and(|index| index <= committed)),
        (
            Refusal::V2KeysUnknown,
            !is_forced && is_skipped && database.last_entry == LastEntry::Newer { uses_v2_keys: true },
        ),
        (Refusal::CommitBeyondLog, !is_skipped && log.commit > log.last_index),
        (Refusal::LogBehindDatabase, !is_forced && database.applied_index > log.last_index),
    ];
    reasons.into_iter().filter(|(_, holds)| *holds).map(|(refusal, _)| refusal).collect()
}

/// The log's own entries are committed up to here. Others would be told by a leader, so only a forced member asks its mark.
fn proven_commit(directory: &DirectoryFacts, log: &LogFacts) -> u64 {
    let marks = valid_mark(directory).filter(|_| directory.is_forced && !directory.origin.is_foreign());
    marks.into_iter().filter(|mark| *mark <= log.last_index).fold(log.commit, u64::max)
}

fn needs_skip(directory: &DirectoryFacts, log: &LogFacts, database: &DatabaseFacts) -> bool {
    let is_overruled = database.last_entry != LastEntry::Agrees;
    let is_missing = directory.is_forced && database.applied_index > log.last_index;
    is_missing || (is_overruled && database.applied_index > proven_commit(directory, log))
}

#[test]
fn each_combination_of_facts_starts_safely_or_is_refused_for_its_first_reason() {
    let (mut starts, mut refusals) = (HashSet::new(), HashSet::new());
    for directory in directories() {
        for log in logs(&directory) {
            for database in databases(&log) {
                let facts = (&directory, &log, &database);
                let decision = decide(&directory, &log, &database);
                assert_eq!(
                    decision.err(),
                    reasons_to_refuse(&directory, &log, &database).first().copied(),
                    "{facts:?}"
                );
                let proven = proven_commit(&directory, &log);
                match decision {
                    Ok(Start::SkipToDatabase { commit }) => {
                        assert!(needs_skip(&directory, &log, &database), "{facts:?}");
                        assert_eq!(commit, proven, "{facts:?}");
                    }
                    Ok(start @ (Start::Resume { commit } | Start::FormNewCluster { commit })) => {
                        assert!(!needs_skip(&directory, &log, &database), "{facts:?}");
                        assert_eq!(matches!(start, Start::FormNewCluster { .. }), directory.is_forced, "{facts:?}");
                        assert_eq!(commit, proven.max(database.applied_index), "{facts:?}");
                        assert!(commit <= log.last_index, "{facts:?}");
                    }
                    Err(_) => {}
                }
                starts.extend(decision.as_ref().ok().map(discriminant));
                refusals.extend(decision.as_ref().err().map(discriminant));
            }
        }
    }
    assert_eq!((starts.len(), refusals.len()), (3, 6));
}

#[test]
fn only_the_mark_of_these_files_makes_a_log_count_as_truncated() {
    for directory in directories() {
        assert_eq!(directory.marked_commit(), valid_mark(&directory), "{directory:?}");
        let is_binding = !directory.is_forced && !matches!(directory.mark, Mark::OfOtherFiles(_));
        assert_eq!(directory.last_index_min(), valid_mark(&directory).filter(|_| is_binding), "{directory:?}");
    }
}

//! Restarts from any combination of log, snapshot files and database that etcd accepts: opens the files, and does what
//! [`decision`] says.

use disk::Disk;
use gotext::human_bytes;
use node::{InitialLog, received_dbs};
use prost::Message as _;
use proto::raftpb::{ConfState, HardState, Snapshot, SnapshotMetadata};
use proto::walpb;
use state::{State, StateOptions, V2Snapshot};
use wal::{Contents, LogStart, MemberDir, Opened, SnapFiles, Thinning, Wal, layout};

use super::database::open_for_log;
use super::decision::{self, DirectoryFacts, LogFacts, Refusal, Start};
use super::foreign::CertainMembers;
use super::{BootError, BootNote, BootOptions, DbFault, LogCoverage, OpenedMember, facts, force_new, skipped, stale};

/// The open log, and what was known before it was opened.
struct OpenLog {
    directory: DirectoryFacts,
    facts: LogFacts,
    start: LogStart,
    contents: Contents,
    wal: Wal,
}

pub(super) fn restart(
    options: &BootOptions,
    dir: &MemberDir,
    unix_secs: u64,
    notes: &mut Vec<BootNote>,
) -> Result<OpenedMember, BootError> {
    let snap_files = SnapFiles::new(options.disk.clone(), &dir.snap());
    // After a skip the log continues the database, so the loop repeats at most once.
    loop {
        let mut log = open_log(options, dir, &snap_files, notes)?;
        decision::check_origin(&log.directory, &log.facts).map_err(|why| refuse(why, options, dir, &log, None))?;
        let state_options = after_snapshot(options.state_options(dir, log.contents.identity.node_id), &log.start);
        let state = open_database(&state_options, dir, &mut log, &snap_files, unix_secs, notes)?;
        let database = facts::of_database(&state, &log.contents);
        let decided = decision::decide(&log.directory, &log.facts, &database);
        match decided.map_err(|why| refuse(why, options, dir, &log, Some(&state)))? {
            Start::SkipToDatabase { commit } => {
                let (last_index, consistent_index) = (log.facts.last_index, database.applied_index);
                notes.push(BootNote::SkippedEntries { last_index, consistent_index });
                skip_to_database(state, log, commit, &snap_files)?;
                continue;
            }
            Start::FormNewCluster { commit } => form_new_cluster(&mut log, &state, commit, notes)?,
            Start::Resume { commit } if commit > log.facts.commit => {
                commit_to(commit, &mut log.contents, &mut log.wal)?
            }
            Start::Resume { .. } => {}
        }
        let member = replay(log, state, state_options)?;
        remove_received_dbs(options.disk.as_ref(), dir, notes)?;
        return Ok(member);
    }
}

/// Also removes those of Quorate's own files that are about another log or database.
fn open_log(
    options: &BootOptions,
    dir: &MemberDir,
    snap_files: &SnapFiles,
    notes: &mut Vec<BootNote>,
) -> Result<OpenLog, BootError> {
    let records = snap_files.records_for_start(dir.wal())?;
    let newest = LogStart::of_newest(&records);
    log_snapshot_record(&newest.record, records.len());
    let loaded = snap_files.load_newest_of(&records)?;
    notes.extend(loaded.broken.into_iter().map(|(path, reason)| BootNote::BrokenSnapshot { path, reason }));
    notes.extend(loaded.ignored_names.into_iter().map(|name| BootNote::IgnoredInSnapshots { name }));
    let start = loaded.snapshot.map_or(newest, LogStart::of_file);
    tracing::info!("Bootstrapping WAL from snapshot");

    let directory = facts::of_directory(options, dir, &start);
    let (start, Opened { wal, contents, repaired }) = open_wal(options, dir, start, &records, &directory)?;
    notes.extend(repaired.map(|cut| BootNote::Repaired { file: cut.file, offset: cut.offset, broken: cut.broken }));
    notes.extend(contents.ignored_names.iter().cloned().map(|name| BootNote::IgnoredInLog { name }));

    let facts = facts::of_log(&directory, &start, &contents);
    let last_index = facts.last_index;
    let lost_commit = directory.marked_commit().filter(|commit| *commit > last_index);
    notes.extend(lost_commit.map(|commit| BootNote::OlderLog { last_index, commit }));
    stale::forget_other_logs(options.disk.as_ref(), dir, (contents.identity, last_index), notes)?;
    if directory.origin.is_foreign() {
        stale::forget_database(options.disk.as_ref(), dir, notes)?;
    }
    Ok(OpenLog { directory, facts, start, contents, wal })
}

/// Fails if the log ends before its commit mark. Opening cuts off what follows the last good record, so a hole must be
/// noticed here.
fn open_wal(
    options: &BootOptions,
    dir: &MemberDir,
    start: LogStart,
    records: &[walpb::Snapshot],
    directory: &DirectoryFacts,
) -> Result<(LogStart, Opened), BootError> {
    let wal_options = wal::Options { segment_bytes: options.wal_segment_bytes };
    let (index_max, commit) = (directory.database_index, directory.last_index_min().unwrap_or(0));
    let thinning = Thinning { index_max, kept_bytes: options.node.log_bytes_max, needs_data: State::needs_replay };
    let mark = dir.path(layout::COMMIT_MARK);
    let open =
        |at: &walpb::Snapshot| Wal::open_thinned(options.disk.clone(), dir.wal(), at, wal_options, thinning, commit);
    start.read(records, open).map_err(|error| match error {
        wal::WalError::EndsEarly { last_index } => BootError::LogBehindMark { mark, commit, last_index },
        other => other.into(),
    })
}

fn open_database(
    options: &StateOptions,
    dir: &MemberDir,
    log: &mut OpenLog,
    snap_files: &SnapFiles,
    unix_secs: u64,
    notes: &mut Vec<BootNote>,
) -> Result<State, BootError> {
    let index_min = skipped::database_index_min(&log.start, &log.contents);
    let state = open_for_log(&skipped::for_log(options, &log.contents), dir, index_min, unix_secs, notes)?;
    skipped::accept(&mut log.contents, &state, snap_files)?;
    refuse_foreign(&state, dir, &log.start, &log.contents)?;
    log_backend(&state, log.start.record.index);
    Ok(state)
}

/// The error for the operator. There is no state if the database has not been opened.
fn refuse(why: Refusal, options: &BootOptions, dir: &MemberDir, log: &OpenLog, state: Option<&State>) -> BootError {
    let LogFacts { snapshot_index, last_index, commit, .. } = log.facts;
    let unfit = |fault: DbFault| BootError::DbUnfit { path: dir.db(), fault, log: LogCoverage::after(snapshot_index) };
    let wal = dir.wal().to_owned();
    match why {
        Refusal::DatabaseCopiedIn => unfit(DbFault::Ahead { index: log.directory.database_index, last_index }),
        Refusal::Removed => BootError::Removed,
        Refusal::ForcedAfterRemoval => BootError::ForcedAfterRemoval { data_dir: options.data_dir.clone() },
        Refusal::V2KeysUnknown => unfit(DbFault::Damaged {
            why: "it has entries that the log lacks, and these may have changed keys of the v2 API".to_owned(),
        }),
        Refusal::CommitBeyondLog => BootError::CommitBeyondLog { wal, commit, last_index },
        Refusal::LogBehindDatabase => {
            let consistent_index = state.map_or(log.directory.database_index, |state| state.consistent().index);
            let is_alone = state.is_some_and(|state| state.conf_state().voters == [log.contents.identity.node_id]);
            BootError::LogBehindDb { wal, consistent_index, last_index, is_alone }
        }
    }
}

fn form_new_cluster(log: &mut OpenLog, state: &State, commit: u64, notes: &mut Vec<BootNote>) -> Result<(), BootError> {
    let dropped = force_new::rewrite(&mut log.contents, &mut log.wal, state, commit)?;
    notes.extend((dropped > 0).then_some(BootNote::Discarded { entries: dropped }));
    tracing::info!(
        "cluster-id" = %format_args!("{:x}", log.contents.identity.cluster_id),
        "local-member-id" = %format_args!("{:x}", log.contents.identity.node_id),
        "wal-commit-index" = log.facts.commit,
        "commit-index" = log.contents.hard_state.commit,
        "forcing restart member"
    );
    Ok(())
}

/// Hands the log to raft, without the first entries that may lack their data.
fn replay(log: OpenLog, mut state: State, state_options: StateOptions) -> Result<OpenedMember, BootError> {
    let OpenLog { start: LogStart { record, .. }, contents, wal, .. } = log;
    let Contents { identity, hard_state, entries, thinned, .. } = contents;
    let (consistent_index, durable) = (state.consistent().index, wal.hard_state().commit);
    assert!(consistent_index <= durable, "the database has entry {consistent_index}, the log commit index {durable}");
    let mut log = InitialLog { index: record.index, term: record.term, conf_state: state.conf_state(), entries };
    replay_thinned(&mut log, thinned, &mut state)?;
    if state.members().is_removed(identity.node_id) {
        return Err(BootError::Removed);
    }
    tracing::info!(
        index = log.index,
        term = log.term,
        "confState" = conf_state_text(&log.conf_state),
        "Constructed a new raft snapshot from v3 state"
    );
    Ok(OpenedMember {
        member_id: identity.node_id,
        cluster_id: identity.cluster_id,
        wal,
        hard_state,
        log,
        snapshot_index: record.index,
        state,
        state_options,
        fresh: false,
    })
}

fn after_snapshot(options: StateOptions, LogStart { record, json }: &LogStart) -> StateOptions {
    if record.index == 0 {
        return options;
    }
    let v2_snapshot = Some(V2Snapshot { index: record.index, term: record.term, json: json.clone() });
    StateOptions { v2_snapshot, snapshot_conf_state: record.conf_state.clone(), ..options }
}

/// Continues the log after the database's last entry, as after a leader's snapshot. The entries that the log has only
/// matter for the v2 tree.
fn skip_to_database(mut state: State, log: OpenLog, commit: u64, files: &SnapFiles) -> Result<(), BootError> {
    let OpenLog { contents, mut wal, .. } = log;
    for entry in contents.entries.iter().take_while(|entry| entry.index <= commit) {
        state.apply(entry).map_err(BootError::State)?;
    }
    let applied = state.consistent();
    // The database of etcd 3.4 has no term.
    let term = if applied.term == 0 { contents.hard_state.term } else { applied.term };
    let record = walpb::Snapshot { index: applied.index, term, conf_state: Some(state.conf_state()) };
    node::repair::record_snapshot(files, &mut wal, &LogStart { record, json: state.snapshot_json() })?;
    Ok(wal.close()?)
}

/// A foreign database counts as damaged, so that it is set aside and repaired. A verified one has its own checksums.
fn refuse_foreign(state: &State, dir: &MemberDir, base: &LogStart, contents: &Contents) -> Result<(), BootError> {
    if state.store().is_verified() {
        return Ok(());
    }
    let members = CertainMembers::of(&base.record, &contents.entries);
    let contradiction = members.contradict(state.image(), state.consistent().index);
    let Some(why) = contradiction.map_err(|error| BootError::State(error.into()))? else { return Ok(()) };
    let log = LogCoverage::after(base.record.index);
    Err(BootError::DbUnfit { path: dir.db(), fault: DbFault::Damaged { why }, log })
}

/// Logs the newest snapshot record of the WAL, and the number of such records.
fn log_snapshot_record(newest: &walpb::Snapshot, records: usize) {
    let metadata = SnapshotMetadata { conf_state: newest.conf_state.clone(), index: newest.index, term: newest.term };
    let snapshot = Snapshot { metadata: Some(metadata), ..Snapshot::default() };
    tracing::info!(
        "snapshot-index" = newest.index,
        "snapshot-size" = snapshot.encoded_len(),
        "confState" = newest.conf_state.as_ref().map(conf_state_text).unwrap_or_default(),
        "walSnaps-count" = records,
        "constructed a snapshot from WAL record"
    );
}

/// The database is open, and the log continues from the snapshot at this index.
fn log_backend(state: &State, snapshot_index: u64) {
    tracing::info!(
        "consistent-index" = state.consistent().index,
        "snapshot-index" = snapshot_index,
        "Skipping snapshot backend"
    );
    let (bytes, bytes_in_use) = (state.image().size(), state.image().size_in_use());
    tracing::info!(
        "backend-size-bytes" = bytes,
        "backend-size" = human_bytes(bytes),
        "backend-size-in-use-bytes" = bytes_in_use,
        "backend-size-in-use" = human_bytes(bytes_in_use),
        "recovered v3 backend"
    );
}

/// As protobuf's text form: `voters:1 voters:2 learners:3`.
fn conf_state_text(conf: &ConfState) -> String {
    let voters = conf.voters.iter().map(|id| format!("voters:{id}"));
    let learners = conf.learners.iter().map(|id| format!("learners:{id}"));
    voters.chain(learners).collect::<Vec<_>>().join(" ")
}

/// Applies the first entries and lets the log begin after them, so that raft never sends an entry without its data.
fn replay_thinned(log: &mut InitialLog, thinned: usize, state: &mut State) -> Result<(), BootError> {
    if thinned == 0 {
        return Ok(());
    }
    for entry in log.entries.drain(..thinned) {
        assert!(entry.index <= state.consistent().index, "entry {} is thinned, but not in the database", entry.index);
        state.apply(&entry).map_err(BootError::State)?;
        (log.index, log.term) = (entry.index, entry.term);
    }
    log.conf_state = state.conf_state();
    state.publish();
    Ok(())
}

/// Removes received databases other than the current one. The log does not contain their snapshot, or has newer ones.
fn remove_received_dbs(disk: &dyn Disk, dir: &MemberDir, notes: &mut Vec<BootNote>) -> Result<(), BootError> {
    let failed = |what| move |source| BootError::Io { what, path: dir.snap(), source };
    for (_, path) in received_dbs(disk, dir).map_err(failed("cannot list"))? {
        disk.remove_file(&path).map_err(failed("cannot remove a received database in"))?;
        notes.push(BootNote::Removed { path });
    }
    Ok(())
}

/// Durably raises the commit index.
pub(super) fn commit_to(commit: u64, contents: &mut Contents, wal: &mut Wal) -> Result<(), BootError> {
    let HardState { term, vote, .. } = contents.hard_state;
    // A crash can leave entries without the hard state of their term, which is written after them.
    let entry_term = contents.entries.iter().rev().find(|entry| entry.index <= commit).map_or(0, |entry| entry.term);
    let vote = if entry_term > term { 0 } else { vote };
    contents.hard_state = HardState { term: term.max(entry_term), vote, commit };
    wal.save(&contents.hard_state, &[])?;
    wal.sync()?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configuration_is_logged_in_the_text_form_of_protobuf() {
        let conf = ConfState { voters: vec![1, 20], learners: vec![3], ..ConfState::default() };
        assert_eq!(conf_state_text(&conf), "voters:1 voters:20 learners:3");
    }
}

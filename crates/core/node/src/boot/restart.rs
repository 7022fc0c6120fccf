//! Restarts from any combination of log, snapshot files and database that etcd accepts.

use bolt::Origin;
use disk::Disk;
use gotext::human_bytes;
use prost::Message as _;
use proto::raftpb::{ConfState, Entry, HardState, Snapshot, SnapshotMetadata};
use proto::walpb;
use state::{State, StateOptions, V2Snapshot};
use wal::{CommitMark, Contents, LogStart, MemberDir, Opened, SnapFiles, Thinning, Wal, layout};

use super::database::{consistent_index, open_for_log};
use super::foreign::CertainMembers;
use super::{
    BootError, BootNote, BootOptions, DbFault, LogCoverage, OpenedMember, force_new, members_of_log, skipped, stale,
};
use crate::node::InitialLog;
use crate::snapshot_receiver::received_dbs;

/// The mark is written for each sector of the log, which holds fewer entries than this.
const UNMARKED_ENTRIES_MAX: u64 = 32;
/// Only a restore makes a snapshot in this term, since the first election begins the next one.
pub(crate) const RESTORED_TERM: u64 = 1;

pub(super) fn restart(
    options: &BootOptions,
    dir: &MemberDir,
    unix_secs: u64,
    notes: &mut Vec<BootNote>,
) -> Result<OpenedMember, BootError> {
    let disk = options.disk.as_ref();
    let snap_files = SnapFiles::new(options.disk.clone(), &dir.snap());
    let records = snap_files.records_for_start(dir.wal())?;
    let newest = LogStart::of_newest(&records);
    log_snapshot_record(&newest.record, records.len());
    let loaded = snap_files.load_newest_of(&records)?;
    notes.extend(loaded.broken.into_iter().map(|(path, reason)| BootNote::BrokenSnapshot { path, reason }));
    notes.extend(loaded.ignored_names.into_iter().map(|name| BootNote::IgnoredInSnapshots { name }));
    let base = loaded.snapshot.map_or(newest, LogStart::of_file);
    tracing::info!("Bootstrapping WAL from snapshot");
    // What is wrong with the database shows when it is opened.
    let db_index = consistent_index(&options.disk, &dir.db()).unwrap_or(0);
    let origin = stale::origin(disk, dir);
    // A restore may have been copied over the old files, so that the mark takes its log for the old one.
    let is_restored = origin.is_foreign() && (base.record.term, base.record.index) == (RESTORED_TERM, db_index);
    let owner = wal::identity(disk, dir.wal()).filter(|_| !is_restored);
    // A forced member goes on with what it has.
    let mark = owner.filter(|_| !options.force_new_cluster).and_then(|owner| CommitMark::read(disk, dir, owner));
    let (base, opened) = open_log(options, dir, base, &records, db_index, mark.unwrap_or(0))?;
    let Opened { wal, mut contents, repaired } = opened;
    notes.extend(repaired.map(|cut| BootNote::Repaired { file: cut.file, offset: cut.offset, broken: cut.broken }));
    notes.extend(contents.ignored_names.iter().cloned().map(|name| BootNote::IgnoredInLog { name }));

    let identity = contents.identity;
    let last_index = base.record.index + contents.entries.len() as u64;
    // Unlike `mark`, this may be newer than a copied log, so it never refuses a start.
    let known_commit = owner.and_then(|owner| CommitMark::read_for_any_files(disk, dir, owner));
    notes.extend(
        known_commit.filter(|commit| *commit > last_index).map(|commit| BootNote::OlderLog { last_index, commit }),
    );
    stale::forget_other_logs(disk, dir, (identity, last_index), notes)?;
    if origin.is_foreign() {
        stale::forget_database(disk, dir, notes)?;
    }
    // Before the database is opened, which gives it checksums of this member.
    let has_donors = || members_of_log(&base, &contents.entries).len() > 1;
    if db_index > last_index && has_donors() && mark.is_some_and(|mark| is_copied_in(origin, last_index - mark)) {
        let fault = DbFault::Ahead { index: db_index, last_index };
        return Err(BootError::DbUnfit { path: dir.db(), fault, log: LogCoverage::after(base.record.index) });
    }
    let state_options = after_snapshot(options.state_options(dir, identity.node_id), &base);
    let index_min = skipped::database_index_min(&base, &contents);
    let for_log = skipped::for_log(&state_options, &contents);
    let mut state = open_for_log(&for_log, dir, index_min, unix_secs, notes)?;
    skipped::accept(&mut contents, &state, &snap_files)?;
    refuse_foreign(&state, dir, &base, &contents)?;
    log_backend(&state, base.record.index);
    if options.force_new_cluster
        && !origin.is_foreign()
        && let Some(commit) = known_commit.filter(|commit| *commit <= last_index)
    {
        // After a power failure, only the mark may show that the last writes are committed. No leader will say so.
        contents.hard_state.commit = contents.hard_state.commit.max(commit);
    }
    if options.force_new_cluster && force_new::is_removed(&contents, &state) {
        return Err(BootError::ForcedAfterRemoval { data_dir: options.data_dir.clone() });
    }
    if state.members().is_removed(identity.node_id) {
        return Err(BootError::Removed);
    }
    let is_tail_replaced = has_replaced_tail(&contents, &state);
    if is_tail_replaced && !options.force_new_cluster && skipped::uses_v2_keys(&state, &contents.entries) {
        // A repair brings the v2 tree too.
        let why = "it has entries that the log lacks, and these may have changed keys of the v2 API".to_owned();
        let log = LogCoverage::after(base.record.index);
        return Err(BootError::DbUnfit { path: dir.db(), fault: DbFault::Damaged { why }, log });
    }
    if is_tail_replaced || (options.force_new_cluster && state.consistent().index > last_index) {
        notes.push(BootNote::SkippedEntries { last_index, consistent_index: state.consistent().index });
        skip_to_database(state, &contents, wal, &snap_files)?;
        return restart(options, dir, unix_secs, notes);
    }
    let wal_commit = contents.hard_state.commit;
    let (snapshot_index, thinned) = (base.record.index, contents.thinned);
    let RecoveredLog { mut log, hard_state, wal } = finish(options, dir, base, contents, wal, &state, notes)?;
    replay_thinned(&mut log, thinned, &mut state)?;
    if state.members().is_removed(identity.node_id) {
        return Err(BootError::Removed);
    }
    if options.force_new_cluster {
        tracing::info!(
            "cluster-id" = %format_args!("{:x}", identity.cluster_id),
            "local-member-id" = %format_args!("{:x}", identity.node_id),
            "wal-commit-index" = wal_commit,
            "commit-index" = hard_state.commit,
            "forcing restart member"
        );
    }
    tracing::info!(
        index = log.index,
        term = log.term,
        "confState" = conf_state_text(&log.conf_state),
        "Constructed a new raft snapshot from v3 state"
    );
    remove_received_dbs(disk, dir, notes)?;
    Ok(OpenedMember {
        member_id: identity.node_id,
        cluster_id: identity.cluster_id,
        wal,
        hard_state,
        log,
        snapshot_index,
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

/// Whether a database that is ahead of the log was copied from elsewhere, rather than the log having lost its end. The log has
/// reached its mark, and has so many entries after it.
fn is_copied_in(origin: Origin, unmarked_entries: u64) -> bool {
    match origin {
        Origin::OtherChecksums => true,
        // etcd may have run on this directory instead. It does not advance the mark, which then says little about the log.
        Origin::Unsealed => unmarked_entries <= UNMARKED_ENTRIES_MAX,
        Origin::Own | Origin::Unknown => false,
    }
}

/// Whether a later leader has replaced uncommitted entries of this log by those that the database has. That is so if a deposed
/// leader gets the database of another member. Its own entries must then not count as committed.
pub fn has_replaced_tail(contents: &Contents, state: &State) -> bool {
    let applied = state.consistent();
    let is_replaced = |entry: &Entry| entry.index == applied.index && entry.term < applied.term;
    applied.index > contents.hard_state.commit && contents.entries.iter().any(is_replaced)
}

/// Lets the log go on from the database, as from a leader's snapshot. The entries that the log has only matter for the v2 tree.
fn skip_to_database(mut state: State, contents: &Contents, mut wal: Wal, files: &SnapFiles) -> Result<(), BootError> {
    for entry in contents.entries.iter().take_while(|entry| entry.index <= contents.hard_state.commit) {
        state.apply(entry).map_err(BootError::State)?;
    }
    let applied = state.consistent();
    // The database of etcd 3.4 has no term.
    let term = if applied.term == 0 { contents.hard_state.term } else { applied.term };
    let record = walpb::Snapshot { index: applied.index, term, conf_state: Some(state.conf_state()) };
    crate::repair::record_snapshot(files, &mut wal, &LogStart { record, json: state.snapshot_json() })?;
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

/// The database is open, and the log goes on from the snapshot at this index.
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

/// Fails if the log ends before `commit`. Opening cuts off what follows the last good record, so a hole must be noticed here.
fn open_log(
    options: &BootOptions,
    dir: &MemberDir,
    base: LogStart,
    records: &[walpb::Snapshot],
    index_max: u64,
    commit: u64,
) -> Result<(LogStart, Opened), BootError> {
    let wal_options = wal::Options { segment_bytes: options.wal_segment_bytes };
    let thinning = Thinning { index_max, kept_bytes: options.node.log_bytes_max, needs_data: State::needs_replay };
    let mark = dir.path(layout::COMMIT_MARK);
    let open =
        |at: &walpb::Snapshot| Wal::open_thinned(options.disk.clone(), dir.wal(), at, wal_options, thinning, commit);
    base.read(records, open).map_err(|error| match error {
        wal::WalError::EndsEarly { last_index } => BootError::LogBehindMark { mark, commit, last_index },
        other => other.into(),
    })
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

/// The log after recovery.
struct RecoveredLog {
    log: InitialLog,
    /// As stored in the log.
    hard_state: HardState,
    wal: Wal,
}

/// Checks that log and database match, and marks the entries in the database as committed in the log.
fn finish(
    options: &BootOptions,
    dir: &MemberDir,
    base: LogStart,
    mut contents: Contents,
    mut wal: Wal,
    state: &State,
    notes: &mut Vec<BootNote>,
) -> Result<RecoveredLog, BootError> {
    let consistent_index = state.consistent().index;
    let last_index = contents.entries.last().map_or(base.record.index, |entry| entry.index);
    let commit = contents.hard_state.commit;
    if commit > last_index {
        return Err(BootError::CommitBeyondLog { wal: dir.wal().to_owned(), commit, last_index });
    }
    if consistent_index > last_index {
        let is_alone = state.conf_state().voters == [contents.identity.node_id];
        return Err(BootError::LogBehindDb { wal: dir.wal().to_owned(), consistent_index, last_index, is_alone });
    }
    let known_commit = commit.max(consistent_index).max(base.record.index);
    if options.force_new_cluster {
        let dropped = force_new::rewrite(&mut contents, &mut wal, state, known_commit)?;
        notes.extend((dropped > 0).then_some(BootNote::Discarded { entries: dropped }));
    } else if known_commit > commit {
        // etcd commits its backend without waiting for a hard state that covers it
        commit_to(known_commit, &mut contents, &mut wal)?;
    }
    let durable = wal.hard_state().commit;
    assert!(consistent_index <= durable, "the database has entry {consistent_index}, the log commit index {durable}");
    let entries = std::mem::take(&mut contents.entries);
    let log = InitialLog { index: base.record.index, term: base.record.term, conf_state: state.conf_state(), entries };
    Ok(RecoveredLog { log, hard_state: contents.hard_state, wal })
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

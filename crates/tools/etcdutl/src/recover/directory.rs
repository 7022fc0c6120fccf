//! A data directory as a source: its database with its whole log applied, in memory.
//!
//! Entries after the commit index are applied too, as a new leader would apply them.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use datadir::restore::{foreign_log_evidence, replay_options};
use mvcc::{EntryId, RangeQuery, SnapshotSource};
use proto::etcdserverpb::{AlarmType, Metadata};
use proto::walpb;
use sha2::{Digest, Sha256};
use state::{State, StateOptions};
use wal::{CommitMark, Contents, LogStart, SnapFiles};

use super::choice::{Kind, Summary};
use super::files::Files;
use super::losses::Losses;
use super::overlay::OverlayDisk;
use super::{CORRUPT, Failure, HAS_ALARMS, member_name};

const TORN: &str = "has a log that ends within a record, after a crash or an incomplete copy. Unless the member has \
                    crashed, later writes may be lost";

/// A data directory whose log has been read.
pub struct Directory {
    pub files: Files,
    pub start: LogStart,
    /// The entries follow `start`.
    pub log: Contents,
}

/// Why the database of a directory can't be used.
pub enum Unusable {
    /// The database is damaged. That of another source may replace it.
    Damaged(String),
    /// The same, but the database says nothing about this log.
    Foreign(String),
    Other(Failure),
}

/// The state after the last entry of the log. No server can start on the directory while this exists.
pub struct Replayed {
    source: SnapshotSource,
    /// Like [`Summary::content_hash`], also of a verified database.
    pub content_hash: [u8; 32],
}

impl Directory {
    pub fn read(files: &Files) -> Result<Directory, Failure> {
        std::fs::metadata(&files.name).map_err(|error| cli::io_error_reason(&error))?;
        let dir = &files.dir;
        if !wal::exists(&OverlayDisk, dir.wal())? {
            return Err(format!("no log in {}; if it is elsewhere, use --source-wal-dir", dir.wal().display()).into());
        }
        let snap_files = SnapFiles::new(Arc::new(OverlayDisk), &dir.snap());
        let (start, log) = snap_files.read_log(dir.wal(), |at| wal::read_all(&OverlayDisk, dir.wal(), at))?;
        Directory { files: files.clone(), start, log }.check_commit_mark()
    }

    fn check_commit_mark(self) -> Result<Directory, Failure> {
        let marked = CommitMark::read(&disk::RealDisk, &self.files.dir, self.log.identity).unwrap_or(0);
        self.reaches(marked).map(|()| self)
    }

    /// Fails if the log ends before this committed entry.
    pub fn reaches(&self, committed: u64) -> Result<(), Failure> {
        match self.last_index() {
            last if last < committed => {
                Err(format!("the log ends at entry {last}, before the committed entry {committed}").into())
            }
            _ => Ok(()),
        }
    }

    /// For a log that is damaged only where the database has its entries already. `None` if that is not so.
    pub fn after_damage(files: &Files) -> Option<Directory> {
        let Directory { files, start, .. } = Directory::of_database(files)?;
        let log = wal::read_after_damage(&OverlayDisk, files.dir.wal(), &start.record).ok()??;
        Directory { files, start, log }.check_commit_mark().ok()
    }

    /// The database alone, for a directory whose log can't be used. `None` if that is no better.
    pub fn without_log(files: &Files) -> Option<(Summary, Replayed)> {
        let directory = Directory::of_database(files)?;
        let (mut summary, replayed) = directory.replay(directory.open_state().ok()?).ok()?;
        summary.kind = Kind::Database { id: directory.log.identity.node_id };
        let why = if files.is_set_aside { "was set aside without a log" } else { "has a log that can't be used" };
        summary.warnings.push(format!("{why}, so only its database counts"));
        summary.is_verified &= !files.is_refuted;
        Some((summary, replayed))
    }

    /// With an empty log that begins after the last entry of the database.
    fn of_database(files: &Files) -> Option<Directory> {
        let identity = wal::identity(&OverlayDisk, files.dir.wal()).filter(|_| files.db.exists())?;
        let options = state_options(&files.db, identity.node_id, &LogStart::default());
        let state = State::open(StateOptions { checksums_path: Some(files.checksums.clone()), ..options }).ok()?;
        let EntryId { term, index } = state.consistent();
        let start = LogStart { record: walpb::Snapshot { index, term, conf_state: None }, ..LogStart::default() };
        Some(Directory { files: files.clone(), start, log: Contents { identity, ..Contents::default() } })
    }

    pub fn name(&self) -> String {
        self.files.name.clone()
    }

    /// The members of a cluster have equal databases. But the commit mark shows which of them has used this directory.
    pub fn has_log_of_another_member(&self, state: &State) -> bool {
        let mut others = state.members().iter().filter(|member| member.id != self.log.identity.node_id);
        others.any(|member| {
            CommitMark::is_of(&OverlayDisk, &self.files.dir, Metadata { node_id: member.id, ..self.log.identity })
        })
    }

    pub fn last_index(&self) -> u64 {
        self.start.record.index + self.log.entries.len() as u64
    }

    /// Opens the database, or the one that the member received with the snapshot and has not installed yet. Checks all
    /// its pages.
    pub fn open_state(&self) -> Result<State, Unusable> {
        let Directory { files, start, log } = self;
        let index = start.record.index;
        let received = SnapFiles::new(Arc::new(OverlayDisk), &files.dir.snap()).received_db(index);
        // A log without a snapshot has everything, and needs no database.
        for path in [files.db.clone(), received].into_iter().filter(|path| index == 0 || path.exists()) {
            let checksums_path = (path == files.db).then(|| files.checksums.clone());
            match State::open(StateOptions { checksums_path, ..state_options(&path, log.identity.node_id, start) }) {
                Ok(state) if state.consistent().index < index => {}
                Ok(state) => return checked(state).and_then(|state| self.own(state)),
                Err(state::Error::Store(mvcc::Error::Bolt(bolt::Error::Locked))) => {
                    return Err(Unusable::Other(
                        "a member runs on it; stop the member, or name it with --endpoints".into(),
                    ));
                }
                Err(error) if error.is_damage() => return Err(Unusable::Damaged(error.to_string())),
                Err(error) => return Err(Unusable::Other(error.into())),
            }
        }
        Err(Unusable::Damaged(format!("it is missing or older than the log, which begins after entry {index}")))
    }

    /// A database that the log does not continue counts as damaged, as it does at a start.
    fn own(&self, state: State) -> Result<State, Unusable> {
        match self.foreign_log_evidence(&state) {
            Ok(Some(why)) => Err(Unusable::Foreign(why)),
            Ok(None) => Ok(state),
            Err(error) => Err(Unusable::Other(error.into())),
        }
    }

    /// The evidence, if there is any, that this log can't be the one that produced the state.
    pub fn foreign_log_evidence(&self, state: &State) -> mvcc::Result<Option<String>> {
        foreign_log_evidence(&self.start, &self.log, state)
    }

    /// Whether a later leader has replaced uncommitted entries of this log by those that the state has.
    pub fn has_replaced_tail(&self, state: &State) -> bool {
        datadir::boot::has_replaced_tail(&self.log, state)
    }

    /// Whether the member has last run on these very log files. Otherwise they may be an older copy.
    pub fn is_log_whole(&self) -> bool {
        CommitMark::read(&disk::RealDisk, &self.files.dir, self.log.identity).is_some()
    }

    /// The last entry that this log or the state knows to be committed.
    pub fn commit_index(&self, state: &State) -> u64 {
        self.log.hard_state.commit.max(state.consistent().index).max(self.start.record.index)
    }

    /// Applies the log to a state that this log continues.
    pub fn replay(&self, mut state: State) -> Result<(Summary, Replayed), Failure> {
        let Directory { start, log, .. } = self;
        let commit_index = self.commit_index(&state);
        self.reaches(commit_index)?;
        let (committed, tail) = log.entries.split_at((commit_index - start.record.index) as usize);
        let applied_index = state.applied().index;
        committed
            .iter()
            .filter(|entry| entry.index > applied_index)
            .try_for_each(|entry| state.apply(entry).map(drop))?;
        let commit_revision = state.image().revision();
        let committed_voters = voters(&state);
        tail.iter().try_for_each(|entry| state.apply(entry).map(drop))?;
        state.publish();
        let alarms = state.reader().view().alarms().all();
        if alarms.iter().any(|alarm| alarm.member_id == log.identity.node_id && alarm.alarm() == AlarmType::Corrupt) {
            return Err(CORRUPT.into());
        }
        let torn = log.torn_at.is_some().then_some(TORN);
        let corrected = state.image().damage().map(|_| "has a wrong byte in its database, which the checksums correct");
        let warnings = torn.into_iter().chain(corrected).chain((!alarms.is_empty()).then_some(HAS_ALARMS));
        let has_v2_keys = !state.v2_view().is_empty_below(state::v2::KEYS_PREFIX);
        let warnings = warnings.chain(has_v2_keys.then_some("has keys of the v2 API, which the new cluster will lack"));
        let content_hash = content_hash(&state)?;
        let summary = Summary {
            name: self.name(),
            kind: Kind::Directory { id: log.identity.node_id },
            cluster_id: log.identity.cluster_id,
            // While a change of the members is undecided, it is unknown which majorities count.
            voters: Some(voters(&state)).filter(|last| last.keys().eq(committed_voters.keys())).unwrap_or_default(),
            commit_index,
            commit_term: committed.last().map_or(start.record.term, |entry| entry.term),
            commit_revision,
            tail_terms: tail.iter().map(|entry| entry.term).collect(),
            revision: state.image().revision(),
            is_verified: state.store().is_verified() && corrected.is_none(),
            content_hash: (!state.store().is_verified()).then_some(content_hash),
            losses: Losses::default(),
            warnings: warnings.map(str::to_owned).collect(),
        };
        if let Some(job) = state.seal(u64::MAX) {
            state.committed(job.run()?);
        }
        let source = state.snapshot().ok_or("the replayed state is incomplete")?;
        Ok((summary, Replayed { source, content_hash }))
    }
}

/// The options for a database that a log continues from `start`. The file is only read.
pub fn state_options(path: &Path, member_id: u64, start: &LogStart) -> StateOptions {
    replay_options(Arc::new(OverlayDisk), path, member_id, start)
}

fn checked(state: State) -> Result<State, Unusable> {
    match state.store().check() {
        Ok(report) => match report.problems.first() {
            Some(problem) => Err(Unusable::Damaged(format!("page {}: {}", problem.page, problem.reason))),
            None => Ok(state),
        },
        Err(error) if error.is_damage() => Err(Unusable::Damaged(error.to_string())),
        Err(error) => Err(Unusable::Other(error.into())),
    }
}

/// Leaves out the history, of which sound members keep different parts.
fn content_hash(state: &State) -> mvcc::Result<[u8; 32]> {
    let everything = bytes::Bytes::from_static(&[0]);
    let query = RangeQuery { key: everything.clone(), range_end: everything, ..RangeQuery::default() };
    let mut range = state.image().range(&query)?;
    let mut hash = Sha256::new();
    while let Some(kv) = range.next_kv()? {
        for part in [kv.key, kv.value] {
            hash.update((part.len() as u64).to_le_bytes());
            hash.update(part);
        }
    }
    for digest in state.digests().iter().take(1) {
        hash.update(digest.leases.to_le_bytes());
        hash.update(digest.users.to_le_bytes());
    }
    Ok(hash.finalize().into())
}

fn voters(state: &State) -> BTreeMap<u64, String> {
    state.members().voters().map(|member| (member.id, member_name(member.id, &member.name))).collect()
}

impl Replayed {
    /// Writes the database.
    pub fn write(&self, file: &mut impl Write) -> Result<(), Failure> {
        let mut chunks = self.source.stream();
        while let Some(chunk) = chunks.next_chunk()? {
            file.write_all(&chunk)?;
        }
        Ok(())
    }
}

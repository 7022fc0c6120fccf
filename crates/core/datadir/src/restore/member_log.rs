//! Applies a member's log to a copy of its database.
//!
//! Entries after the commit index are applied too, as a new leader would apply them. A member records its commit index
//! only after it has responded, so they may have been acknowledged. The caller must judge whether it can risk that.

use std::path::Path;
use std::sync::Arc;

use disk::Disk;
use mvcc::EntryId;
use state::quota::Quota;
use state::{State, StateOptions, V2Snapshot, Version};
use wal::{Contents, LogStart};

use super::open::has_term_key;
use super::{ToolError, convert_database};
use crate::boot::foreign::CertainMembers;
use crate::boot::{has_replaced_tail, skipped};

const CACHE_BYTES: usize = 16 << 20;

/// The options for a database that a log continues from `start`.
pub fn replay_options(disk: Arc<dyn Disk>, db: &Path, member_id: u64, start: &LogStart) -> StateOptions {
    let record = &start.record;
    let snapshot = V2Snapshot { index: record.index, term: record.term, json: start.json.clone() };
    StateOptions {
        v2_snapshot: (record.index > 0).then_some(snapshot),
        snapshot_conf_state: record.conf_state.clone().filter(|_| record.index > 0),
        quota: Quota::Off,
        cache_bytes: CACHE_BYTES,
        ..StateOptions::new(disk, db, member_id)
    }
}

/// The evidence, if there is any, that this log can't be the one that produced the state.
pub fn foreign_log_evidence(start: &LogStart, log: &Contents, state: &State) -> mvcc::Result<Option<String>> {
    let EntryId { term, index } = state.consistent();
    // etcd 3.4 stores no term.
    let other = log.entries.iter().find(|entry| entry.index == index && term != 0 && entry.term != term);
    let by_term = other.filter(|_| !has_replaced_tail(log, state)).map(|entry| {
        format!("it belongs to another log: its entry {index} has term {term}, that of this log term {}", entry.term)
    });
    Ok(CertainMembers::of(&start.record, &log.entries).contradict(state.image(), index)?.or(by_term))
}

/// A log that has been read.
pub(super) struct MemberLog {
    pub start: LogStart,
    /// The entries follow `start`.
    pub contents: Contents,
}

/// A database that is open for the entries of a log.
pub(super) struct Replay<'a> {
    disk: &'a Arc<dyn Disk>,
    db: &'a Path,
    log: &'a MemberLog,
    had_term: bool,
    pub state: State,
}

impl MemberLog {
    /// Whether the log has writes that a database with this last entry lacks.
    pub fn is_ahead_of(&self, applied_index: u64) -> bool {
        self.start.record.index > applied_index || super::lag::has_writes_after(&self.contents.entries, applied_index)
    }

    /// Fails if entries are missing between the database and the log.
    pub fn open<'a>(&'a self, disk: &'a Arc<dyn Disk>, db: &'a Path) -> Result<Replay<'a>, ToolError> {
        let had_term = has_term_key(disk, db)?;
        let options = replay_options(disk.clone(), db, self.contents.identity.node_id, &self.start);
        let state = State::open(skipped::for_log(&options, &self.contents))?;
        let (applied_index, start_index) = (state.consistent().index, self.start.record.index);
        if applied_index < start_index {
            return Err(ToolError::OlderThanLog { applied_index, start_index });
        }
        Ok(Replay { disk, db, log: self, had_term, state })
    }
}

impl Replay<'_> {
    /// Why the entries after those of the database must not be applied, if there is a reason.
    pub fn contradiction(&self) -> Result<Option<String>, ToolError> {
        let MemberLog { start, contents } = self.log;
        let replaced = || "a later leader has replaced the end of the log".to_owned();
        let evidence = foreign_log_evidence(start, contents, &self.state)?;
        Ok(evidence.or_else(|| has_replaced_tail(contents, &self.state).then(replaced)))
    }

    /// Applies all entries in memory. Returns how many of them the database lacked.
    pub fn apply(&mut self) -> Result<u64, ToolError> {
        let index_before = self.state.consistent().index;
        for entry in &self.log.contents.entries {
            self.state.apply(entry)?;
        }
        Ok(self.state.consistent().index - index_before)
    }

    /// Writes what was applied to the database.
    pub fn commit(mut self) -> Result<(), ToolError> {
        self.state.publish();
        if let Some(job) = self.state.seal(u64::MAX) {
            self.state.committed(job.run()?);
        }
        let is_of_3_4 = !self.had_term && self.state.versions().cluster.is_some_and(|version| version < Version::V3_5);
        drop(self.state);
        // A member that is started as 3.4 accepts no newer schema.
        if is_of_3_4 {
            convert_database(self.disk, self.db, Version::V3_4)?;
        }
        Ok(())
    }
}

//! Verification of the log and the snapshot files, and whether the database matches them.

use std::sync::Arc;

use disk::Disk;
use mvcc::EntryId;
use proto::etcdserverpb::Metadata;
use proto::raftpb::Entry;
use wal::{CommitMark, Contents, LogScrub, MemberDir, SnapFiles, layout};

use crate::boot::foreign::CertainMembers;
use crate::boot::skipped;
use crate::restore::lag::has_writes_after;

use super::{Findings, Severity, ToolError};

const LOG: &str = "log";
const SNAPSHOTS: &str = "snapshots";
const META: &str = "meta";
const SCRUB_BYTES: u64 = 16 << 20;

/// The data of the log with which the database is compared.
pub(super) struct Log {
    /// The index of the snapshot after which the log is read.
    base: u64,
    identity: Metadata,
    commit: u64,
    entries: Vec<Entry>,
    /// The entries up to this index may be damaged, so their terms are not known.
    lost_index: u64,
    pub members: CertainMembers,
    /// Whether a database received with a snapshot waits to be installed.
    has_received_db: bool,
}

/// Reads all segments and snapshot files. `None` if there is no usable log.
pub(super) fn check(
    disk: &Arc<dyn Disk>,
    dir: &MemberDir,
    applied_index: u64,
    findings: &mut Findings,
) -> Result<Option<Log>, ToolError> {
    if !wal::exists(disk.as_ref(), dir.wal()).unwrap_or(false) {
        let text = format!(
            "no write-ahead log in {}; if it is in another directory, specify it with --wal-dir",
            dir.wal().display()
        );
        findings.add(Severity::Problem, LOG, text);
        return Ok(None);
    }
    let files = SnapFiles::new(disk.clone(), &dir.snap());
    let mut readable = 0;
    let mut has_received_db = false;
    let names = disk.list(&dir.snap()).map_err(super::super::io_error("cannot list", &dir.snap()))?;
    for name in &names {
        has_received_db |= layout::RECEIVED_DB.matches(name);
        if layout::BROKEN_SNAPSHOT.matches(name) {
            findings.add(Severity::Note, SNAPSHOTS, format!("{name} was set aside by an earlier start"));
        }
        if layout::SNAPSHOT.matches(name) && !layout::INCOMPLETE.matches(name) {
            match files.read(&dir.snap().join(name)) {
                Ok(_) => readable += 1,
                // A running member has purged it.
                Err(error) if error.is_gone() => {}
                Err(error) => findings.add(Severity::Problem, SNAPSHOTS, error.to_string()),
            }
        }
    }
    if findings.problems_of(SNAPSHOTS) == 0 {
        findings.add(Severity::Good, SNAPSHOTS, format!("{readable} files"));
    }
    // A running member may append meanwhile, so the mark is read first. It may also purge, or be in the middle of a write.
    let identity = wal::identity(disk.as_ref(), dir.wal());
    let marked = identity.and_then(|identity| CommitMark::read(disk.as_ref(), dir, identity)).unwrap_or(0);
    let marked_in_original =
        identity.and_then(|identity| CommitMark::read_for_any_files(disk.as_ref(), dir, identity)).unwrap_or(0);
    let read = || skipped::read_log(disk, dir, applied_index);
    let (start, contents) = match read().or_else(|_| read()).or_else(|_| read()) {
        Ok(read) => read,
        Err(error) => {
            findings.add(Severity::Problem, LOG, error.to_string());
            return Ok(None);
        }
    };
    let base = start.record.index;
    if base > 0 && start.json.is_empty() {
        findings.add(Severity::Note, SNAPSHOTS, "no file matches a snapshot record in the log");
    }
    let mut scrub = LogScrub::new(disk.clone(), dir.wal().to_owned(), 0);
    while scrub.step(SCRUB_BYTES)? {}
    for damage in scrub.damage() {
        let harmless = match contents.skipped {
            _ if !damage.is_needed(base) => "; a start does not need that segment",
            Some(_) => "; the database has the entries that were there",
            None => "",
        };
        findings.add(Severity::Problem, LOG, format!("{}{harmless}", damage.text));
    }
    let last_index = base + contents.entries.len() as u64;
    if marked > last_index {
        findings.add(Severity::Problem, LOG, format!("it ends at entry {last_index}, but entry {marked} was synced"));
    } else if marked_in_original > last_index {
        // A copy of a running member is whole as of an earlier moment, so it is no problem.
        let text = format!(
            "it is a copy that ends at entry {last_index}, and lacks the member's writes up to entry {marked_in_original}"
        );
        findings.add(Severity::Note, LOG, text);
    }
    describe(&contents, base, findings);
    let lost_index = contents.skipped.as_ref().map_or(0, |skipped| skipped.lost_index);
    let Contents { identity, hard_state, entries, .. } = contents;
    let members = CertainMembers::of(&start.record, &entries);
    Ok(Some(Log { base, identity, lost_index, commit: hard_state.commit, entries, members, has_received_db }))
}

fn describe(contents: &Contents, base: u64, findings: &mut Findings) {
    if !contents.snapshot_found {
        findings.add(Severity::Problem, LOG, format!("it has no record of the snapshot at {base}"));
    }
    if let Some((file, offset)) = &contents.torn_at {
        let text =
            format!("an incomplete record at offset {offset} of {}; the next start truncates it", file.display());
        findings.add(Severity::Note, LOG, text);
    }
    let (first, last) = (contents.entries.first(), contents.entries.last());
    let falling = contents.entries.windows(2).find(|pair| pair[1].term < pair[0].term);
    if let Some(pair) = falling {
        let text = format!("entry {} has term {}, after term {}", pair[1].index, pair[1].term, pair[0].term);
        findings.add(Severity::Problem, LOG, text);
    }
    let end = last.map_or(base, |entry| entry.index);
    let commit = contents.hard_state.commit;
    if commit > end {
        findings.add(Severity::Problem, LOG, format!("entry {commit} is committed, but the log ends at {end}"));
    }
    let span = match (first, last) {
        (Some(first), Some(last)) => format!("entries {} to {}", first.index, last.index),
        _ => "no entries".to_owned(),
    };
    findings.add(Severity::Good, LOG, format!("{span} after the snapshot at {base}, committed up to {commit}"));
}

/// The members of a cluster have equal databases. But the commit mark shows which of them has used this directory.
pub(super) fn check_owner(disk: &dyn Disk, dir: &MemberDir, log: &Log, member_ids: &[u64], findings: &mut Findings) {
    let own = log.identity.node_id;
    let has_written_mark = |id: &&u64| CommitMark::is_of(disk, dir, Metadata { node_id: **id, ..log.identity });
    if let Some(other) = member_ids.iter().filter(|id| **id != own).find(has_written_mark) {
        let text = format!(
            "it is the log of member {own:x}, but the database is that of member {other:x}; a start would use the ID {own:x}"
        );
        findings.add(Severity::Problem, LOG, text);
    }
}

/// Checks that the last entry of the database is in the log. A running member may have saved a snapshot since that entry.
pub(super) fn compare(log: &Log, applied_entry: &EntryId, is_running: bool, findings: &mut Findings) {
    let (index, term) = (applied_entry.index, applied_entry.term);
    let last = log.entries.last().map_or(log.base, |entry| entry.index);
    if index < log.base && !log.has_received_db && !is_running {
        let text = format!("the database is at entry {index}, before the newest snapshot at {}", log.base);
        return findings.add(Severity::Problem, META, text);
    }
    if index > last {
        let text = format!("the database is at entry {index}, but the log ends at {last}");
        return findings.add(Severity::Problem, META, text);
    }
    let found = log.entries.iter().find(|entry| entry.index == index && index > log.lost_index);
    if let Some(entry) = found.filter(|entry| term != 0 && entry.term != term) {
        let text = format!(
            "the database is at entry {index} of term {term}, but that entry in the log has term {}",
            entry.term
        );
        return findings.add(Severity::Problem, META, text);
    }
    if index > log.commit {
        let text = format!("the database is at entry {index}, but the commit index of the log is only {}", log.commit);
        findings.add(Severity::Note, META, text);
    }
    if !is_running && has_writes_after(&log.entries, index) {
        let text = "the log has writes that the database lacks; a start applies them, and so does `etcdutl recover`";
        findings.add(Severity::Note, META, text);
    }
    findings.add(Severity::Good, META, format!("the database is at entry {index} of the log"));
}

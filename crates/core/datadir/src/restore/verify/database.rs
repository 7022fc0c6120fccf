//! Verification of the database: its pages, its buckets, and the index that a server builds from them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::Disk;
use mvcc::{Bucket, EntryId, MetaKey, Options, Revision, Store};
use prost::Message;
use proto::leasepb::Lease;
use state::Version;
use state::members::Member;

use super::history::RecordHistory;
use super::{Findings, HASH, Progress, Severity, ToolError};
use crate::boot::foreign::CertainMembers;

const PAGES: &str = "pages";
const CHECKSUMS: &str = "checksums";
const KEYS: &str = "keys";
const META: &str = "meta";
/// Records between two progress reports.
const STEP: u64 = 1 << 16;

/// The file to check.
pub(super) struct Source<'a> {
    pub disk: &'a Arc<dyn Disk>,
    pub path: &'a Path,
    pub checksums: Option<PathBuf>,
    /// Whether it is a copy from a running member. Its pages were compared with their checksums on the way.
    pub is_copy: bool,
}

/// The data of the database with which the log is compared.
pub(super) struct Checked {
    pub applied: EntryId,
    /// Including the removed members.
    pub member_ids: Vec<u64>,
}

/// Checks the file. Returns `None` if it cannot be read.
pub(super) fn check(
    source: &Source<'_>,
    members: Option<&CertainMembers>,
    findings: &mut Findings,
    progress: &mut dyn FnMut(Progress),
) -> Result<Option<Checked>, ToolError> {
    let Source { disk, path, .. } = *source;
    progress(Progress { subject: PAGES, done: 0, total: 0 });
    let options = bolt::Options { read_only: true, checksums: source.checksums.clone(), ..bolt::Options::default() };
    let db = match bolt::Db::open(disk.clone(), path, options) {
        Err(bolt::Error::Locked) => return Err(ToolError::Locked { path: path.to_owned() }),
        Err(error) => {
            findings.add(Severity::Problem, PAGES, error.to_string());
            return Ok(None);
        }
        Ok(db) => db,
    };
    let tx = db.read();
    let report = match tx.check() {
        Err(error) => {
            findings.add(Severity::Problem, PAGES, error.to_string());
            return Ok(None);
        }
        Ok(report) => report,
    };
    for problem in &report.problems {
        findings.add(Severity::Problem, PAGES, format!("page {}: {}", problem.page, problem.reason));
    }
    if !report.problems.is_empty() {
        return Ok(None);
    }
    let text = format!("{} pages, {} of them free, {} pairs", report.high_water, report.free_pages, report.keys);
    findings.add(Severity::Good, PAGES, text);
    match db.note() {
        Some(_) => report_checksums(tx.damage(), findings),
        // The hash of a snapshot file does the same job.
        None if source.is_copy || findings.list.iter().any(|finding| finding.subject == HASH) => {}
        None => {
            let text = "there are none for this state of the database, so a changed key or value can't be found";
            findings.add(Severity::Note, CHECKSUMS, text);
        }
    }
    note_newer_version(&tx, findings)?;
    let compacted = compactions(&tx, findings)?;
    let history = walk(&tx, compacted, findings, &mut |done| {
        progress(Progress { subject: KEYS, done, total: report.keys });
    })?;
    other_buckets(&tx, &history, findings)?;
    drop(tx);
    drop(db);
    compare_index(source, members, &history, findings)
}

/// Reports the result of reading all pages with their checksums.
pub(super) fn report_checksums(corrected: Option<bolt::Damage>, findings: &mut Findings) {
    match corrected {
        Some(damage) => findings.add(Severity::Problem, CHECKSUMS, format!("{damage}; `defrag` can correct that")),
        None => findings.add(Severity::Good, CHECKSUMS, "all pages are as they were written"),
    }
}

fn note_newer_version(tx: &bolt::ReadTx, findings: &mut Findings) -> Result<(), ToolError> {
    let Some(meta) = tx.bucket(Bucket::Meta.name().as_bytes())? else { return Ok(()) };
    let text = meta.get(MetaKey::StorageVersion.bytes())?;
    let version = text.and_then(|text| String::from_utf8_lossy(&text).parse::<Version>().ok());
    if let Some(version) = version.filter(|version| version.minor_line() > Version::V3_7) {
        let text = format!("the storage version is {version}, which is newer than this program; that is no damage");
        findings.add(Severity::Problem, META, text);
    }
    Ok(())
}

/// The scheduled and the finished compaction; 0 = none.
fn compactions(tx: &bolt::ReadTx, findings: &mut Findings) -> Result<(i64, i64), ToolError> {
    let Some(meta) = tx.bucket(Bucket::Meta.name().as_bytes())? else {
        findings.add(Severity::Problem, META, "bucket meta is missing");
        return Ok((0, 0));
    };
    let mut marks = [0; 2];
    for (mark, key) in marks.iter_mut().zip([MetaKey::ScheduledCompact, MetaKey::FinishedCompact]) {
        match meta.get(key.bytes())?.map(|value| Revision::from_bytes(&value)) {
            Some(Some(revision)) => *mark = revision.main,
            Some(None) => findings.add(Severity::Problem, META, format!("{} is not a valid revision", key.name())),
            None => {}
        }
    }
    let [scheduled, finished] = marks;
    if finished > scheduled {
        let text = format!("the finished compaction at {finished} is after the scheduled one at {scheduled}");
        findings.add(Severity::Problem, META, text);
    }
    Ok((scheduled, finished))
}

fn walk(
    tx: &bolt::ReadTx,
    compacted: (i64, i64),
    findings: &mut Findings,
    progress: &mut dyn FnMut(u64),
) -> Result<RecordHistory, ToolError> {
    let mut history = RecordHistory::new(compacted);
    let Some(bucket) = tx.bucket(Bucket::Key.name().as_bytes())? else {
        findings.add(Severity::Problem, KEYS, "bucket key is missing");
        return Ok(history);
    };
    let mut cursor = bucket.cursor();
    let mut pair = cursor.first()?;
    while let Some((key, value)) = pair {
        history.add(&key, value);
        if history.records.is_multiple_of(STEP) {
            progress(history.records);
        }
        pair = cursor.next()?;
    }
    for problem in history.problems() {
        findings.add(Severity::Problem, KEYS, problem.clone());
    }
    Ok(history)
}

/// Checks that leases and members can be decoded, and that the leases of keys exist.
fn other_buckets(tx: &bolt::ReadTx, history: &RecordHistory, findings: &mut Findings) -> Result<(), ToolError> {
    let mut leases = std::collections::HashSet::new();
    if let Some(bucket) = tx.bucket(Bucket::Lease.name().as_bytes())? {
        let mut cursor = bucket.cursor();
        let mut pair = cursor.first()?;
        while let Some((key, value)) = pair {
            match Lease::decode(value) {
                Ok(lease) => {
                    leases.insert(lease.id);
                }
                Err(error) => findings.add(Severity::Problem, META, format!("lease {key:02x?} can't be read: {error}")),
            }
            pair = cursor.next()?;
        }
    }
    let lost = history.leases().filter(|lease| !leases.contains(lease)).count();
    if lost > 0 {
        findings.add(Severity::Note, KEYS, format!("{lost} keys refer to a lease that does not exist"));
    }
    if let Some(bucket) = tx.bucket(Bucket::Members.name().as_bytes())? {
        let mut cursor = bucket.cursor();
        let mut pair = cursor.first()?;
        while let Some((key, value)) = pair {
            if let Err(error) = Member::from_json(&value) {
                let id = String::from_utf8_lossy(&key).into_owned();
                findings.add(Severity::Problem, META, format!("member {id} can't be read: {error}"));
            }
            pair = cursor.next()?;
        }
    }
    Ok(())
}

/// Checks that the index of a server agrees with the records.
fn compare_index(
    source: &Source<'_>,
    members: Option<&CertainMembers>,
    history: &RecordHistory,
    findings: &mut Findings,
) -> Result<Option<Checked>, ToolError> {
    let options = Options { read_only: true, checksums_path: source.checksums.clone(), ..Options::default() };
    let store = match Store::open(source.disk.clone(), source.path, options) {
        Ok(store) => store,
        Err(error) => {
            findings.add(Severity::Problem, KEYS, error.to_string());
            return Ok(None);
        }
    };
    let image = store.image();
    if let Some(why) = members.map(|it| it.contradict(image, image.applied().index)).transpose()?.flatten() {
        findings.add(Severity::Problem, META, why);
    }
    let indexed = image.count(b"\0", b"\0");
    if u64::try_from(indexed) != Ok(history.alive()) {
        let text = format!("the index has {indexed} keys, but the records have {}", history.alive());
        findings.add(Severity::Problem, KEYS, text);
    }
    if findings.problems_of(KEYS) == 0 {
        let text = format!(
            "{} keys in {} records, revision {}, compacted at {}",
            history.alive(),
            history.records,
            image.revision(),
            image.compact_revision().max(0)
        );
        findings.add(Severity::Good, KEYS, text);
    }
    let mut member_ids = Vec::new();
    for pair in [Bucket::Members, Bucket::MembersRemoved].into_iter().flat_map(|it| image.scan(it, b"", None)) {
        member_ids.extend(state::members::parse_id(&String::from_utf8_lossy(&pair?.0)));
    }
    Ok(Some(Checked { applied: image.applied(), member_ids }))
}

//! `etcdutl verify`: checks a whole data directory. Changes nothing.

mod database;
mod history;
mod log;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use disk::{Disk, Open};
use wal::{MemberDir, layout};

use self::database::Source;
use super::companions::{checksums_of, difference_of};
use super::snapshot_file::check_hash;
use super::{ToolError, io_error, lag_of, live, must_exist};
use crate::boot::skipped;

const HASH: &str = "hash";

/// The directories to check.
pub struct VerifyOptions {
    pub disk: Arc<dyn Disk>,
    /// May also name a database without a log, or the directory of a copy that was set aside.
    pub data_dir: PathBuf,
    pub wal_dir: Option<PathBuf>,
}

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Severity {
    /// No problem.
    Good,
    /// Information; a member can start with it.
    Note,
    /// An inconsistency.
    Problem,
}

/// A result of the verification.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    pub severity: Severity,
    /// `log`, `snapshots`, `pages`, `hash`, `checksums`, `keys`, `meta` or `verdict`.
    pub subject: &'static str,
    pub text: String,
}

/// Progress of a check: its subject, and the numbers of checked and of all items (0 = unknown).
pub struct Progress {
    pub subject: &'static str,
    pub done: u64,
    pub total: u64,
}

/// All findings of a run.
#[derive(Debug, Default)]
struct Findings {
    list: Vec<Finding>,
}

impl Findings {
    fn add(&mut self, severity: Severity, subject: &'static str, text: impl Into<String>) {
        self.list.push(Finding { severity, subject, text: text.into() });
    }

    fn add_verdict(&mut self, disk: &dyn Disk, db: &Path) {
        if let Some(text) = difference_of(disk, db) {
            self.add(Severity::Problem, "verdict", text);
        }
    }

    fn problems_of(&self, subject: &str) -> usize {
        let is_problem = |finding: &&Finding| finding.severity == Severity::Problem && finding.subject == subject;
        self.list.iter().filter(is_problem).count()
    }
}

/// Checks log, snapshot files, pages and keys, and whether they match. Fails only if files cannot be read, or a member
/// runs on them; inconsistencies are reported as findings.
pub fn verify(options: &VerifyOptions, progress: &mut dyn FnMut(Progress)) -> Result<Vec<Finding>, ToolError> {
    let (db, dir) = locate(options)?;
    if live::is_in_use(options.disk.as_ref(), &db) {
        return Err(ToolError::Locked { path: db });
    }
    let source = Source { disk: &options.disk, path: &db, checksums: checksums_of(&options.disk, &db), is_copy: false };
    check(options, (&db, dir), &source, Findings::default(), progress)
}

/// Like [`verify`] while a member runs. Checks a copy of its database, which it writes to the file `scratch`. Fails
/// with [`ToolError::Locked`] if the member keeps no checksums, because only they show that the copy is whole.
pub fn verify_running(
    options: &VerifyOptions,
    (scratch_disk, scratch): (&Arc<dyn Disk>, &Path),
    progress: &mut dyn FnMut(Progress),
) -> Result<Vec<Finding>, ToolError> {
    let (db, dir) = locate(options)?;
    let Some(checksums) = checksums_of(&options.disk, &db) else { return Err(ToolError::Locked { path: db }) };
    let copy = scratch_disk.open(scratch, Open::Create { mode: 0o600 }).map_err(io_error("cannot create", scratch))?;
    let mut findings = Findings::default();
    findings.add(Severity::Note, "meta", "a member runs on the database, so its last commit was checked in a copy");
    match live::copy(&options.disk, &db, &checksums, copy.as_ref()) {
        Ok(corrected) => database::report_checksums(corrected, &mut findings),
        Err(ToolError::Bolt(damage)) if damage.is_corruption() => {
            findings.add(Severity::Problem, "pages", damage.to_string());
            findings.add_verdict(options.disk.as_ref(), &db);
            return Ok(findings.list);
        }
        Err(error) => return Err(error),
    }
    let source = Source { disk: scratch_disk, path: scratch, checksums: None, is_copy: true };
    check(options, (&db, dir), &source, findings, progress)
}

/// The database, and its data directory unless only the database was named.
fn locate(options: &VerifyOptions) -> Result<(PathBuf, Option<MemberDir>), ToolError> {
    let disk = options.disk.as_ref();
    let dir = MemberDir::new(&options.data_dir, options.wal_dir.as_deref());
    let is_file = |path: &PathBuf| disk.metadata(path).is_ok_and(|found| !found.is_dir);
    let alone = [options.data_dir.clone(), options.data_dir.join(layout::DB.text)].into_iter().find(is_file);
    match alone.filter(|_| !is_file(&dir.db())) {
        Some(db) => Ok((db, None)),
        None => must_exist(disk, &dir.db()).map(|()| (dir.db(), Some(dir))),
    }
}

fn check(
    options: &VerifyOptions,
    (db, dir): (&Path, Option<MemberDir>),
    source: &Source<'_>,
    mut findings: Findings,
    progress: &mut dyn FnMut(Progress),
) -> Result<Vec<Finding>, ToolError> {
    progress(Progress { subject: "log", done: 0, total: 0 });
    let log = match &dir {
        Some(dir) => log::check(&options.disk, dir, skipped::applied_index(source.disk, source.path), &mut findings)?,
        None => {
            findings.add(Severity::Note, "log", "not checked, because the path names only a database");
            if let Some(text) = lag_of(&options.disk, db) {
                findings.add(Severity::Note, "log", text);
            }
            match check_hash(&options.disk, db) {
                Ok(true) => findings.add(Severity::Good, HASH, "the sha256 checksum at the end of the file is right"),
                Ok(false) => {}
                Err(damage @ ToolError::DamagedSnapshot { .. }) => {
                    findings.add(Severity::Problem, HASH, damage.to_string());
                }
                Err(error) => return Err(error),
            }
            None
        }
    };
    let checked = database::check(source, log.as_ref().map(|log| &log.members), &mut findings, progress)?;
    if let (Some(dir), Some(log), Some(checked)) = (dir, log, checked) {
        // Checksums show that the database belongs to the member's other files.
        if source.is_copy || source.checksums.is_some() {
            log::check_owner(options.disk.as_ref(), &dir, &log, &checked.member_ids, &mut findings);
        }
        log::compare(&log, &checked.applied, source.is_copy, &mut findings);
    }
    findings.add_verdict(options.disk.as_ref(), db);
    Ok(findings.list)
}

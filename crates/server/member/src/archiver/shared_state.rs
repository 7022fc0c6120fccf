//! The state of the archive, for the status call and the metrics.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use archive::{Marks, Status};
use nonpoison::Mutex;
use proto::quoratepb::ArchiveStatusResponse;

use super::Destination;
use runtime::clock::Clock;

/// A step of the writer that takes longer is stuck, for example on a network share that hangs.
const STEP_TIME_MAX: Duration = Duration::from_secs(25);
/// How long a report waits for a new proof, and how often it looks for it.
const PROOF_TIMEOUT: Duration = Duration::from_secs(2);
const PROOF_POLL_INTERVAL: Duration = Duration::from_millis(20);

pub struct SharedArchiveState {
    /// The URL without its secrets.
    pub url: String,
    pub is_encrypted: bool,
    pub(super) marks: Marks,
    pub(super) clock: Clock,
    status: Mutex<Status>,
    /// When the writer's present step began.
    step_began: Mutex<Option<Duration>>,
    pub(super) is_proof_wanted: AtomicBool,
    check_failure: Mutex<Option<String>>,
    key_failure: Mutex<Option<String>>,
}

/// The state at one moment.
pub struct ArchiveReport {
    pub status: Status,
    /// The age of the oldest entry that the archive is not known to have.
    pub lag: Duration,
    /// Why the last scheduled check on this member has failed.
    pub check_failure: Option<String>,
}

impl SharedArchiveState {
    pub(super) fn new(destination: &Destination, clock: Clock) -> SharedArchiveState {
        SharedArchiveState {
            url: archivestore::display_url(&destination.config.url),
            is_encrypted: destination.key.is_some(),
            marks: Marks::default(),
            clock,
            status: Mutex::default(),
            step_began: Mutex::default(),
            is_proof_wanted: false.into(),
            check_failure: Mutex::default(),
            key_failure: Mutex::default(),
        }
    }

    pub(super) fn set_stepping(&self, is_stepping: bool) {
        *self.step_began.lock() = is_stepping.then(|| self.clock.elapsed());
    }

    pub(super) fn set_status(&self, status: Status) {
        *self.status.lock() = status;
    }

    pub(super) fn archived_index(&self) -> u64 {
        self.status.lock().end.index
    }

    pub(super) fn set_check_failure(&self, failure: Option<String>) {
        *self.check_failure.lock() = failure;
    }

    /// Returns the failure before.
    pub(super) fn replace_key_failure(&self, failure: Option<String>) -> Option<String> {
        std::mem::replace(&mut self.key_failure.lock(), failure)
    }

    /// Like [`SharedArchiveState::report`], after the writer has looked at the store again if that is quick.
    pub async fn fresh_report(&self) -> ArchiveReport {
        let asked = self.clock.elapsed();
        loop {
            let report = self.report();
            let Status { is_writing, is_restorable, proved_at, error, .. } = &report.status;
            let is_awaited = *is_writing && *is_restorable && error.is_none() && *proved_at < Some(asked);
            if !is_awaited || self.clock.elapsed() >= asked + PROOF_TIMEOUT {
                return report;
            }
            self.is_proof_wanted.store(true, Relaxed);
            tokio::time::sleep(PROOF_POLL_INTERVAL).await;
        }
    }

    /// Without a header.
    pub fn response(&self, report: ArchiveReport) -> ArchiveStatusResponse {
        let check_failure = report.check_failure.as_ref().map(|failure| format!("the last check failed: {failure}"));
        ArchiveStatusResponse {
            header: None,
            enabled: true,
            url: self.url.clone(),
            encrypted: self.is_encrypted,
            writing: report.status.is_writing,
            revision: report.revision(),
            lag_ms: i64::try_from(report.lag.as_nanos().div_ceil(1_000_000)).unwrap_or(i64::MAX),
            snapshot_time_ms: report.status.snapshot.map_or(0, |snapshot| snapshot.position.time().unix_millis()),
            verified_time_ms: report.status.verified.map_or(0, archive::Time::unix_millis),
            incomplete: !report.status.is_restorable,
            error: report.status.error.or(check_failure).unwrap_or_default(),
        }
    }

    /// The lag is computed here, so that it also grows while the archiver waits for the store.
    pub fn report(&self) -> ArchiveReport {
        let mut status = self.status.lock().clone();
        status.error = status.error.or_else(|| self.key_failure.lock().clone());
        let began = *self.step_began.lock();
        if let Some(taken) = began.map(|began| self.clock.elapsed() - began).filter(|taken| *taken > STEP_TIME_MAX) {
            status.error = Some(format!("the store has not answered for {} s", taken.as_secs()));
            status.is_restorable = false;
        }
        let lag = self.marks.age_after(status.end.index, super::now(self.clock)).unwrap_or_default();
        let check_failure = self.check_failure.lock().clone();
        ArchiveReport { status, lag, check_failure }
    }
}

impl ArchiveReport {
    /// The newest revision that is known to be restorable; 0 if there is none.
    pub fn revision(&self) -> i64 {
        match self.status.snapshot {
            Some(_) if self.status.is_restorable => self.status.end.revision,
            Some(snapshot) => snapshot.position.revision,
            None => 0,
        }
    }
}

//! The state of the archive, for the status call and the metrics.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use archive::{Marks, Status};

use super::Destination;
use runtime::clock::Clock;

pub struct SharedArchiveState {
    /// Without secrets.
    pub url: String,
    pub is_encrypted: bool,
    pub(super) marks: Marks,
    pub(super) clock: Clock,
    status: Mutex<Status>,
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
            check_failure: Mutex::default(),
            key_failure: Mutex::default(),
        }
    }

    pub(super) fn set_status(&self, status: Status) {
        *self.status.lock().unwrap_or_else(PoisonError::into_inner) = status;
    }

    pub(super) fn archived_index(&self) -> u64 {
        self.status.lock().unwrap_or_else(PoisonError::into_inner).end.index
    }

    pub(super) fn set_check_failure(&self, failure: Option<String>) {
        *self.check_failure.lock().unwrap_or_else(PoisonError::into_inner) = failure;
    }

    /// Returns the failure before.
    pub(super) fn replace_key_failure(&self, failure: Option<String>) -> Option<String> {
        std::mem::replace(&mut self.key_failure.lock().unwrap_or_else(PoisonError::into_inner), failure)
    }

    /// The lag is computed here, so that it also grows while the archiver waits for the store.
    pub fn report(&self) -> ArchiveReport {
        let mut status = self.status.lock().unwrap_or_else(PoisonError::into_inner).clone();
        status.error = status.error.or_else(|| self.key_failure.lock().unwrap_or_else(PoisonError::into_inner).clone());
        let lag = self.marks.age_after(status.end.index, super::now(self.clock)).unwrap_or_default();
        let check_failure = self.check_failure.lock().unwrap_or_else(PoisonError::into_inner).clone();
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

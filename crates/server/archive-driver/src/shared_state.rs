//! The state of the archive. [`SharedArchiveState::report`] decides what the status call, the metrics and the findings say.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use archive::{Marks, Status};
use nonpoison::Mutex;
use proto::calls::{ARCHIVE_LACKS_V2_KEYS, ARCHIVE_LEFT_BEHIND, ARCHIVE_NOT_SHARED};
use proto::quoratepb::ArchiveStatusResponse;
use state::StateView;

use super::Destination;
use member::handle::MemberHandle;
use runtime::clock::Clock;

/// A step of the writer that takes longer is stuck, for example on a network share that hangs.
const STEP_TIME_MAX: Duration = Duration::from_secs(25);
/// How long a report waits for a new proof, and how often it looks for it.
const PROOF_TIMEOUT: Duration = Duration::from_secs(2);
const PROOF_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A member that can't catch up for this long is left behind. It is less than the default timeout of `etcdctl`, so that
/// the caller learns the reason.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);
const CATCH_UP_RETRY_PAUSE: Duration = Duration::from_millis(200);

pub struct SharedArchiveState {
    /// The URL without its secrets.
    pub url: String,
    /// `None` if the archive is not encrypted.
    pub key_name: Option<String>,
    pub(super) marks: Marks,
    pub(super) clock: Clock,
    status: Mutex<Status>,
    /// When the writer's present step began.
    step_began: Mutex<Option<Duration>>,
    pub(super) is_proof_wanted: AtomicBool,
    check_failure: Mutex<Option<String>>,
    key_failure: Mutex<Option<String>>,
    /// Since when the member has been trying in vain to catch up with the cluster.
    left_behind_since: Mutex<Option<Duration>>,
    /// Whether another member writes to a different store under the same URL.
    is_unshared: AtomicBool,
}

/// The state at one moment.
pub struct ArchiveReport {
    /// What the writer knows of its store.
    pub status: Status,
    /// The verdict, without a header.
    pub response: ArchiveStatusResponse,
    /// Whether a restore from the archive's URL would bring back all kinds of data, up to its lag.
    pub is_restorable: bool,
    /// Whether the last scheduled check on this member has failed.
    pub has_failed_check: bool,
}

impl SharedArchiveState {
    pub(super) fn new(destination: &Destination, clock: Clock) -> SharedArchiveState {
        SharedArchiveState {
            url: archivestore::display_url(&destination.config.url),
            key_name: destination.key.as_ref().map(archive::Key::name),
            marks: Marks::default(),
            clock,
            status: Mutex::default(),
            step_began: Mutex::default(),
            is_proof_wanted: false.into(),
            check_failure: Mutex::default(),
            key_failure: Mutex::default(),
            left_behind_since: Mutex::default(),
            is_unshared: false.into(),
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

    /// Why the key can't be loaded again, or is another one.
    pub fn key_failure(&self) -> Option<String> {
        self.key_failure.lock().clone()
    }

    /// Returns the value before.
    pub(super) fn replace_unshared(&self, is_unshared: bool) -> bool {
        self.is_unshared.swap(is_unshared, Relaxed)
    }

    /// What the writer has last said, and whether it has hung since.
    pub fn status(&self) -> Status {
        let mut status = self.status.lock().clone();
        status.error = status.error.or_else(|| self.key_failure());
        let began = *self.step_began.lock();
        if let Some(taken) = began.map(|began| self.clock.elapsed() - began).filter(|taken| *taken > STEP_TIME_MAX) {
            status.error = Some(format!("the store has not answered for {} s", taken.as_secs()));
            status.is_restorable = false;
        }
        status
    }

    /// Judges the archive. The lag is computed here, so that it also grows while the archiver waits for the store.
    pub fn report(&self, view: &StateView) -> ArchiveReport {
        let (status, now) = (self.status(), super::now(self.clock));
        let left_behind_for = self.left_behind_since.lock().map(|since| now.monotonic.saturating_sub(since));
        // The marks count only the entries that have arrived. If this member stands by, another one may well archive the rest.
        let unseen_lag = left_behind_for.filter(|_| status.is_writing);
        let lag = self.marks.age_after(status.end.index, now).max(unseen_lag).unwrap_or_default();
        let is_unshared = self.is_unshared.load(Relaxed);
        let has_v2_keys = view.v2().has_values_below(state::v2::KEYS_PREFIX);
        let check_failure = self.check_failure.lock().clone();
        // What may last for long comes last, so that it hides no new fault.
        let errors = [
            status.error.clone(),
            left_behind_for.map(|_| ARCHIVE_LEFT_BEHIND.to_owned()),
            is_unshared.then(|| ARCHIVE_NOT_SHARED.to_owned()),
            check_failure.as_ref().map(|failure| format!("the last check failed: {failure}")),
            has_v2_keys.then(|| ARCHIVE_LACKS_V2_KEYS.to_owned()),
        ];
        let response = ArchiveStatusResponse {
            header: None,
            enabled: true,
            url: self.url.clone(),
            encrypted: self.key_name.is_some(),
            writing: status.is_writing,
            revision: restorable_revision(&status),
            lag_ms: i64::try_from(lag.as_nanos().div_ceil(1_000_000)).unwrap_or(i64::MAX),
            snapshot_time_ms: status.snapshot.map_or(0, |snapshot| snapshot.position.time().unix_millis()),
            verified_time_ms: status.verified.map_or(0, archive::Time::unix_millis),
            incomplete: !status.is_restorable,
            error: errors.into_iter().flatten().next().unwrap_or_default(),
        };
        let is_restorable = status.is_restorable && unseen_lag.is_none() && !is_unshared && !has_v2_keys;
        ArchiveReport { status, response, is_restorable, has_failed_check: check_failure.is_some() }
    }

    /// Makes the next report rest on a new look at the cluster, and at the store if that is quick.
    pub async fn refresh(&self, handle: &MemberHandle) {
        tokio::join!(self.await_proof(), self.confirm_current(handle));
    }

    async fn await_proof(&self) {
        let asked = self.clock.elapsed();
        loop {
            let Status { is_writing, is_restorable, proved_at, error, .. } = self.status();
            let is_awaited = is_writing && is_restorable && error.is_none() && proved_at < Some(asked);
            if !is_awaited || self.clock.elapsed() >= asked + PROOF_TIMEOUT {
                return;
            }
            self.is_proof_wanted.store(true, Relaxed);
            tokio::time::sleep(PROOF_POLL_INTERVAL).await;
        }
    }

    /// Returns whether the member has applied all that the cluster has committed. Later reports have the outcome.
    pub(super) async fn confirm_current(&self, handle: &MemberHandle) -> bool {
        let began = self.clock.elapsed();
        let attempts = async {
            // The leader of a restored cluster may still answer, with an index from another log.
            while handle.gauges().is_membership_in_doubt() || handle.catch_up().await.is_err() {
                tokio::time::sleep(CATCH_UP_RETRY_PAUSE).await;
            }
        };
        let is_current = tokio::time::timeout(CATCH_UP_TIMEOUT, attempts).await.is_ok();
        let mut since = self.left_behind_since.lock();
        *since = if is_current { None } else { since.or(Some(began)) };
        is_current
    }
}

/// The newest revision that is known to be restorable; 0 if there is none.
fn restorable_revision(status: &Status) -> i64 {
    match status.snapshot {
        Some(_) if status.is_restorable => status.end.revision,
        Some(snapshot) => snapshot.position.revision,
        None => 0,
    }
}

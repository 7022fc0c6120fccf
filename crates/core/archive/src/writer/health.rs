//! Tracks the writer's failures: the current one, when to retry, and what to report to the operator.

use std::time::Duration;

use super::{CLOCK_LEAD_MAX, Notice, Now};
use crate::error::Error;
use crate::store::StoreError;
use crate::time::Time;

const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// After a failure that is unlikely to end by itself, such as a wrong key.
const REFUSAL_PAUSE: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Health {
    failure: Option<Failure>,
    /// Set while the archive's time is far ahead of the clock. The writer keeps writing.
    clock_failure: Option<String>,
    /// Since the start of the process.
    pub failures: u64,
}

/// A series of failed steps.
struct Failure {
    /// The text of the last failure.
    text: String,
    /// Whether one of the failures showed that the archive belongs to another cluster.
    is_refusal: bool,
}

impl Health {
    pub fn error(&self) -> Option<String> {
        self.failure.as_ref().map(|failure| &failure.text).or(self.clock_failure.as_ref()).cloned()
    }

    pub fn is_refused(&self) -> bool {
        self.failure.as_ref().is_some_and(|failure| failure.is_refusal)
    }

    /// Records a failed step, and returns the pause before the next one.
    pub fn failed(&mut self, error: &Error, notices: &mut Vec<Notice>) -> Duration {
        self.failures += 1;
        let text = error.to_string();
        let is_lasting = !matches!(
            error,
            Error::Log(_) | Error::Stalled | Error::Store(StoreError::Unavailable(_) | StoreError::Missing(_))
        );
        let is_news = |before: &Failure| is_lasting && before.text != text && !matches!(error, Error::Store(_));
        if self.failure.as_ref().is_none_or(is_news) {
            notices.push(Notice::Failing(text.clone()));
        }
        let is_refusal = self.is_refused() || matches!(error, Error::OtherCluster { .. } | Error::OtherHistory(_));
        self.failure = Some(Failure { text, is_refusal });
        if is_lasting { REFUSAL_PAUSE } else { RETRY_PAUSE }
    }

    pub fn recovered(&mut self, notices: &mut Vec<Notice>) {
        if self.failure.take().is_some() {
            notices.push(Notice::Recovered);
        }
    }

    /// Checks whether the archive's time is ahead of the clock. The archive's time never decreases, so after one clock
    /// was far ahead, all changes get that clock's time until the real time catches up.
    pub fn check_clock(&mut self, archive_time: Time, now: Now, notices: &mut Vec<Notice>) {
        let failure = (archive_time.since(now.wall) > CLOCK_LEAD_MAX).then(|| {
            format!(
                "the archive's time is {archive_time}, far ahead of this member's clock; unless that clock is wrong, \
                 changes until then can be restored only by revision, and nothing expires; a new location ends this"
            )
        });
        if self.clock_failure.is_none() {
            notices.extend(failure.clone().map(Notice::Failing));
        }
        self.clock_failure = failure;
    }
}

//! Deletes what has expired, one object at a time, between the pieces of the log.

use std::time::Duration;

use super::{Notice, Now, Pause, Writer};
use crate::error::Error;
use crate::retention;

const EXPIRY_RETRY_PAUSE: Duration = Duration::from_secs(600);

impl Writer {
    pub(super) fn is_expiry_due(&self, now: Now) -> bool {
        let has_work = !self.expired.is_empty() || self.expire_at.is_some_and(|at| at <= now.monotonic);
        has_work && !self.is_verifying && !self.needs_snapshot()
    }

    /// Deletes an old object. A failure is retried much later, because it does not endanger any data.
    pub(super) fn expire(&mut self, now: Now) -> Pause {
        if !self.is_expiry_due(now) {
            return Pause::Idle;
        }
        let outcome = match self.expired.pop_front() {
            Some(name) => self.objects.store.delete(&name).map_err(Error::from),
            None => retention::plan(&self.objects, self.options.policy, now.wall).map(|names| {
                self.notices.extend((!names.is_empty()).then_some(Notice::Expired { objects: names.len() }));
                (self.expired, self.expire_at) = (names.into(), None);
            }),
        };
        if let Err(error) = outcome {
            self.failures += 1;
            self.notices.push(Notice::ExpiryFailed(error.to_string()));
            self.expired.clear();
            self.expire_at = Some(now.monotonic + EXPIRY_RETRY_PAUSE);
        }
        Pause::None
    }
}

//! Deletes what has expired, one object at a time, between the pieces of the log.

use std::time::Duration;

use super::session::{Session, Step};
use super::{Context, Notice, Now};
use crate::error::Error;
use crate::retention;

const EXPIRY_RETRY_PAUSE: Duration = Duration::from_mins(10);

#[derive(Default)]
pub(super) struct ExpirySchedule {
    /// When to look for objects to delete.
    pub due_at: Option<Duration>,
    /// A scheduled check is reading the archive.
    pub is_suspended: bool,
}

impl Session {
    pub fn is_expiry_due(&self, context: &Context, now: Now) -> bool {
        let has_work = !self.expired.is_empty() || context.expiry.due_at.is_some_and(|at| at <= now.monotonic);
        has_work && !context.expiry.is_suspended && !context.archive.needs_snapshot() && context.archive.is_proved()
    }

    /// Deletes an old object. A failure is retried much later, because it does not endanger any data.
    pub fn expire(&mut self, context: &mut Context, now: Now) -> Step {
        if !self.is_expiry_due(context, now) {
            return Step::Idle;
        }
        let outcome = match self.expired.pop_front() {
            Some(name) => context.objects.store.delete(&name).map_err(Error::from),
            None => retention::plan(&context.objects, context.options.policy, now.wall).map(|names| {
                context.notices.extend((!names.is_empty()).then_some(Notice::Expired { objects: names.len() }));
                (self.expired, context.expiry.due_at) = (names.into(), None);
            }),
        };
        if let Err(error) = outcome {
            context.health.failures += 1;
            context.notices.push(Notice::ExpiryFailed(error.to_string()));
            self.expired.clear();
            context.expiry.due_at = Some(now.monotonic + EXPIRY_RETRY_PAUSE);
        }
        Step::Worked
    }
}

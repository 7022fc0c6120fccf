//! Slows down a step that has to be repeated, and then stops it.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::{Decision, Step, seconds};

const ATTEMPTS_MAX: u32 = 5;
/// The wait after the first attempt. It doubles with each further one.
const FIRST_WAIT: Duration = Duration::from_secs(2);
/// A step that has not been due for this long counts as successful.
const FORGOTTEN_AFTER: Duration = Duration::from_mins(10);

#[derive(Debug, Default)]
pub(crate) struct RetryLimiter {
    attempts: BTreeMap<Step, Attempts>,
}

#[derive(Debug)]
struct Attempts {
    count: u32,
    taken_at: Duration,
    due_at: Duration,
}

/// Why a step is not taken.
pub(crate) enum Held {
    Waits(String),
    Stopped(String),
}

impl RetryLimiter {
    /// Notes that the step is due, and says whether it has to wait.
    pub fn holds(&mut self, decision: &Decision, now: Duration) -> Option<Held> {
        self.attempts.retain(|_, attempts| now < attempts.due_at + FORGOTTEN_AFTER);
        let attempts = self.attempts.get_mut(&decision.step)?;
        attempts.due_at = now;
        let Attempts { count, taken_at, .. } = *attempts;
        let reason = &decision.reason;
        let left = (taken_at + FIRST_WAIT * (1 << (count - 1))).saturating_sub(now);
        if !left.is_zero() {
            return Some(Held::Waits(format!("Waits {} before it repeats this step: {reason}", seconds(left))));
        }
        (count >= ATTEMPTS_MAX).then(|| {
            Held::Stopped(format!(
                "Has stopped this step after {count} attempts: {reason} Look for the cause in the members' logs. \
                 `etcdctl autopilot pause`, and `resume` a few seconds later, allow new attempts."
            ))
        })
    }

    pub fn note_taken(&mut self, step: Step, now: Duration) {
        let count = self.attempts.get(&step).map_or(0, |attempts| attempts.count) + 1;
        self.attempts.insert(step, Attempts { count, taken_at: now, due_at: now });
    }

    /// Forgets the attempts of steps that have worked, or whose failure says nothing about the next attempt.
    pub fn forget(&mut self, is_obsolete: impl Fn(Step) -> bool) {
        self.attempts.retain(|step, _| !is_obsolete(*step));
    }
}

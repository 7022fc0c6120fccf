//! Decides how often a read or a write is tried before it counts as failed or slow. The caller measures the time and
//! enforces the deadline.

use std::time::Duration;

use proto::quoratepb::Attempt;

/// The pause after an error. A change of the leader ends requests early, also in a healthy cluster.
pub const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// A request that takes longer is slow, unless the election timeout is longer still.
pub(crate) const SLOW_MS: i64 = 1000;

/// The best outcome so far.
#[derive(Default)]
pub struct Attempts {
    quickest_ms: Option<i64>,
    last_error: Option<String>,
}

impl Attempts {
    /// Returns whether to try again. One slow request may be bad luck, so it gets a second chance.
    pub fn note(&mut self, outcome: Result<Duration, String>) -> bool {
        match outcome {
            Ok(took) => {
                let took_ms = i64::try_from(took.as_millis()).unwrap_or(i64::MAX);
                let is_first = self.quickest_ms.is_none();
                self.quickest_ms = Some(self.quickest_ms.map_or(took_ms, |quickest| quickest.min(took_ms)));
                is_first && took_ms > SLOW_MS
            }
            Err(error) => {
                self.last_error = Some(error);
                true
            }
        }
    }

    /// `timeout` is the time that all attempts had together.
    pub fn finish(self, timeout: Duration) -> Attempt {
        match self.quickest_ms {
            Some(took_ms) => Attempt { error: String::new(), took_ms },
            None => {
                let error = self.last_error.unwrap_or_else(|| format!("no response within {} s", timeout.as_secs()));
                Attempt { error, took_ms: 0 }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of the outcomes are used, and the result.
    fn after(outcomes: &[Result<u64, &str>]) -> (usize, String, i64) {
        let mut attempts = Attempts::default();
        let mut note = |it: &Result<u64, &str>| attempts.note(it.map(Duration::from_millis).map_err(str::to_owned));
        let used = outcomes.iter().position(|outcome| !note(outcome)).map_or(outcomes.len(), |last| last + 1);
        let Attempt { error, took_ms } = attempts.finish(Duration::from_secs(3));
        (used, error, took_ms)
    }

    #[test]
    fn the_best_outcome_counts() {
        assert_eq!(after(&[Ok(5), Ok(1)]), (1, String::new(), 5));
        assert_eq!(after(&[Err("leader changed"), Ok(5)]), (2, String::new(), 5));
        assert_eq!(after(&[Ok(1500), Ok(1200), Ok(1)]), (2, String::new(), 1200));
        assert_eq!(after(&[Ok(1500), Err("late")]), (2, String::new(), 1500));
        assert_eq!(after(&[Err("a"), Err("b")]), (2, "b".to_owned(), 0));
        assert_eq!(after(&[]), (0, "no response within 3 s".to_owned(), 0));
    }
}

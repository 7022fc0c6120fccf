//! The window in which writes are counted: the revisions that the store had in the last seconds.

use nonpoison::Mutex;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// With one more sample than intervals, a full window lasts 10 to 11 seconds.
const SAMPLES_MAX: usize = 11;

/// Times with their revisions, oldest first.
#[derive(Default)]
pub struct WriteWindow(Mutex<VecDeque<(Instant, i64)>>);

impl WriteWindow {
    pub fn add(&self, now: Instant, revision: i64) {
        let mut samples = self.0.lock();
        if samples.len() == SAMPLES_MAX {
            samples.pop_front();
        }
        samples.push_back((now, revision));
    }

    /// The oldest sample since which all changes are known: a compaction removes those up to its revision.
    pub fn start(&self, compact_revision: i64) -> Option<(Instant, i64)> {
        let samples = self.0.lock();
        samples.iter().copied().find(|(_, revision)| *revision >= compact_revision)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_moves_on_and_a_compaction_shortens_it() {
        let (window, began) = (WriteWindow::default(), Instant::now());
        let sample = |second: u32| (began + SAMPLE_INTERVAL * second, i64::from(second) * 100);
        assert_eq!(window.start(-1), None);
        (0..=30).map(sample).for_each(|(time, revision)| window.add(time, revision));
        assert_eq!(window.start(-1), Some(sample(20)));
        assert_eq!(window.start(2500), Some(sample(25)));
        assert_eq!(window.start(2501), Some(sample(26)));
        assert_eq!(window.start(3001), None);
    }
}

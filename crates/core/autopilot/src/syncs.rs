//! How long the syncs of a member's log usually take. It is a median over rounds, so that a short stall doesn't count.

use std::collections::VecDeque;
use std::time::Duration;

use proto::quoratepb::MemberReport;

const SAMPLES_MAX: usize = 15;
const SAMPLES_MIN: usize = 8;
/// Samples expire after this time, so that an idle disk that was slow gets another chance.
const AGE_MAX: Duration = Duration::from_mins(1);

#[derive(Debug, Default)]
pub(crate) struct Syncs {
    /// The counters of the last report.
    last: Option<(u64, u64)>,
    /// The time and the mean of each round with syncs, the newest first.
    samples: VecDeque<(Duration, Duration)>,
}

impl Syncs {
    pub fn add(&mut self, report: &MemberReport, now: Duration) {
        let Some((syncs, micros)) = self.last.replace((report.syncs, report.syncs_us)) else { return };
        // The counters go back at a restart.
        if report.syncs > syncs && report.syncs_us >= micros {
            self.samples.truncate(SAMPLES_MAX - 1);
            self.samples.push_front((now, Duration::from_micros((report.syncs_us - micros) / (report.syncs - syncs))));
        }
    }

    pub fn usual(&self, now: Duration) -> Option<Duration> {
        let recent = self.samples.iter().filter(|(at, _)| now < *at + AGE_MAX);
        let mut means: Vec<Duration> = recent.map(|(_, mean)| *mean).collect();
        means.sort();
        (means.len() >= SAMPLES_MIN).then(|| means[(means.len() - 1) / 2])
    }
}

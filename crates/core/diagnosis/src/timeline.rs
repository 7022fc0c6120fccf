//! The history of one member's faults in the last 15 minutes. It receives a [`Moment`] about once a second.

use std::collections::VecDeque;
use std::time::Duration;

use proto::quoratepb::Episode;
use proto::quoratepb::episode::Kind;

/// How long an episode is remembered after its end.
pub const MEMORY: Duration = Duration::from_mins(15);
/// Shorter stalls and pauses are within the usual timeouts of clients.
pub const STALL_MIN: Duration = Duration::from_secs(5);
/// A commit of the database may write many megabytes, so it gets more time than a sync of the log.
pub const COMMIT_HANG_MIN: Duration = Duration::from_secs(10);
const SLOW_SYNC_MIN: Duration = Duration::from_secs(1);
/// The limit applies to each kind separately, so that one kind can't displace another.
const EPISODES_MAX: usize = 100;
/// How long an applied entry counts as proof that writes work. An idle cluster is probed at most this often.
const PROOF_AGE_MAX: Duration = Duration::from_mins(5);
/// How long a failed proposal or a wait casts doubt on that proof.
const DOUBT_AGE_MAX: Duration = Duration::from_secs(10);
/// Fewer keys are deleted in normal use, even if they are most of a small store.
const DELETED_KEYS_MIN: i64 = 1000;

/// The member at one time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Moment {
    /// Since the start of the process.
    pub at: Duration,
    pub term: u64,
    pub has_leader: bool,
    /// The last term whose election a leader has asked for. Only voters learn that.
    pub handover_term: u64,
    pub is_voter: bool,
    pub last_index: u64,
    pub applied_index: u64,
    /// Whether it installs a snapshot, which is progress although no entry is applied.
    pub is_installing: bool,
    pub failed_proposals: u64,
    pub revision: i64,
    pub keys: i64,
    /// The slowest sync of the log that has ended since the previous moment.
    pub slowest_sync: Duration,
}

#[derive(Default)]
pub struct Timeline {
    last: Option<Moment>,
    /// The term of the last leader that was seen; 0 before the first.
    led_term: u64,
    stalled_since: Option<Duration>,
    applied_at: Option<Duration>,
    doubted_at: Option<Duration>,
    /// The oldest first, each with the time to which its `ended_ms_ago` refers.
    episodes: VecDeque<(Duration, Episode)>,
}

impl Timeline {
    /// `starts` are the episodes of this process's start and earlier ones, the oldest first.
    pub fn after(starts: Vec<Episode>) -> Timeline {
        Timeline { episodes: starts.into_iter().map(|start| (Duration::ZERO, start)).collect(), ..Timeline::default() }
    }

    pub fn add(&mut self, now: Moment) {
        if let Some(last) = self.last.replace(now) {
            self.note_progress(&last, &now);
        }
        if now.slowest_sync >= SLOW_SYNC_MIN {
            self.record(now.at, episode(Kind::SlowSync, now.slowest_sync));
        }
        if now.has_leader && now.term > self.led_term {
            // The first leader that a process sees says nothing about the cluster.
            if self.led_term != 0 && now.is_voter {
                let kind = if now.handover_term == now.term { Kind::Handover } else { Kind::Election };
                self.record(now.at, Episode { term: now.term, ..episode(kind, Duration::ZERO) });
            }
            self.led_term = now.term;
        }
    }

    fn note_progress(&mut self, last: &Moment, now: &Moment) {
        let has_applied = now.applied_index != last.applied_index;
        if has_applied {
            self.applied_at = Some(now.at);
        }
        if now.failed_proposals != last.failed_proposals {
            self.doubted_at = Some(now.at);
        }
        if last.keys - now.keys >= DELETED_KEYS_MIN.max(last.keys / 2) {
            self.record(now.at, Episode { revision: last.revision, ..episode(Kind::Deletion, Duration::ZERO) });
        }
        let gap = now.at.saturating_sub(last.at);
        let was_paused = gap > STALL_MIN;
        if was_paused {
            self.record(now.at, episode(Kind::Pause, gap));
        }
        let is_waiting = |moment: &Moment| !moment.has_leader || moment.last_index > moment.applied_index;
        let is_stalled = self.led_term != 0 && is_waiting(last) && is_waiting(now) && !has_applied;
        if is_stalled && !now.is_installing && !was_paused {
            self.stalled_since.get_or_insert(last.at);
            self.doubted_at = Some(now.at);
        } else if let Some(length) = self.stalled_since.take().map(|since| last.at - since)
            && length >= STALL_MIN
        {
            self.record(now.at, episode(Kind::Stall, length));
        }
    }

    pub fn record(&mut self, at: Duration, new: Episode) {
        if new.kind() != Kind::LockWait {
            let older = self.episodes.iter_mut().filter(|(_, older)| older.kind == new.kind);
            older.for_each(|(_, older)| older.detail.clear());
        }
        let is_of_kind = |(_, episode): &(Duration, Episode)| episode.kind == new.kind;
        if self.episodes.iter().filter(|entry| is_of_kind(entry)).count() >= EPISODES_MAX
            && let Some(oldest) = self.episodes.iter().position(is_of_kind)
        {
            self.episodes.remove(oldest);
        }
        self.episodes.push_back((at, new));
    }

    /// For how long the member has had no leader, or entries have waited and none was applied.
    pub fn stalled_for(&self) -> Duration {
        self.stalled_since.zip(self.last).map_or(Duration::ZERO, |(since, last)| last.at - since)
    }

    /// Whether recent traffic proves that writes work, so that no probe is needed.
    pub fn proves_writes(&self, now: Duration) -> bool {
        let is_within = |at: Option<Duration>, age_max| at.is_some_and(|at| now.saturating_sub(at) <= age_max);
        // A start ends with a write.
        is_within(self.applied_at.or(Some(Duration::ZERO)), PROOF_AGE_MAX) && !is_within(self.doubted_at, DOUBT_AGE_MAX)
    }

    pub fn episodes(&self, now: Duration) -> Vec<Episode> {
        let aged = |(at, episode): &(Duration, Episode)| Episode {
            ended_ms_ago: episode.ended_ms_ago + millis(now.saturating_sub(*at)),
            ..episode.clone()
        };
        self.episodes.iter().map(aged).filter(|episode| episode.ended_ms_ago < millis(MEMORY)).collect()
    }
}

fn episode(kind: Kind, length: Duration) -> Episode {
    Episode { kind: kind as i32, length_ms: millis(length), ..Episode::default() }
}

/// Converts a duration to the milliseconds that the members' facts use.
pub fn millis(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn secs(secs: u64) -> Duration {
        Duration::from_secs(secs)
    }

    /// A voter that has a leader in the term 2 and applies an entry each second, except as `change` says.
    fn lived(seconds: impl Iterator<Item = u64>, change: impl Fn(u64, &mut Moment)) -> Timeline {
        let mut timeline = Timeline::default();
        for second in seconds {
            let mut moment =
                Moment { at: secs(second), term: 2, has_leader: true, is_voter: true, ..Moment::default() };
            (moment.last_index, moment.applied_index) = (second + 1, second);
            change(second, &mut moment);
            timeline.add(moment);
        }
        timeline
    }

    /// Kind, age and length in seconds.
    fn seen(timeline: &Timeline, second: u64) -> Vec<(Kind, i64, i64)> {
        let row = |episode: &Episode| (episode.kind(), episode.ended_ms_ago / 1000, episode.length_ms / 1000);
        timeline.episodes(secs(second)).iter().map(row).collect()
    }

    #[test]
    fn a_busy_member_and_an_idle_one_have_no_episodes() {
        assert_eq!(seen(&lived(0..60, |_, _| {}), 60), []);
        let idle = lived(0..400, |_, moment| (moment.last_index, moment.applied_index) = (4, 4));
        assert_eq!(seen(&idle, 400), []);
        assert_eq!([300, 301].map(|second| idle.proves_writes(secs(second))), [true, false]);
    }

    #[test]
    fn elections_are_told_from_handovers_and_from_the_first_leader() {
        let terms = |second: u64, moment: &mut Moment| (moment.term, moment.handover_term) = (2 + second / 10, 4);
        assert_eq!(seen(&lived(0..30, terms), 30), [(Kind::Election, 20, 0), (Kind::Handover, 10, 0)]);
        let of_learner = lived(0..30, |second, moment| (moment.term, moment.is_voter) = (2 + second, false));
        assert_eq!(seen(&of_learner, 30), []);
    }

    #[test]
    fn a_stall_needs_seconds_without_progress() {
        let stuck = |from: u64, to: u64| {
            move |second: u64, moment: &mut Moment| {
                if (from..=to).contains(&second) {
                    moment.applied_index = from;
                }
            }
        };
        assert_eq!(seen(&lived(0..30, stuck(10, 14)), 30), []);
        assert_eq!(seen(&lived(0..30, stuck(10, 17)), 30), [(Kind::Stall, 12, 7)]);
        assert_eq!([24, 25].map(|second| lived(0..20, stuck(10, 14)).proves_writes(secs(second))), [false, true]);
        let going_on = lived(0..30, stuck(10, 40));
        assert_eq!((going_on.stalled_for(), going_on.proves_writes(secs(30))), (secs(19), false));
        let installing = lived(0..30, |second, moment| {
            stuck(10, 20)(second, moment);
            moment.is_installing = true;
        });
        assert_eq!(seen(&installing, 30), []);
    }

    #[test]
    fn a_missing_leader_counts_only_after_the_first_one() {
        let leaderless = lived(0..40, |second, moment| {
            (moment.last_index, moment.applied_index) = (0, 0);
            moment.has_leader = second % 20 >= 10;
        });
        assert_eq!(seen(&leaderless, 40), [(Kind::Stall, 10, 9)]);
    }

    #[test]
    fn only_the_sudden_loss_of_most_keys_is_a_deletion() {
        let after = |before: i64, left: i64| {
            seen(&lived(0..9, |second, moment| moment.keys = if second < 5 { before } else { left }), 9).len()
        };
        assert_eq!([after(3000, 1500), after(3000, 1501), after(999, 0), after(0, 3000)], [1, 0, 0, 0]);
    }

    #[test]
    fn a_failed_proposal_casts_doubt_for_a_while() {
        let timeline = lived(0..20, |second, moment| moment.failed_proposals = u64::from(second >= 15));
        assert_eq!([20, 26].map(|second| timeline.proves_writes(secs(second))), [false, true]);
    }

    #[test]
    fn episodes_are_bounded_and_forgotten_after_a_quarter_of_an_hour() {
        let timeline = lived((0..10).chain(20..500), |second, moment| moment.slowest_sync = secs(second / 100));
        let episodes = seen(&timeline, 500);
        assert_eq!((episodes[0], episodes.len()), ((Kind::Pause, 480, 11), 1 + EPISODES_MAX));
        assert_eq!(seen(&timeline, 499 + 899), [(Kind::SlowSync, 899, 4)]);
        assert_eq!(seen(&timeline, 499 + 900), []);
        let crash = |ended_ms_ago| Episode { ended_ms_ago, ..episode(Kind::Crash, Duration::ZERO) };
        let restarted = Timeline::after([890_000, 0].map(crash).into());
        assert_eq!(seen(&restarted, 10), [(Kind::Crash, 10, 0)]);
    }
}

//! Whether the leadership should move because the leader's link with a voter is broken. This needs no `--autopilot`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use proto::quoratepb::MemberReport;

const WAIT_MIN: Duration = Duration::from_mins(1);
const WAIT_MAX: Duration = Duration::from_hours(1);

/// The links that a leader wants to have checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkCheck {
    /// Identifies the check.
    pub began: Duration,
    pub leader: u64,
    /// The voters that may be cut off from it.
    pub suspects: Vec<u64>,
    /// The other voters.
    pub candidates: Vec<u64>,
}

/// The reports of the members that have answered, with links that they have just probed. `None` for one that runs etcd.
pub type Reports = BTreeMap<u64, Option<MemberReport>>;

/// The result of a check.
#[derive(Clone, Debug)]
pub struct LinkReports {
    pub check: LinkCheck,
    pub of_candidates: Reports,
    /// The reports of the suspects. They are requested after a candidate has reached them, so that a member that has
    /// just restarted does not look cut off.
    pub of_suspects: Reports,
}

fn is_connected(report: &MemberReport, id: u64) -> bool {
    report.links.as_ref().is_some_and(|links| links.connected.contains(&id))
}

fn reaches(report: &MemberReport, id: u64) -> bool {
    report.id == id || (is_connected(report, id) && !report.doubtful_links.contains(&id))
}

impl LinkCheck {
    /// The suspects that a candidate reaches. The others are probably down.
    pub fn reachable_suspects(&self, of_candidates: &Reports) -> Vec<u64> {
        let is_reached = |id: &u64| of_candidates.values().flatten().any(|report| reaches(report, *id));
        self.suspects.iter().copied().filter(is_reached).collect()
    }
}

impl LinkReports {
    /// The voter that should become the leader, and the members that need this change. `suspects` are the members that
    /// the leader currently suspects of being cut off.
    pub fn successor(&self, suspects: &[u64], is_able: impl Fn(u64) -> bool) -> Option<(u64, Vec<u64>)> {
        let LinkCheck { leader, candidates, .. } = &self.check;
        let living = self.check.reachable_suspects(&self.of_candidates);
        let is_cut_off = |id: &u64| match self.of_suspects.get(id) {
            None => true,
            Some(None) => false,
            Some(Some(report)) => !is_connected(report, *leader),
        };
        let cut_off: Vec<u64> = living.iter().copied().filter(|id| suspects.contains(id) && is_cut_off(id)).collect();
        let is_fit = |report: &&MemberReport| {
            let is_sound = report.priority > 0 && !(report.stopping || report.disk_hangs || report.writes_stall);
            let reaches_all = living.iter().chain(candidates).chain([leader]).all(|id| reaches(report, *id));
            let is_reached = self.of_suspects.values().flatten().all(|suspect| is_connected(suspect, report.id));
            is_sound && reaches_all && is_reached && is_able(report.id)
        };
        let fit = self.of_candidates.values().flatten().filter(is_fit);
        let best = fit.max_by_key(|report| (report.priority, Reverse(report.id)))?;
        (!cut_off.is_empty()).then_some((best.id, cut_off))
    }
}

/// Limits how often one member hands over the leadership. The wait doubles as long as handovers follow each other
/// closely.
#[derive(Debug, Default)]
pub struct Backoff {
    wait: Duration,
    until: Duration,
}

impl Backoff {
    pub fn has_passed(&self, now: Duration) -> bool {
        now >= self.until
    }

    pub fn note_handover(&mut self, now: Duration) {
        let was_quiet = now >= self.until + WAIT_MAX;
        self.wait = if was_quiet { WAIT_MIN } else { (2 * self.wait).clamp(WAIT_MIN, WAIT_MAX) };
        self.until = now + self.wait;
    }
}

#[cfg(test)]
mod tests {
    use proto::quoratepb::MemberLinks;

    use super::*;

    fn report(id: u64, connected: &[u64]) -> (u64, Option<MemberReport>) {
        let links = Some(MemberLinks { connected: connected.to_vec() });
        (id, Some(MemberReport { id, priority: 1, links, ..MemberReport::default() }))
    }

    /// 1 leads, and gets no answer from 2 or 5. Only 2 runs.
    fn successor(change: impl FnOnce(&mut LinkReports)) -> Option<(u64, Vec<u64>)> {
        let check = LinkCheck { began: Duration::ZERO, leader: 1, suspects: vec![2, 5], candidates: vec![3, 4] };
        let of_candidates = [report(3, &[1, 2, 4]), report(4, &[1, 2, 3])].into();
        let mut reports = LinkReports { check, of_candidates, of_suspects: Reports::new() };
        change(&mut reports);
        reports.successor(&[2, 5], |_| true)
    }

    #[test]
    fn the_leadership_goes_to_a_sound_voter_that_reaches_all_that_run() {
        assert_eq!(successor(|_| ()), Some((3, vec![2])));
        let spoil: [fn(&mut MemberReport); 5] = [
            |report| report.priority = 0,
            |report| report.stopping = true,
            |report| report.disk_hangs = true,
            |report| report.doubtful_links = vec![2],
            |report| report.links = Some(MemberLinks { connected: vec![1, 2] }),
        ];
        for spoil in spoil {
            let of_third =
                |reports: &mut LinkReports| reports.of_candidates.get_mut(&3).unwrap().iter_mut().for_each(spoil);
            assert_eq!(successor(of_third), Some((4, vec![2])));
        }
    }

    #[test]
    fn a_suspect_that_answers_decides_by_its_own_links() {
        let with = |answer| successor(|reports| reports.of_suspects = [answer].into()).map(|(target, _)| target);
        let answers = [report(2, &[1, 3, 4]), report(2, &[4]), report(2, &[]), (2, None)];
        assert_eq!(answers.map(with), [None, Some(4), None, None]);
    }

    #[test]
    fn a_member_that_is_down_moves_nothing() {
        assert_eq!(successor(|reports| reports.of_candidates = [report(3, &[1, 4]), report(4, &[1, 3])].into()), None);
    }

    #[test]
    fn a_link_that_flaps_for_a_day_causes_few_handovers() {
        let (mut backoff, mut times) = (Backoff::default(), Vec::new());
        for second in (0..86_400).chain([100_000, 100_060]) {
            if backoff.has_passed(Duration::from_secs(second)) {
                backoff.note_handover(Duration::from_secs(second));
                times.push(second);
            }
        }
        assert_eq!((&times[..4], times.len()), (&[0, 60, 180, 420][..], 31));
    }
}

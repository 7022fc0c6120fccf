//! The rule by which the judged server passes a curve.
//!
//! It fails if it is worse at a step, or if its breaking point comes before the reference's. Either takes [`ROUNDS`] rounds to
//! establish. Until then the step is in doubt.

use super::results::{Figures, Round, Step};

pub const ROUNDS: usize = 3;

#[derive(Debug, PartialEq, Eq)]
pub struct Verdict {
    /// For each server, the last step at which 99 % of the requests of its median round succeed.
    pub breaking_points: [Option<u64>; 2],
    pub breaks_earlier: bool,
    /// The steps at which the judged server has failed over 1 % more of the requests than the reference, in every round.
    pub worse: Vec<u64>,
    /// The steps that need another round.
    pub in_doubt: Vec<u64>,
}

impl Verdict {
    /// Judges the steps that have been measured. They are ordered from the mildest to the worst.
    pub fn of(steps: &[Step]) -> Verdict {
        let last_held = [0, 1].map(|server| steps.iter().rposition(|step| step.median(server).is_some_and(holds)));
        let breaks_earlier = last_held[0] < last_held[1];
        let (mut worse, mut in_doubt) = (Vec::new(), Vec::new());
        for (index, step) in steps.iter().enumerate() {
            let is_always_worse = !step.rounds.is_empty() && step.rounds.iter().all(is_worse);
            let decides_breaking_point = breaks_earlier && last_held[1] == Some(index);
            if step.rounds.len() < ROUNDS && (is_always_worse || decides_breaking_point) {
                in_doubt.push(step.value);
            } else if is_always_worse {
                worse.push(step.value);
            }
        }
        let breaking_points = last_held.map(|index| index.map(|index| steps[index].value));
        Verdict { breaking_points, breaks_earlier, worse, in_doubt }
    }

    pub fn has_passed(&self) -> bool {
        self.worse.is_empty() && self.in_doubt.is_empty() && !self.breaks_earlier
    }
}

fn holds(figures: &Figures) -> bool {
    100 * figures.failed <= figures.requests
}

/// Compares the two shares in integers, so that a difference of exactly 1 % is not rounded up.
fn is_worse([judged, reference]: &Round) -> bool {
    100 * judged.failed * reference.requests > (100 * reference.failed + reference.requests) * judged.requests
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Judges steps with the values 1, 2 and so on. Each round is given as the failures of both servers among 1000 requests.
    fn judge(steps: &[&[[u64; 2]]]) -> Verdict {
        let round = |failed: &[u64; 2]| failed.map(|failed| Figures { requests: 1000, failed, ..Figures::default() });
        let step = |(value, rounds): (u64, &&[[u64; 2]])| Step { value, rounds: rounds.iter().map(round).collect() };
        Verdict::of(&Vec::from_iter((1..).zip(steps).map(step)))
    }

    #[test]
    fn a_step_is_worse_only_by_over_one_percent_in_three_rounds() {
        assert!(judge(&[&[[510, 500]]]).has_passed());
        for rounds in [1, 2] {
            let verdict = judge(&[&[[0, 0]], &vec![[511, 500]; rounds]]);
            assert!(!verdict.has_passed());
            assert_eq!((verdict.in_doubt, verdict.worse), (vec![2], vec![]));
        }
        let verdict = judge(&[&[[0, 0]], &[[511, 500]; 3]]);
        assert!(!verdict.has_passed());
        assert_eq!((verdict.in_doubt, verdict.worse), (vec![], vec![2]));
    }

    #[test]
    fn one_round_that_is_not_worse_ends_the_doubt() {
        assert!(judge(&[&[[900, 500], [500, 500]]]).has_passed());
        assert!(judge(&[&[[900, 500], [900, 500], [400, 500]]]).has_passed());
    }

    #[test]
    fn the_breaking_point_is_the_last_step_that_holds() {
        assert_eq!(judge(&[&[[0, 0]], &[[10, 11]], &[[11, 900]], &[]]).breaking_points, [Some(2), Some(1)]);
        assert_eq!(judge(&[&[[20, 20]], &[[0, 20]], &[[20, 20]]]).breaking_points, [Some(2), None]);
        assert_eq!(judge(&[&[[0, 20], [20, 0], [20, 0]]]).breaking_points, [None, Some(1)]);
    }

    #[test]
    fn an_earlier_breaking_point_is_repeated_and_then_fails() {
        assert_eq!(judge(&[&[[0, 0]], &[[12, 8]], &[[50, 50]]]).in_doubt, [2]);
        assert!(judge(&[&[[0, 0]], &[[12, 8], [9, 8]]]).has_passed());
        let verdict = judge(&[&[[0, 0]], &[[12, 8]; 3]]);
        assert!(verdict.breaks_earlier && !verdict.has_passed());
        assert_eq!((verdict.in_doubt, verdict.worse), (vec![], vec![]));
    }

    #[test]
    fn shares_are_compared_if_the_numbers_of_requests_differ() {
        let figures = |failed, requests| Figures { requests, failed, ..Figures::default() };
        assert!(is_worse(&[figures(1, 1), figures(900, 1000)]));
        assert!(!is_worse(&[figures(1000, 1000), figures(1, 1)]));
    }
}

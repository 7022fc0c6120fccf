//! Judges a suite by how it ended and by what it printed.

use super::cost::Cost;
use std::fmt;

/// A suite that leaves out a part of its checks prints a line with this word.
const SKIP_MARK: &str = "SKIPPED";
/// A suite prints a line with these words if a check needs a service on the internet that can't be reached. No
/// installation fixes that, so a strict run reports it but doesn't fail.
const UNCHECKED_MARK: &str = "NOT CHECKED";
const TAIL_LINES: usize = 40;
const TAIL_LINE_CHARS_MAX: usize = 400;

#[derive(Clone, Copy)]
pub enum End {
    Exited(i32),
    TimedOut,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    Passed,
    Unchecked(String),
    Skipped(String),
    Failed(String),
}

impl Verdict {
    fn of(end: End, log: &str) -> Verdict {
        let line_with = |mark: &str| {
            let line = log.lines().find(|line| line.contains(mark));
            line.map(|line| line.trim_matches(['*', ' ']).to_owned())
        };
        match (end, line_with(SKIP_MARK), line_with(UNCHECKED_MARK)) {
            (End::TimedOut, _, _) => Verdict::Failed("timed out".to_owned()),
            (End::Exited(0), Some(line), _) => Verdict::Skipped(line),
            (End::Exited(0), None, Some(line)) => Verdict::Unchecked(line),
            (End::Exited(0), None, None) => Verdict::Passed,
            (End::Exited(status), _, _) => Verdict::Failed(format!("exit status {status}")),
        }
    }

    /// Turns a skip into a failure.
    pub fn strict(self) -> Verdict {
        match self {
            Verdict::Skipped(reason) => Verdict::Failed(format!("may not be skipped: {reason}")),
            Verdict::Passed | Verdict::Unchecked(_) | Verdict::Failed(_) => self,
        }
    }
}

pub struct Outcome {
    pub name: &'static str,
    pub verdict: Verdict,
    /// The last lines of the log.
    pub tail: String,
    pub cost: Option<Cost>,
}

impl Outcome {
    pub fn of_run(name: &'static str, end: End, log: &str, cost: Cost) -> Outcome {
        let lines = log.lines().skip(log.lines().count().saturating_sub(TAIL_LINES));
        let tail: Vec<String> = lines.map(|line| line.chars().take(TAIL_LINE_CHARS_MAX).collect()).collect();
        Outcome { name, verdict: Verdict::of(end, log), tail: tail.join("\n"), cost: Some(cost) }
    }

    pub fn not_run(name: &'static str, reason: String) -> Outcome {
        Outcome { name, verdict: Verdict::Skipped(reason), tail: String::new(), cost: None }
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, out: &mut fmt::Formatter) -> fmt::Result {
        let (word, reason) = match &self.verdict {
            Verdict::Passed => ("ok", None),
            Verdict::Unchecked(reason) => ("unknown", Some(reason)),
            Verdict::Skipped(reason) => ("skipped", Some(reason)),
            Verdict::Failed(reason) => ("FAILED", Some(reason)),
        };
        write!(out, "{word:7} {:22}", self.name)?;
        if let Some(cost) = self.cost {
            write!(out, " {:4} s, {:3} % of a core", cost.secs, cost.percent())?;
        }
        reason.map_or(Ok(()), |reason| write!(out, "  {reason}"))
    }
}

#[derive(Default)]
pub struct Counts {
    passed: usize,
    pub failed: usize,
    skipped: usize,
    unchecked: usize,
}

impl Counts {
    pub fn of(outcomes: &[Outcome]) -> Counts {
        let mut counts = Counts::default();
        for outcome in outcomes {
            match outcome.verdict {
                Verdict::Passed => counts.passed += 1,
                Verdict::Failed(_) => counts.failed += 1,
                Verdict::Skipped(_) => counts.skipped += 1,
                Verdict::Unchecked(_) => counts.unchecked += 1,
            }
        }
        counts
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, out: &mut fmt::Formatter) -> fmt::Result {
        write!(out, "suites: {} passed, {} failed, {} skipped", self.passed, self.failed, self.skipped)?;
        if self.unchecked > 0 {
            write!(out, ", {} not checked", self.unchecked)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    fn ran(end: End, log: &str) -> Outcome {
        let cost = Cost { secs: 10, cpu_secs: 4 };
        Outcome::of_run("a", end, log, cost)
    }

    #[test]
    fn a_line_can_make_a_skip_but_cannot_hide_a_failure() {
        let log = "one\n*** SKIPPED: no root ***\ntwo\n";
        assert_eq!(Verdict::of(End::Exited(0), "one\n"), Verdict::Passed);
        assert_eq!(Verdict::of(End::Exited(0), log), Verdict::Skipped("SKIPPED: no root".to_owned()));
        assert_eq!(Verdict::of(End::Exited(3), log), Verdict::Failed("exit status 3".to_owned()));
        assert_eq!(Verdict::of(End::TimedOut, log), Verdict::Failed("timed out".to_owned()));
    }

    #[test]
    fn a_strict_run_fails_only_skips_in_addition() {
        assert_eq!(Verdict::Passed.strict(), Verdict::Passed);
        assert_eq!(Verdict::Skipped("why".to_owned()).strict(), Verdict::Failed("may not be skipped: why".to_owned()));
    }

    #[test]
    fn a_missing_service_is_reported_but_fails_no_run_and_hides_nothing() {
        let log = "NOT CHECKED: no database\n";
        let outcome = ran(End::Exited(0), log);
        assert!(outcome.to_string().ends_with("NOT CHECKED: no database"), "{outcome}");
        assert_eq!(Counts::of(&[outcome]).to_string(), "suites: 0 passed, 0 failed, 0 skipped, 1 not checked");
        assert_matches!(Verdict::of(End::Exited(0), log).strict(), Verdict::Unchecked(_));
        assert_matches!(Verdict::of(End::Exited(1), log), Verdict::Failed(_));
        assert_matches!(Verdict::of(End::Exited(0), &format!("{log}SKIPPED")), Verdict::Skipped(_));
    }

    #[test]
    fn the_closing_line_counts_each_kind() {
        let mut outcomes = vec![ran(End::Exited(0), ""), ran(End::Exited(1), ""), ran(End::TimedOut, "")];
        outcomes.extend([ran(End::Exited(0), "SKIPPED"), ran(End::Exited(0), "SKIPPED")]);
        outcomes.push(Outcome::not_run("b", "needs root".to_owned()));
        assert_eq!(Counts::of(&outcomes).to_string(), "suites: 1 passed, 2 failed, 3 skipped");
    }

    #[test]
    fn a_failure_has_its_cost_and_the_end_of_its_log() {
        let log: Vec<String> = (1..=100).map(|number| number.to_string()).collect();
        let outcome = ran(End::Exited(1), &log.join("\n"));
        assert_eq!(outcome.tail, log[60..].join("\n"));
        assert!(outcome.to_string().ends_with("10 s,  40 % of a core  exit status 1"), "{outcome}");
    }
}

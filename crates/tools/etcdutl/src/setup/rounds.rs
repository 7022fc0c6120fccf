//! When the replacement of the CAs may go on. This module has no files, clock or network.
//!
//! Members get their files one after the other. So in any two successive stages, each trusts what the other presents,
//! and a stage begins only when all members are in the one before.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

/// Each port has its own CA, so that no client can act as a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Port {
    Client,
    Peer,
}

impl Port {
    pub const BOTH: [Port; 2] = [Port::Client, Port::Peer];

    pub fn name(self) -> &'static str {
        match self {
            Port::Client => "client",
            Port::Peer => "peer",
        }
    }

    /// The name of a member's certificate for this port, without its extension.
    pub fn stem(self) -> &'static str {
        match self {
            Port::Client => "server",
            Port::Peer => "peer",
        }
    }
}

/// Counts the pairs of CAs that a cluster has had, from 1.
pub type Generation = u32;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Round {
    None,
    TrustNew,
    PresentNew,
    DropOld,
}

impl Round {
    /// The step that leads to it. After the last check, no replacement is under way.
    pub fn name(self) -> &'static str {
        match self {
            Round::TrustNew => "1",
            Round::PresentNew => "2",
            Round::DropOld => "3",
            Round::None => "check",
        }
    }

    pub fn named(name: &str) -> Option<Round> {
        [Round::TrustNew, Round::PresentNew, Round::DropOld, Round::None].into_iter().find(|round| round.name() == name)
    }
}

/// What the operator's directory has written last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stage {
    /// During a replacement, that of the old CAs.
    pub generation: Generation,
    pub round: Round,
}

/// The certificate that a port presents.
#[derive(Clone, Copy, Debug)]
pub enum Presented {
    Of(Generation),
    /// It has expired, or is for another host.
    Invalid,
    OfUnknownCa,
}

/// What one port does in TLS handshakes.
#[derive(Clone, Debug)]
pub struct Handshakes {
    pub presents: Presented,
    pub trusts: Vec<Generation>,
    /// The port was seen to take a client without a certificate, so no CA matters to it.
    pub takes_anybody: bool,
}

#[derive(Clone, Debug)]
pub struct Observation {
    pub member: String,
    pub port: Port,
    pub outcome: Result<Handshakes, String>,
}

#[derive(Clone, Debug, Default)]
pub struct Survey {
    pub observations: Vec<Observation>,
    /// The names in the cluster's own list of members.
    pub listed: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Problem {
    Unreachable(Port, String),
    InvalidCertificate(Port),
    UnknownCa(Port),
    Presents(Port, Generation),
    Distrusts(Port, Generation),
    StillTrusts(Port, Generation),
    /// The cluster has this member, but nobody writes files for it.
    NoDirectory,
}

impl Problem {
    /// Whether nobody can connect to the port anyway.
    pub fn is_outage(&self) -> bool {
        matches!(self, Problem::Unreachable(..) | Problem::InvalidCertificate(_))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Obstacle {
    pub member: String,
    pub problem: Problem,
}

impl Stage {
    pub const FIRST: Stage = Stage { generation: 1, round: Round::None };

    pub fn issuer(self) -> Generation {
        match self.round {
            Round::None | Round::TrustNew => self.generation,
            Round::PresentNew | Round::DropOld => self.generation + 1,
        }
    }

    pub fn trusted(self) -> RangeInclusive<Generation> {
        match self.round {
            Round::None | Round::DropOld => self.issuer()..=self.issuer(),
            Round::TrustNew | Round::PresentNew => self.generation..=self.generation + 1,
        }
    }

    /// The CAs that a survey must try.
    pub fn involved(self) -> RangeInclusive<Generation> {
        self.generation..=*self.trusted().end()
    }

    /// The number of rounds in all replacements so far. It orders the deliveries to a machine.
    pub fn rounds(self) -> u32 {
        Round::DropOld as u32 * self.generation.saturating_sub(1) + self.round as u32
    }

    pub fn next(self) -> Stage {
        match self.round {
            Round::None => Stage { round: Round::TrustNew, ..self },
            Round::TrustNew => Stage { round: Round::PresentNew, ..self },
            Round::PresentNew => Stage { round: Round::DropOld, ..self },
            Round::DropOld => Stage { generation: self.generation + 1, round: Round::None },
        }
    }

    /// The next stage, if all members are in this one.
    pub fn decide(self, survey: &Survey, skipped: &[String]) -> Result<Stage, Vec<Obstacle>> {
        let behind = survey.observations.iter().filter_map(|seen| Some((&seen.member, self.problem(seen)?)));
        let unknown = survey.listed.iter().filter(|name| survey.observations.iter().all(|seen| seen.member != **name));
        let problems = behind.chain(unknown.map(|name| (name, Problem::NoDirectory)));
        let obstacles: Vec<Obstacle> = problems
            .filter(|(member, problem)| !(skipped.contains(member) && self.may_skip(problem)))
            .map(|(member, problem)| Obstacle { member: member.clone(), problem })
            .collect();
        if obstacles.is_empty() { Ok(self.next()) } else { Err(obstacles) }
    }

    fn may_skip(self, problem: &Problem) -> bool {
        match problem {
            // The member works with the files of an earlier round, and the next round would cut it off.
            Problem::Presents(..) | Problem::Distrusts(..) | Problem::StillTrusts(..) => false,
            // After the last check, nothing would notice a member that comes back and trusts the old CAs.
            Problem::Unreachable(..)
            | Problem::InvalidCertificate(_)
            | Problem::UnknownCa(_)
            | Problem::NoDirectory => self.round != Round::DropOld,
        }
    }

    fn problem(self, seen: &Observation) -> Option<Problem> {
        let port = seen.port;
        match &seen.outcome {
            Err(why) => Some(Problem::Unreachable(port, why.clone())),
            Ok(Handshakes { presents: Presented::Invalid, .. }) => Some(Problem::InvalidCertificate(port)),
            Ok(Handshakes { presents: Presented::OfUnknownCa, .. }) => Some(Problem::UnknownCa(port)),
            Ok(Handshakes { presents: Presented::Of(ca), .. }) if *ca != self.issuer() => {
                Some(Problem::Presents(port, *ca))
            }
            Ok(Handshakes { takes_anybody: true, .. }) => None,
            Ok(Handshakes { trusts, .. }) => {
                self.involved().find_map(|ca| match (self.trusted().contains(&ca), trusts.contains(&ca)) {
                    (true, false) => Some(Problem::Distrusts(port, ca)),
                    (false, true) => Some(Problem::StillTrusts(port, ca)),
                    _ => None,
                })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two whole replacements.
    fn stages() -> impl Iterator<Item = Stage> {
        std::iter::successors(Some(Stage::FIRST), |stage| Some(stage.next())).take(9)
    }

    fn installed(stage: Stage) -> Handshakes {
        Handshakes { presents: Presented::Of(stage.issuer()), trusts: stage.trusted().collect(), takes_anybody: false }
    }

    /// All is in this stage, except for the peer port of m2.
    fn survey(stage: Stage, exception: Result<Handshakes, String>) -> Survey {
        let ports = |name: &str| {
            Port::BOTH.map(|port| Observation { member: name.into(), port, outcome: Ok(installed(stage)) })
        };
        let mut observations = [ports("m1"), ports("m2")].concat();
        observations[3].outcome = exception;
        Survey { observations, listed: vec!["m1".into(), "m2".into()] }
    }

    fn blocked_by(member: &str, problem: Problem) -> Result<Stage, Vec<Obstacle>> {
        Err(vec![Obstacle { member: member.into(), problem }])
    }

    #[test]
    fn successive_stages_trust_each_other() {
        for stage in stages() {
            assert!(stage.trusted().contains(&stage.next().issuer()), "{stage:?}");
            assert!(stage.next().trusted().contains(&stage.issuer()), "{stage:?}");
            assert_eq!(stage.decide(&survey(stage, Ok(installed(stage))), &[]), Ok(stage.next()));
        }
        assert_eq!(stages().last().map(Stage::trusted), Some(3..=3));
        assert_eq!(Vec::from_iter(stages().map(Stage::rounds)), [0, 1, 2, 3, 3, 4, 5, 6, 6]);
    }

    #[test]
    fn one_port_with_the_files_of_the_round_before_stops_the_next() {
        let problems =
            [Problem::Distrusts(Port::Peer, 2), Problem::Presents(Port::Peer, 1), Problem::StillTrusts(Port::Peer, 1)];
        for (before, problem) in stages().zip(problems) {
            let stage = before.next();
            for skipped in [Vec::new(), vec!["m2".to_owned()]] {
                assert_eq!(
                    stage.decide(&survey(stage, Ok(installed(before))), &skipped),
                    blocked_by("m2", problem.clone())
                );
            }
        }
    }

    #[test]
    fn a_member_that_is_down_or_has_expired_can_be_skipped_by_its_name_until_the_last_check() {
        let expired = (
            Ok(Handshakes { presents: Presented::Invalid, trusts: Vec::new(), takes_anybody: false }),
            Problem::InvalidCertificate(Port::Peer),
        );
        let down = (Err("refused".to_owned()), Problem::Unreachable(Port::Peer, "refused".into()));
        for (outcome, problem) in [expired, down] {
            for stage in stages() {
                let survey = survey(stage, outcome.clone());
                assert_eq!(stage.decide(&survey, &["m1".into()]), blocked_by("m2", problem.clone()));
                let expected =
                    if stage.round == Round::DropOld { blocked_by("m2", problem.clone()) } else { Ok(stage.next()) };
                assert_eq!(stage.decide(&survey, &["m2".into()]), expected);
            }
        }
    }

    #[test]
    fn a_member_without_a_directory_is_not_left_behind() {
        for stage in stages() {
            let mut survey = survey(stage, Ok(installed(stage)));
            survey.listed.push("m3".into());
            assert_eq!(stage.decide(&survey, &[]), blocked_by("m3", Problem::NoDirectory));
            assert_eq!(stage.decide(&survey, &["m3".into()]).is_ok(), stage.round != Round::DropOld, "{stage:?}");
        }
    }
}

//! Steps that take the answers to "is it safe?" at their word, and their generator. `operator-real` performs them.
//!
//! Every step is possible in every state, so that any part of a list can run.

use std::fmt;

use rng::Rng;

use crate::action::{Machine, Machines};
use crate::text::{list, machine, machines, number, value, word};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The cluster has the machines from 1 to this one. Without this step it has three.
    Members(Machine),
    /// The commands log in with root's password. For that, the cluster has the production configuration in any case.
    Login,
    Lead(Machine),
    Break(LinkFault, Machine, Machine),
    /// This machine's disk has no free space any more.
    Fill(Machine),
    /// Syncs hang on this machine, until its server is restarted.
    Hang(Machine),
    /// Lets this many milliseconds pass.
    Wait(u64),
    /// Asks `can-stop`. After a yes, it stops the member, and starts it again.
    CanStop(Machine),
    /// Asks `doctor` how many may fail. If that is as many as these, it kills them, and starts them again.
    MayFail(Machines),
    /// Ends all faults, and starts the servers that have ended.
    Fix,
    /// Fixes all faults, and restarts the members in turn under load, each after `can-stop --wait`. It asks `doctor` all along.
    Roll,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LinkFault {
    /// All packets between the two are lost.
    Cut,
    /// The first cannot open connections to the second, and loses those that it has opened.
    OneWay,
    /// Packets of more than 1400 bytes between the two are lost.
    Large,
}

const LINK_FAULTS: [(LinkFault, &str); 3] =
    [(LinkFault::Cut, "cut"), (LinkFault::OneWay, "one-way"), (LinkFault::Large, "large")];

/// Every third seed logs in, and every fourth one is a rolling restart.
pub fn generate(seed: u64) -> Vec<Step> {
    let mut rng = Rng(seed);
    let size: Machine = rng.pick(&[3, 3, 3, 3, 4, 5, 5]);
    let all: Machines = (1..=size).collect();
    let mut steps = vec![Step::Members(size)];
    steps.extend(seed.is_multiple_of(3).then_some(Step::Login));
    if seed.is_multiple_of(4) {
        steps.push(Step::Roll);
        return steps;
    }
    steps.push(Step::Lead(rng.one(&all)));
    let faults = if size == 5 { rng.between_usize(1, 3) } else { rng.pick(&[1, 1, 1, 2]) };
    steps.extend((0..faults).map(|_| fault(&all, &mut rng)));
    steps.push(Step::Wait(rng.pick(&[0, 0, 2000, 8000, 16_000])));
    let mut questions: Vec<Step> = rng.some(&all, 3).into_iter().map(Step::CanStop).collect();
    let tolerated_max = (all.len() - 1) / 2;
    for _ in 0..2 {
        let count = rng.between_usize(1, tolerated_max);
        questions.push(Step::MayFail(rng.some(&all, count)));
    }
    steps.extend(rng.shuffled(questions));
    steps.push(Step::Fix);
    steps
}

fn fault(all: &Machines, rng: &mut Rng) -> Step {
    let order = rng.shuffled(all.iter().copied());
    match rng.between_usize(1, 5) {
        1 => Step::Fill(order[0]),
        2 => Step::Hang(order[0]),
        _ => Step::Break(rng.pick(&LINK_FAULTS).0, order[0], order[1]),
    }
}

pub fn format_steps(steps: &[Step]) -> String {
    steps.iter().map(Step::to_string).collect::<Vec<_>>().join("; ")
}

pub fn parse_steps(text: &str) -> Result<Vec<Step>, String> {
    let parse = |text: &str| parse_step(text).map_err(|why| format!("the step {:?} {why}", text.trim()));
    text.split(';').filter(|text| !text.trim().is_empty()).map(parse).collect()
}

impl fmt::Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Step::Members(size) => write!(out, "members {size}"),
            Step::Login => write!(out, "login"),
            Step::Lead(one) => write!(out, "lead {one}"),
            Step::Break(fault, one, other) => write!(out, "break {} {one} {other}", word(&LINK_FAULTS, fault)),
            Step::Fill(one) => write!(out, "fill {one}"),
            Step::Hang(one) => write!(out, "hang {one}"),
            Step::Wait(millis) => write!(out, "wait {millis}"),
            Step::CanStop(one) => write!(out, "can-stop {one}"),
            Step::MayFail(all) => write!(out, "may-fail {}", list(all)),
            Step::Fix => write!(out, "fix"),
            Step::Roll => write!(out, "roll"),
        }
    }
}

fn parse_step(text: &str) -> Result<Step, String> {
    Ok(match text.split_whitespace().collect::<Vec<_>>()[..] {
        ["members", size] => Step::Members(machine(size)?),
        ["login"] => Step::Login,
        ["lead", one] => Step::Lead(machine(one)?),
        ["break", fault, one, other] => Step::Break(value(&LINK_FAULTS, fault)?, machine(one)?, machine(other)?),
        ["fill", one] => Step::Fill(machine(one)?),
        ["hang", one] => Step::Hang(machine(one)?),
        ["wait", millis] => Step::Wait(number(millis)?),
        ["can-stop", one] => Step::CanStop(machine(one)?),
        ["may-fail", all] => Step::MayFail(machines(all)?),
        ["fix"] => Step::Fix,
        ["roll"] => Step::Roll,
        _ => return Err("is unknown, or has a wrong number of arguments".to_owned()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_steps_survive_their_text() {
        for steps in (0..200).map(generate) {
            assert_eq!(parse_steps(&format_steps(&steps)), Ok(steps));
        }
    }
}

//! See [`e2e::cluster::hostile`].

use super::arguments::{Arguments, count, port, reference, suite, switch};
use e2e::BoxError;
use e2e::cluster::{bounded, hostile};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The time limit of each cluster.
const LIMIT: Duration = Duration::from_mins(10);

/// The maximum number of rounds of random input for the reference.
const REFERENCE_ROUNDS: u32 = 20;

/// Cases in which the responses differ, with the reason. The test fails if one no longer differs.
const DIFFERENCES: [(&str, &str); 6] = [
    (": GET /leases", "the response lists the permitted methods, as HTTP requires"),
    (": PUT /leases/internal", "the response lists the permitted methods, as HTTP requires"),
    ("POST /raft: an invalid version", "an error, while etcd's handler panics and closes the connection"),
    ("GET /raft/stream: an invalid version", "an error, while etcd's handler panics and closes the connection"),
    ("POST /raft/snapshot: an invalid version", "an error, while etcd's handler panics and closes the connection"),
    (
        "follower: a time to live of an unknown lease",
        "a follower may lag: only the leader knows that the lease does not exist",
    ),
];

pub fn command() -> clap::Command {
    suite("hostile-peer", "Sends bad input to the peer port of a cluster; the responses must be those of etcd")
        .args([
            reference("Any releases from 3.5 on"),
            count("rounds", "20", "The amount of random input"),
            switch("only-harmless", "Omits the requests that crash etcd, to test another etcd as --ours"),
            switch("print", "Prints all responses"),
            port("22800"),
        ])
        .after_help("Needs setpriv.")
}

pub async fn run(arguments: &Arguments) -> Result<usize, BoxError> {
    let (port, rounds) = (arguments.value("port")?, arguments.value("rounds")?);
    let poisoned = !arguments.is_set("only-harmless");
    let answers = bounded(LIMIT, hostile::run("ours", &arguments.ours()?, poisoned, rounds, port)).await?;
    println!("hostile-peer: {} cases, no failures, data unchanged", answers.len());
    if arguments.is_set("print") {
        answers.iter().for_each(|(name, _, answer)| println!("    {name}: {answer:?}"));
    }
    let mut violations = 0;
    for reference in arguments.references()? {
        println!("etcd {}", reference.version);
        // More random input adds no responses to compare, and etcd may lose its leader for longer than the timeout of a
        // call.
        let (binary, rounds) = (reference.etcd(), rounds.min(REFERENCE_ROUNDS));
        violations += compare(&answers, bounded(LIMIT, hostile::run("reference", &binary, false, rounds, port)).await?);
    }
    Ok(violations)
}

/// Returns the number of violations.
fn compare(answers: &hostile::Responses, theirs: hostile::Responses) -> usize {
    let theirs: BTreeMap<_, _> = theirs.into_iter().map(|(name, _, answer)| (name, answer)).collect();
    let (mut violations, mut compared, mut differing) = (0, 0, BTreeSet::new());
    for (name, _, ours) in answers.iter().filter(|(_, beside, _)| *beside) {
        let Some(theirs) = theirs.get(name) else { continue };
        compared += 1;
        if ours == theirs {
            continue;
        }
        match DIFFERENCES.iter().find(|(case, _)| name.ends_with(case)) {
            Some((case, reason)) => {
                differing.insert(*case);
                println!("    differs, {reason}: {name}: {ours:?}, the reference {theirs:?}");
            }
            None => {
                violations += 1;
                println!("VIOLATION: {name}: {ours:?}, the reference {theirs:?}");
            }
        }
    }
    for (case, _) in DIFFERENCES.iter().filter(|(case, _)| !differing.contains(case)) {
        violations += 1;
        println!("VIOLATION: no longer differs, remove it from the list: {case}");
    }
    println!("hostile-peer: {compared} responses compared");
    violations
}

//! `hostile-peer --binary BINARY [--reference BINARY] [--poison false] [--rounds N] [--print true] [--port N]`: sends
//! bad input to the peer port of a cluster, and the same to a cluster of the reference, whose responses must be equal;
//! see [`e2e::cluster::hostile`]. `--poison false` omits the requests that crash etcd.

use e2e::BoxError;
use e2e::arguments::Arguments;
use e2e::cluster::{bounded, conclude, hostile};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(600);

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

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<ExitCode, BoxError> {
    let arguments = Arguments::parse(&["binary", "reference", "poison", "rounds", "print", "port"])?;
    let outcome = bounded(LIMIT, run(&arguments)).await;
    Ok(conclude("hostile-peer", outcome))
}

async fn run(arguments: &Arguments) -> Result<usize, BoxError> {
    let port = arguments.or("port", 22_800)?;
    let poison = arguments.or("poison", true)?;
    let rounds = arguments.or("rounds", 20)?;
    let answers = hostile::run("ours", Path::new(arguments.required("binary")?), poison, rounds, port).await?;
    println!("hostile-peer: {} cases, no failures, data unchanged", answers.len());
    if arguments.or("print", false)? {
        answers.iter().for_each(|(name, _, answer)| println!("    {name}: {answer:?}"));
    }
    let Some(reference) = arguments.text("reference") else { return Ok(0) };
    // More random input adds no responses to compare, and etcd may lose its leader for longer than the timeout of a
    // call.
    let theirs = hostile::run("reference", Path::new(reference), false, rounds.min(REFERENCE_ROUNDS), port).await?;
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
    Ok(violations)
}

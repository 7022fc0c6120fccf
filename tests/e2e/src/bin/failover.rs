//! `failover --ours BINARY --reference BINARY [--rounds N] [--verdict false] [--port N]`: kills and stops the leader of
//! three members with default timings, for each program in turn, and compares how long writes fail; see
//! [`e2e::cluster::failover`]. Election timeouts are random, so the result is judged over all rounds, with some
//! tolerance. `--verdict false` only prints the figures.

use e2e::BoxError;
use e2e::arguments::Arguments;
use e2e::cluster::failover::{FailoverCluster, Outages, StopKind};
use e2e::cluster::{bounded, conclude};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

const ROUND_SECS: u64 = 120;
/// The largest permitted ratio of our outages after a kill to those of the reference, for the mean and for the longest.
const MEAN_MAX: f64 = 1.15;
const LONGEST_MAX: f64 = 1.3;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<ExitCode, BoxError> {
    let arguments = Arguments::parse(&["ours", "reference", "rounds", "verdict", "port"])?;
    let rounds: u64 = arguments.or("rounds", 5)?;
    let limit = Duration::from_secs(ROUND_SECS * (rounds + 1) * 4);
    Ok(conclude("failover", bounded(limit, run(&arguments, rounds)).await))
}

async fn run(arguments: &Arguments, rounds: u64) -> Result<usize, BoxError> {
    let mut longer = 0;
    let mut found = Vec::new();
    for name in ["reference", "ours"] {
        let binary = Path::new(arguments.required(name)?);
        let mut trial = FailoverCluster::form(name, binary, arguments.or("port", 22_700)?).await?;
        let mut outages = [Outages::default(), Outages::default()];
        for round in 1..=rounds {
            for (kind, outages) in [StopKind::Killed, StopKind::Stopped].into_iter().zip(&mut outages) {
                let millis = trial.outage(kind).await.map_err(|failure| format!("{name}: {failure}"))?;
                println!("    {name}, round {round}: leader {kind:?}, no write for {millis} ms");
                outages.0.push(millis);
            }
        }
        found.push(outages);
    }
    let [reference, ours] = &found[..] else { return Err("two programs are compared".into()) };
    for (index, kind) in [StopKind::Killed, StopKind::Stopped].into_iter().enumerate() {
        let (ours, reference) = (&ours[index], &reference[index]);
        let mean = ours.mean() / reference.mean();
        let longest = ours.longest() as f64 / reference.longest().max(1) as f64;
        println!(
            "failover, leader {kind:?}: mean {:.0} ms, reference {:.0} ms, ratio {mean:.2}; longest {} ms, reference {} ms, ratio {longest:.2}",
            ours.mean(),
            reference.mean(),
            ours.longest(),
            reference.longest()
        );
        longer += usize::from(kind == StopKind::Killed && (mean > MEAN_MAX || longest > LONGEST_MAX));
    }
    if arguments.or("verdict", true)? {
        return Ok(longer);
    }
    println!("failover: figures without a verdict");
    Ok(0)
}

//! See [`e2e::cluster::failover`]. Election timeouts are random, so the result is judged over all rounds, with some
//! tolerance.

use super::arguments::{Arguments, count, port, reference, suite, switch};
use e2e::BoxError;
use e2e::cluster::bounded;
use e2e::cluster::failover::{FailoverCluster, Outages, StopKind};
use std::time::Duration;

const ROUND_SECS: u64 = 120;
/// The largest permitted ratio of our outages after a kill to those of the reference, for the mean and for the longest.
const MEAN_MAX: f64 = 1.15;
const LONGEST_MAX: f64 = 1.3;

pub fn command() -> clap::Command {
    suite("failover", "Kills and stops the leader of three members, and compares with etcd how long writes fail")
        .arg(reference("Exactly one").required(true))
        .args([
            count("rounds", "5", "The number of kills and of stops"),
            switch("no-verdict", "Only prints the figures"),
            port("22700"),
        ])
        .after_help("Measures time, so it needs a release build and an idle machine.")
}

pub async fn run(arguments: &Arguments) -> Result<usize, BoxError> {
    let rounds: u64 = arguments.value("rounds")?;
    bounded(Duration::from_secs(ROUND_SECS * (rounds + 1) * 4), compare(arguments, rounds)).await
}

async fn compare(arguments: &Arguments, rounds: u64) -> Result<usize, BoxError> {
    let [reference] = &arguments.references()?[..] else { return Err("give exactly one --reference".into()) };
    let mut longer = 0;
    let mut found = Vec::new();
    for (name, binary) in [("reference", reference.etcd()), ("ours", arguments.ours()?)] {
        let mut trial = FailoverCluster::form(name, &binary, arguments.value("port")?).await?;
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
    if !arguments.is_set("no-verdict") {
        return Ok(longer);
    }
    println!("failover: figures without a verdict");
    Ok(0)
}

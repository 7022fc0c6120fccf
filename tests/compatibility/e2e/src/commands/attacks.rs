//! See [`e2e::auth`].

use super::arguments::{Arguments, list, port, reference, suite};
use e2e::BoxError;
use e2e::auth::{ATTACKS, Attack, Etcd351Result, TIMEOUT, Target, VULNERABLE_TIMEOUT};
use e2e::cluster::bounded;
use std::path::Path;
use std::time::Duration;

const LIMIT: Duration = Duration::from_mins(15);

pub fn command() -> clap::Command {
    suite("attacks", "Tries to read and change data without credentials or permission, each time on a new server").args(
        [
            reference("Only 3.5.1, whose known results show that the attacks work"),
            list("only", "NAME,...", "Runs only these attacks")
                .value_parser(ATTACKS.iter().map(|attack| attack.name).collect::<Vec<_>>()),
            port("24100"),
        ],
    )
}

pub async fn run(arguments: &Arguments) -> Result<usize, BoxError> {
    bounded(LIMIT, attack(arguments)).await
}

async fn attack(arguments: &Arguments) -> Result<usize, BoxError> {
    let (ours, port) = (arguments.ours()?, arguments.value("port")?);
    let reference = if arguments.references()?.is_empty() { None } else { Some(arguments.reference("3.5.1")?.etcd()) };
    let only: Vec<String> = arguments.values("only")?;
    let (mut violations, mut run) = (0, 0);
    for attack in ATTACKS.iter().filter(|attack| only.is_empty() || only.iter().any(|name| name == attack.name)) {
        run += 1;
        let outcome = (attack.run)(Target { binary: &ours, is_ours: true, port, timeout: TIMEOUT }).await;
        println!("{:<32} ours: {}", attack.name, shown(&outcome));
        violations += usize::from(outcome.is_err());
        if let Some(reference) = &reference {
            violations += reference_fares(attack, reference, port).await;
        }
    }
    println!("{run} attacks");
    Ok(violations)
}

fn shown(outcome: &Result<(), BoxError>) -> String {
    outcome.as_ref().map_or_else(|failure| format!("VULNERABLE: {failure}"), |()| "resisted".to_owned())
}

/// Runs an attack on etcd 3.5.1. Returns 1 if the result is not the expected one.
async fn reference_fares(attack: &Attack, binary: &Path, port: u16) -> usize {
    if let Etcd351Result::Skipped(why) = attack.etcd_3_5_1 {
        println!("{:<32} etcd 3.5.1: not compared, {why}", "");
        return 0;
    }
    let timeout = if matches!(attack.etcd_3_5_1, Etcd351Result::Vulnerable(_)) { VULNERABLE_TIMEOUT } else { TIMEOUT };
    let outcome = (attack.run)(Target { binary, is_ours: false, port: port + 2, timeout }).await;
    match (attack.etcd_3_5_1, &outcome) {
        (Etcd351Result::Resists, Ok(())) => 0,
        (Etcd351Result::Vulnerable(what), Err(_)) => {
            println!("{:<32} etcd 3.5.1 is vulnerable: {what}", "");
            0
        }
        (noted, _) => {
            println!("{:<32} etcd 3.5.1: {}, expected {noted:?}", "", shown(&outcome));
            1
        }
    }
}

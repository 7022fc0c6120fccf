//! `attacks --binary BINARY [--reference BINARY] [--only NAME] [--port N]`: runs the attacks of [`e2e::auth`] on our
//! server, one by one. With a reference, which must be etcd 3.5.1, it also checks that the known result is still
//! correct.

use e2e::BoxError;
use e2e::arguments::Arguments;
use e2e::auth::{ATTACKS, Attack, Etcd351Result, TIMEOUT, Target, VULNERABLE_TIMEOUT};
use e2e::cluster::{bounded, conclude};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(900);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<ExitCode, BoxError> {
    let arguments = Arguments::parse(&["binary", "reference", "only", "port"])?;
    Ok(conclude("attacks", bounded(LIMIT, run(&arguments)).await))
}

async fn run(arguments: &Arguments) -> Result<usize, BoxError> {
    let (ours, port) = (Path::new(arguments.required("binary")?), arguments.or("port", 24_100)?);
    let (mut violations, mut run) = (0, 0);
    for attack in ATTACKS.iter().filter(|attack| arguments.text("only").is_none_or(|only| only == attack.name)) {
        run += 1;
        let ours = (attack.run)(Target { binary: ours, port, timeout: TIMEOUT }).await;
        println!("{:<32} ours: {}", attack.name, shown(&ours));
        violations += usize::from(ours.is_err());
        if let Some(reference) = arguments.text("reference") {
            violations += reference_fares(attack, Path::new(reference), port).await;
        }
    }
    if run == 0 {
        return Err("unknown attack".into());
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
        println!("{:<32} etcd 3.5.1: skipped, {why}", "");
        return 0;
    }
    let timeout = if matches!(attack.etcd_3_5_1, Etcd351Result::Vulnerable(_)) { VULNERABLE_TIMEOUT } else { TIMEOUT };
    let outcome = (attack.run)(Target { binary, port: port + 2, timeout }).await;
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

//! `mixed-random --ours BINARY --reference VERSION=BINARY... [--rounds N] [--requests N] [--seed N] [--port N]`: writes
//! random log entries of all kinds in clusters of Quorate and one other release each, and compares the databases of all
//! members after each round; see [`e2e::cluster::random`]. Needs setpriv.

use e2e::BoxError;
use e2e::arguments::Arguments;
use e2e::cluster::mixed::program;
use e2e::cluster::random::{self, KnownDifferences, Options};
use e2e::cluster::{bounded, conclude};
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// The time limit of a round.
const LIMIT: Duration = Duration::from_secs(120);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<ExitCode, BoxError> {
    let arguments = Arguments::parse(&["ours", "reference", "rounds", "requests", "seed", "port"])?;
    let references = arguments.pairs("reference")?;
    if references.is_empty() {
        return Err("--reference is missing".into());
    }
    let mut violations = 0;
    for (version, binary) in references {
        let (options, begun) = (options(&arguments, version, binary)?, Instant::now());
        println!("{version}: seed {}, {} rounds of {} requests", options.seed, options.rounds, options.requests);
        match bounded(LIMIT * options.rounds, random::run(&options)).await {
            Ok(()) => println!("{version}: equal after each round, {:.0} s", begun.elapsed().as_secs_f64()),
            Err(failure) => {
                violations += 1;
                println!("VIOLATION: {version}: {failure}");
            }
        }
    }
    Ok(conclude("mixed-random", Ok(violations)))
}

fn options(arguments: &Arguments, version: &str, binary: &str) -> Result<Options, BoxError> {
    let minor = version.splitn(3, '.').take(2).collect::<Vec<_>>().join(".");
    let ours = program("ours", Path::new(arguments.required("ours")?), &["--compat-version", &minor], false);
    let other = program(&format!("v{}", minor.replace('.', "")), Path::new(binary), &[], false);
    let known_differences = KnownDifferences {
        revisions_in_txns: matches!(minor.as_str(), "3.4" | "3.5" | "3.6"),
        alarms_of_two_kinds: matches!(minor.as_str(), "3.4" | "3.5"),
    };
    Ok(Options {
        name: version.to_owned(),
        programs: [ours, other],
        known_differences,
        rounds: arguments.or("rounds", 50)?,
        requests: arguments.or("requests", 60)?,
        seed: arguments.or("seed", 1)?,
        port: arguments.or("port", 25_300)?,
    })
}

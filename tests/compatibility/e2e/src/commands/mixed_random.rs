//! See [`e2e::cluster::random`].

use super::arguments::{Arguments, Reference, count, port, reference, seed, suite};
use e2e::BoxError;
use e2e::cluster::bounded;
use e2e::cluster::mixed::program;
use e2e::cluster::random::{self, KnownDifferences, Options};
use std::time::{Duration, Instant};

/// The time limit of a round.
const LIMIT: Duration = Duration::from_mins(2);

pub fn command() -> clap::Command {
    suite("mixed-random", "Writes random log entries in clusters of Quorate and etcd; all databases must be equal")
        .arg(reference("Any releases, at least one; a cluster for each").required(true))
        .args([
            count(
                "rounds",
                "50",
                "The number of comparisons. A run goes on until the main kinds of requests have succeeded",
            ),
            count("requests", "60", "The number of requests in a round"),
            seed(),
            port("25300"),
        ])
        .after_help("Needs setpriv.")
}

pub async fn run(arguments: &Arguments) -> Result<usize, BoxError> {
    let mut violations = 0;
    for reference in arguments.references()? {
        let (version, options, begun) = (&reference.version, options(arguments, &reference)?, Instant::now());
        println!("{version}: seed {}, {} rounds of {} requests", options.seed, options.rounds, options.requests);
        match bounded(LIMIT * (options.rounds + random::EXTRA_ROUNDS_MAX), random::run(&options)).await {
            Ok(()) => println!("{version}: equal after each round, {:.0} s", begun.elapsed().as_secs_f64()),
            Err(failure) => {
                violations += 1;
                println!("VIOLATION: {version}: {failure}");
            }
        }
    }
    Ok(violations)
}

fn options(arguments: &Arguments, reference: &Reference) -> Result<Options, BoxError> {
    let minor = reference.minor();
    let ours = program("ours", &arguments.ours()?, &["--compat-version", &minor], false);
    let other = program(&reference.label(), &reference.etcd(), &[], false);
    let known_differences = KnownDifferences {
        revisions_in_txns: matches!(minor.as_str(), "3.4" | "3.5" | "3.6"),
        alarms_of_two_kinds: matches!(minor.as_str(), "3.4" | "3.5"),
    };
    Ok(Options {
        name: reference.version.clone(),
        programs: [ours, other],
        known_differences,
        rounds: arguments.value("rounds")?,
        requests: arguments.value("requests")?,
        seed: arguments.value("seed")?,
        port: arguments.value("port")?,
    })
}

//! See [`e2e::hostile`].

use super::arguments::{Arguments, count, port, suite};
use e2e::BoxError;

/// The number of cases that must run.
const CASES_MIN: usize = 12;

pub fn command() -> clap::Command {
    suite("hostile", "Sends bad input to a server, damages its files and fills its disk")
        .args([count("rounds", "100", "The number of random inputs of each kind"), port("22200")])
        .after_help("The full and the read-only disk need root.")
}

pub async fn run(arguments: &Arguments) -> Result<usize, BoxError> {
    let passed = e2e::hostile::run(&arguments.ours()?, arguments.value("rounds")?, arguments.value("port")?).await?;
    if passed < CASES_MIN {
        return Err(format!("only {passed} cases ran").into());
    }
    println!("hostile: {passed} passed, 0 failed");
    Ok(0)
}

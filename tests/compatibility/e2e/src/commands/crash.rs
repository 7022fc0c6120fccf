//! See [`e2e::crash`].

use super::arguments::{Arguments, count, port, seed, suite};
use e2e::BoxError;

pub fn command() -> clap::Command {
    suite("crash", "Kills a server during writes and compactions; nothing acknowledged may be lost").args([
        count("cycles", "50", "The number of kills"),
        seed(),
        port("22300"),
    ])
}

pub async fn run(arguments: &Arguments) -> Result<usize, BoxError> {
    let (cycles, seed) = (arguments.value("cycles")?, arguments.value("seed")?);
    println!("{}", e2e::crash::run(&arguments.ours()?, cycles, seed, arguments.value("port")?).await?);
    Ok(0)
}

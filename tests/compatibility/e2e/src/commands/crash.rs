//! See [`e2e::crash`].

use super::arguments::{Arguments, count, port, production, seed, suite};
use e2e::BoxError;
use e2e::cluster::configuration::Program;

pub fn command() -> clap::Command {
    suite("crash", "Kills a server during writes and compactions; nothing acknowledged may be lost").args([
        count("cycles", "50", "The number of kills"),
        seed(),
        port("22300"),
        production(),
    ])
}

pub async fn run(arguments: &Arguments) -> Result<usize, BoxError> {
    let (cycles, seed) = (arguments.value("cycles")?, arguments.value("seed")?);
    let program = Program { binary: arguments.ours()?, is_production: arguments.is_set("production") };
    println!("{}", e2e::crash::run(&program, cycles, seed, arguments.value("port")?).await?);
    Ok(0)
}

//! Not a suite: `cluster-faults` starts this in the network namespace of each member.

use super::arguments::Arguments;
use clap::{Arg, Command};
use e2e::BoxError;
use e2e::cluster::faults::proxy;

pub fn command() -> Command {
    Command::new(proxy::SUBCOMMAND).hide(true).args(["listen", "target"].map(|name| Arg::new(name).required(true)))
}

pub async fn run(arguments: &Arguments) -> Result<usize, BoxError> {
    proxy::serve(&arguments.value::<String>("listen")?, &arguments.value::<String>("target")?).await?;
    Ok(0)
}

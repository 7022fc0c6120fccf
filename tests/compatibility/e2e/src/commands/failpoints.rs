//! See [`e2e::cluster::failpoints`].

use super::arguments::{Arguments, list, port, suite};
use e2e::BoxError;
use e2e::cluster::{bounded, failpoints};
use std::time::Duration;

const LIMIT: Duration = Duration::from_mins(15);

pub fn command() -> clap::Command {
    suite("failpoints", "Triggers a panic at each failpoint, in a single member and among three")
        .args([list("only", "NAME,...", "Tests only these failpoints"), port("23100")])
        .after_help("Needs setpriv, and a server with failpoints: a debug build, or one with the feature `failpoints`.")
}

pub async fn run(arguments: &Arguments) -> Result<usize, BoxError> {
    let (binary, port, only) = (arguments.ours()?, arguments.value("port")?, arguments.values("only")?);
    bounded(LIMIT, failpoints::run(&failpoints::Options { binary, port, only })).await?;
    Ok(0)
}

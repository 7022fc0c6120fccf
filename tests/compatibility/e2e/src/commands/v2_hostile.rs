//! See [`e2e::v2::hostile`].

use super::arguments::{Arguments, count, port, reference, suite};
use super::v2_differential::configs;
use e2e::BoxError;
use e2e::hostile::no_panic;
use testkit::TempDir;

pub fn command() -> clap::Command {
    suite("v2-hostile", "Sends bad requests to the v2 API of Quorate and etcd 3.4")
        .arg(reference("Needs 3.4").required(true))
        .args([count("rounds", "500", "The number of requests that are damaged at random"), port("23010")])
}

pub async fn run(arguments: &Arguments) -> Result<usize, BoxError> {
    let scratch = TempDir::new("v2-hostile");
    let [reference, ours] = configs(arguments, scratch.path())?;
    let (reference_server, mut our_server) = (reference.start()?, ours.start()?);
    let good = e2e::v2::hostile::run(reference.port, ours.port, arguments.value("rounds")?)?;
    if !our_server.alive()? {
        return Err("the server has ended".into());
    }
    reference_server.stop()?;
    our_server.stop()?;
    no_panic(&ours.log(), "bad input")?;
    Ok(usize::from(!good))
}

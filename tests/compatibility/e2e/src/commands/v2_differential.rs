//! See [`e2e::v2`].

use super::arguments::{Arguments, count, port, reference, seeds, suite};
use e2e::BoxError;
use std::path::Path;
use testkit::TempDir;
use testkit::server::ServerConfig;

pub fn command() -> clap::Command {
    suite("v2-differential", "Sends the same random requests of the v2 API to Quorate and etcd 3.4")
        .arg(reference("Needs 3.4").required(true))
        .args([count("count", "20000", "The number of requests"), seeds(), port("23000")])
}

pub async fn run(arguments: &Arguments) -> Result<usize, BoxError> {
    let mut violations = 0;
    for seed in arguments.values("seeds")? {
        let scratch = TempDir::new("v2-differential");
        let [reference, ours] = configs(arguments, scratch.path())?;
        let servers = [reference.start()?, ours.start()?];
        violations += usize::from(!e2e::v2::run(reference.port, ours.port, seed, arguments.value("count")?)?);
        for server in servers {
            server.stop()?;
        }
    }
    Ok(violations)
}

/// etcd 3.4, and our server with the behaviour of that release. Both serve the v2 API.
pub fn configs(arguments: &Arguments, scratch: &Path) -> Result<[ServerConfig; 2], BoxError> {
    let port: u16 = arguments.value("port")?;
    let reference = ServerConfig::new(arguments.reference("3.4")?.etcd(), scratch.join("reference"), port);
    let ours = ServerConfig::new(arguments.ours()?, scratch.join("ours"), port + 2).with(["--compat-version=3.4"]);
    Ok([reference, ours].map(|config| config.with(["--enable-v2"])))
}

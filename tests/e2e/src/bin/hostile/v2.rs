//! `v2-hostile --ours BINARY --reference BINARY [--rounds N] [--port N]`: sends bad requests to the v2 API of a new
//! server of each program; see [`e2e::v2::hostile`]. `--rounds` is the number of requests that are damaged at random.

use e2e::BoxError;
use e2e::arguments::Arguments;
use e2e::hostile::no_panic;
use e2e::process::ServerConfig;
use e2e::v2::hostile;
use std::process::ExitCode;
use testkit::TempDir;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<ExitCode, BoxError> {
    let arguments = Arguments::parse(&["ours", "reference", "rounds", "port"])?;
    let port = arguments.or("port", 23_010)?;
    let scratch = TempDir::new("v2-hostile");
    let config =
        |binary, name: &str, port| ServerConfig::new(binary, scratch.path().join(name), port).with(["--enable-v2"]);
    let reference = config(arguments.required("reference")?, "reference", port).start().await?;
    let mut ours = config(arguments.required("ours")?, "ours", port + 2).with(["--compat-version=3.4"]).start().await?;
    let good = hostile::run(port, port + 2, arguments.or("rounds", 500)?)?;
    if !ours.alive()? {
        return Err("the server has ended".into());
    }
    let log = ours.config().log();
    reference.stop()?;
    ours.stop()?;
    no_panic(&log, "bad input")?;
    Ok(if good { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

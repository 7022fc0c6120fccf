//! `v2-differential --ours BINARY --reference BINARY [--seed N] [--count N] [--port N]`: sends the same random requests
//! of the v2 API to a new server of each program, and compares responses, headers and events.

use e2e::BoxError;
use e2e::arguments::Arguments;
use e2e::process::ServerConfig;
use e2e::v2::run;
use std::process::ExitCode;
use testkit::TempDir;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<ExitCode, BoxError> {
    let arguments = Arguments::parse(&["ours", "reference", "seed", "count", "port"])?;
    let (seed, count, port) = (arguments.or("seed", 1)?, arguments.or("count", 20_000)?, arguments.or("port", 23_000)?);
    let scratch = TempDir::new("v2-differential");
    let config =
        |binary, name: &str, port| ServerConfig::new(binary, scratch.path().join(name), port).with(["--enable-v2"]);
    let reference = config(arguments.required("reference")?, "reference", port).start().await?;
    // Use the behaviour of the reference's release.
    let ours = config(arguments.required("ours")?, "ours", port + 2).with(["--compat-version=3.4"]).start().await?;
    let same = run(reference.config().port, ours.config().port, seed, count)?;
    reference.stop()?;
    ours.stop()?;
    Ok(if same { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

//! `differential --ours BINARY --reference NAME=BINARY... [--seed N] [--count N] [--port N]`: sends the same random
//! requests to a new server of each program, and compares the responses.

use e2e::BoxError;
use e2e::differential::{Options, run};
use std::process::ExitCode;
use testkit::TempDir;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<ExitCode, BoxError> {
    let options = Options::parse(20_000, 22_400)?;
    let scratch = TempDir::new("differential");
    let (processes, servers) = options.start(&scratch, &[]).await?;
    let same = run(&servers, options.seed, options.count).await?;
    for process in processes {
        process.stop()?;
    }
    Ok(if same { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

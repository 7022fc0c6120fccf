//! `auth-differential --ours BINARY --reference NAME=BINARY... [--seed N] [--count N] [--port N]`: sends the same
//! random requests about users, roles and permissions to a new server of each program, and compares the responses.

use e2e::BoxError;
use e2e::differential::{Options, run_auth};
use std::process::ExitCode;
use testkit::TempDir;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<ExitCode, BoxError> {
    let options = Options::parse(5_000, 22_500)?;
    let scratch = TempDir::new("auth-differential");
    let (processes, servers) = options.start(&scratch, &["--bcrypt-cost=4"]).await?;
    let same = run_auth(&servers, options.seed, options.count).await?;
    for process in processes {
        process.stop()?;
    }
    Ok(if same { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

//! `failpoints --binary BINARY [--port N] [--points NAME,NAME]`: triggers a panic at each failpoint; see
//! [`e2e::cluster::failpoints`]. The program must be built with failpoints: `cargo build -p quorate-server --features
//! failpoints --target-dir target/failpoints`.

use e2e::BoxError;
use e2e::arguments::Arguments;
use e2e::cluster::{bounded, conclude, failpoints};
use std::process::ExitCode;
use std::time::Duration;

const LIMIT: Duration = Duration::from_secs(900);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<ExitCode, BoxError> {
    let arguments = Arguments::parse(&["binary", "port", "points"])?;
    let points = arguments.text("points").into_iter().flat_map(|points| points.split(','));
    let options = failpoints::Options {
        binary: arguments.required("binary")?.into(),
        port: arguments.or("port", 23_100)?,
        only: points.map(str::to_owned).collect(),
    };
    Ok(conclude("failpoints", bounded(LIMIT, failpoints::run(&options)).await.map(|()| 0)))
}

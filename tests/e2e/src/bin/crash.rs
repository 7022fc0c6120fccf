//! `crash --binary BINARY [--cycles N] [--seed N] [--port N]`: kills a server under load; see [`e2e::crash`].

use e2e::BoxError;
use e2e::arguments::Arguments;
use std::path::Path;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let arguments = Arguments::parse(&["binary", "cycles", "seed", "port"])?;
    let (cycles, seed) = (arguments.or("cycles", 50)?, arguments.or("seed", 1)?);
    let binary = Path::new(arguments.required("binary")?);
    println!("{}", e2e::crash::run(binary, cycles, seed, arguments.or("port", 22_300)?).await?);
    Ok(())
}

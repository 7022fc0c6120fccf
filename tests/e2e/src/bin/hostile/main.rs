//! `hostile --binary BINARY [--rounds N] [--port N]`: sends bad input to a server and damages its files; see
//! [`e2e::hostile`].

use e2e::BoxError;
use e2e::arguments::Arguments;
use std::path::Path;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), BoxError> {
    let arguments = Arguments::parse(&["binary", "rounds", "port"])?;
    let binary = Path::new(arguments.required("binary")?);
    let passed = e2e::hostile::run(binary, arguments.or("rounds", 100)?, arguments.or("port", 22_200)?).await?;
    println!("hostile: {passed} passed, 0 failed");
    Ok(())
}

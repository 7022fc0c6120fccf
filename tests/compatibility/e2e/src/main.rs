//! `e2e SUITE [OPTIONS]`: runs one of the end-to-end suites. `e2e --help` lists them.

mod commands;

use commands::Arguments;
use std::process::ExitCode;

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let (name, matches) = commands::all().get_matches().remove_subcommand().expect("a subcommand is required");
    // The error that ends a run counts as one violation.
    let violations = commands::run(&name, &Arguments::new(matches)).await.unwrap_or_else(|failure| {
        println!("VIOLATION: {failure}");
        1
    });
    if violations == 0 {
        return ExitCode::SUCCESS;
    }
    println!("{name}: {violations} violations");
    ExitCode::FAILURE
}

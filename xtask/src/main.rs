//! Chores of the repository: `cargo xtask <chore>`.
//!
//! - `test [NAME...] [OPTION...]`: runs the suites (docs/testing.md).
//! - `codegen [--check]`: writes the Rust code of `proto/*.proto` into the crates that hold it, or checks that it is
//!   fresh. No system protoc is used.
//! - `features`: checks that the tests of one crate use the libraries that the tests of all have compiled.
//! - `notices`: prints the licence texts of the packages that are linked into the programs.
//! - `layers`: checks what the crates may use, and their table in ARCHITECTURE.md.
//! - `links`: checks the relative links of the documentation.
//! - `fit-links DIR`: in the documents of a package, turns links to files that it lacks into text.

mod cargo;
mod features;
mod layers;
mod links;
mod notices;
mod test;

use std::process::ExitCode;

/// Any error that ends the program.
type BoxError = Box<dyn std::error::Error>;

const USAGE: &str =
    "usage: cargo xtask test [NAME...] | codegen [--check] | features | notices | links | fit-links DIR | layers";

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let outcome = match words.as_slice() {
        ["test", options @ ..] => match test::run(options) {
            // The report has already printed the reason.
            Ok(false) => return ExitCode::FAILURE,
            outcome => outcome.map(drop),
        },
        ["codegen"] | ["codegen", "--check"] => codegen(&words[1..]),
        ["features"] => features::check(),
        ["notices"] => notices::write(),
        ["links"] => links::check(),
        ["fit-links", package] => links::fit(package.as_ref()),
        ["layers"] => layers::check(),
        _ => Err(USAGE.into()),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(failure) => {
            eprintln!("xtask: {failure}");
            ExitCode::FAILURE
        }
    }
}

/// The generator is a package of its own, so that only those who run it compile its libraries.
fn codegen(options: &[&str]) -> Result<(), BoxError> {
    let status = cargo::command().args(["run", "--quiet", "--package", "codegen", "--"]).args(options).status()?;
    if status.success() { Ok(()) } else { Err("the code generator has failed".into()) }
}

/// The root of the repository around the working directory. A path that is fixed at compile time could name another
/// checkout: Cargo reuses this program in a copy, and in clones that share a target folder.
fn root() -> std::path::PathBuf {
    let here = std::env::current_dir().expect("the working directory exists");
    let root = here.ancestors().find(|folder| folder.join("xtask/Cargo.toml").is_file());
    root.expect("xtask runs within the repository").to_path_buf()
}

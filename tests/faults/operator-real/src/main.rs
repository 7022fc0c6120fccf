//! The operator test on real processes. `--help` describes the options, and tests/faults/operator/README.md the test.
//!
//! The program starts itself once for each run, in new namespaces. So all runs have the same addresses and names, and
//! no server outlives its run.

mod backend;
mod campaign;
mod can_stop;
mod clients;
mod configuration;
mod connection;
mod flags;
mod isolated;
mod network;
mod options;
mod overload;
mod procedures;
mod server;
mod tools;
mod upgrade;

use std::process::ExitCode;

use options::{Generator, Mode, Options};

type BoxError = Box<dyn std::error::Error + Send + Sync>;

fn main() -> ExitCode {
    match run() {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("the test cannot run: {error}");
            ExitCode::from(2)
        }
    }
}

/// Returns whether the test has passed.
fn run() -> Result<bool, BoxError> {
    let options = Options::parse()?;
    match (&options.mode, options.generator) {
        (Mode::Seeds, Generator::Actions) => campaign::run_seeds(&options),
        (Mode::Seeds, Generator::Procedures) => procedures::run_seeds(&options),
        (Mode::Seeds, Generator::CanStop) => can_stop::run_seeds(&options),
        (Mode::Replay(text), Generator::Actions) => campaign::replay_actions(&options, &operator::parse_actions(text)?),
        (Mode::Replay(text), Generator::Procedures) => {
            campaign::replay(&options, &operator::procedures::parse_steps(text)?)
        }
        (Mode::Replay(text), Generator::CanStop) => campaign::replay(&options, &operator::can_stop::parse_steps(text)?),
        (Mode::Upgrade, _) => upgrade::run(&options),
        (Mode::Inside(folder), _) => isolated::run_inside(&options, folder).map(|()| true),
    }
}

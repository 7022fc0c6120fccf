//! Selects the API of `etcdctl`: v3, or v2 with `ETCDCTL_API=2`.

use std::process::ExitCode;

use cli::exit::{ERROR, Exit};

use crate::etcdctl::ETCDCTL;
use crate::v2;
use crate::variables::API_VERSION;

/// Runs `etcdctl` with the arguments of the process. Commands that only the v2 API has work without the variable.
pub fn run() -> ExitCode {
    let args = cli::arguments();
    let chosen = std::env::var_os(API_VERSION).unwrap_or_default().to_string_lossy().into_owned();
    let outcome = match chosen.as_str() {
        "2" => v2::dispatch(args),
        "" | "3" => match v2::v2_only_command(&args, ETCDCTL.root) {
            Some(command) => {
                cli::errln!(
                    "note: {command} is a command of the v2 API, which servers provide with --enable-v2; get and watch \
                     read v2 keys only with {API_VERSION}=2"
                );
                v2::dispatch(args)
            }
            None => cli::dispatch(&ETCDCTL, args),
        },
        other => {
            cli::errln!("unsupported API version {other}");
            Err(Exit::silent(ERROR))
        }
    };
    cli::report(outcome)
}

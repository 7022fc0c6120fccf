//! Selects the API of `etcdctl`: v3, or v2 with `ETCDCTL_API=2`.

use std::process::ExitCode;

use cli::exit::{ERROR, Exit};
use ctl_common::variables::{API_VERSION, flag_variable};

use crate::ETCDCTL;
use crate::global_flags::CONTEXT;

/// Runs `etcdctl` with the arguments of the process. Commands that only the v2 API has work without the variable.
pub fn run() -> ExitCode {
    client::use_https_proxy();
    let args = cli::arguments();
    let chosen = std::env::var_os(API_VERSION).unwrap_or_default().to_string_lossy().into_owned();
    let outcome = match chosen.as_str() {
        "2" => run_v2(args),
        "" | "3" => match etcdctl_v2::v2_only_command(&args, ETCDCTL.root) {
            Some(command) => {
                cli::errln!(
                    "note: {command} is a command of the v2 API, which servers provide with --enable-v2; get and watch \
                     read v2 keys only with {API_VERSION}=2"
                );
                run_v2(args)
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

/// These commands would ignore a context, and so reach another cluster.
fn run_v2(args: Vec<Vec<u8>>) -> Result<(), Exit> {
    let variable = flag_variable(CONTEXT.flag.name);
    if std::env::var_os(&variable).is_some() {
        return Err(Exit::bad_args(format!("the commands of the v2 API take no context; unset {variable}")));
    }
    etcdctl_v2::dispatch(args)
}

#[cfg(test)]
mod tests {
    use super::*;
    use etcdctl_v2::v2_only_command;

    fn args(line: &str) -> Vec<Vec<u8>> {
        line.split(' ').filter(|word| !word.is_empty()).map(|word| word.as_bytes().to_vec()).collect()
    }

    #[test]
    fn v2_only_commands_are_found_after_flags_of_both_apis() {
        let found = |line: &str| v2_only_command(&args(line), ETCDCTL.root).map(str::to_owned);
        for line in [
            "ls",
            "--endpoints http://h:1 ls /",
            "--no-sync ls",
            "-C http://h:1 ls",
            "--endpoints=a -wjson --hex ls",
            "-w json ls",
        ] {
            assert_eq!(found(line).as_deref(), Some("ls"), "{line}");
        }
        for line in ["get ls", "", "--endpoints ls", "member list", "-- ls", "nope"] {
            assert_eq!(found(line), None, "{line}");
        }
        let only: Vec<&str> =
            etcdctl_v2::ROOT.subcommands.iter().map(|sub| sub.name).filter(|name| found(name).is_some()).collect();
        let all = "backup cluster-health mk mkdir rm rmdir ls set setdir update updatedir exec-watch";
        assert_eq!(only, all.split(' ').collect::<Vec<_>>());
    }
}

//! The commands of `etcdctl`, which call a cluster through the `client` crate. Error messages and exit codes equal etcd's.
//!
//! Suggestions have the order of the table of commands. The help sorts them by name.

#![deny(clippy::print_stderr, reason = "it panics on a full disk; `cli::errln` does not")]

mod api_version;
mod archive;
mod auth;
mod automation;
mod check;
#[cfg(test)]
mod completion_tests;
mod concurrency;
mod context;
mod context_file;
mod disconnect;
mod doctor;
mod env;
mod files;
mod global_flags;
mod kv;
mod limit;
mod maintenance;
mod mirror;
mod search;
mod service;
mod top;
mod usage;
mod words;

use cli::exit::Exit;
use cli::{Command, Invocation, PositionalArgs, Program, flag_list, print};
use ctl_common::completion::{COMPLETION, response};

pub use api_version::run;

pub static ETCDCTL: Program = Program {
    root: &ROOT,
    options_command: true,
    repeats_errors: false,
    shows_description: true,
    completion: Some(response),
};

static ROOT: Command = Command {
    name: "etcdctl",
    short: "A command-line client for etcd clusters",
    long: "A command-line client for etcd clusters.\n\nGlobal flags can also be set by environment variables: ETCDCTL_ \
           and the name of the flag in upper case, with '_' for '-',\nsuch as ETCDCTL_ENDPOINTS. ETCDCTL_API=2 selects \
           the commands of the v2 API.\nIt is an error to set both a flag and its variable, unless ETCDCTL_PREFER_FLAGS=true is set.",
    persistent_flags: global_flags::FLAGS,
    subcommands: &[
        kv::get::COMMAND,
        kv::put::COMMAND,
        kv::del::COMMAND,
        kv::txn::COMMAND,
        kv::compaction::COMMAND,
        maintenance::alarm::COMMAND,
        maintenance::defrag::COMMAND,
        maintenance::endpoint::COMMAND,
        maintenance::move_leader::COMMAND,
        kv::watch::COMMAND,
        VERSION,
        kv::lease::COMMAND,
        maintenance::member::COMMAND,
        maintenance::snapshot::COMMAND,
        mirror::COMMAND,
        concurrency::lock::COMMAND,
        concurrency::elect::COMMAND,
        auth::COMMAND,
        auth::user::COMMAND,
        auth::role::COMMAND,
        check::COMMAND,
        top::COMMAND,
        COMPLETION,
        maintenance::downgrade::COMMAND,
        files::export::COMMAND,
        files::import::COMMAND,
        files::edit::COMMAND,
        search::COMMAND,
        usage::COMMAND,
        limit::COMMAND,
        archive::COMMAND,
        disconnect::COMMAND,
        doctor::COMMAND,
        automation::AUTOPILOT,
        service::COMMAND,
        OPTIONS,
        HELP,
    ],
    ..Command::DEFAULT
};

const VERSION: Command = Command {
    name: "version",
    short: "Shows the version of this binary",
    args: PositionalArgs::AtMost(0),
    run: Some(version),
    ..Command::DEFAULT
};

const OPTIONS: Command = Command {
    name: "options",
    short: "Lists the global command-line options",
    args: PositionalArgs::AtMost(0),
    run: Some(options),
    ..Command::DEFAULT
};

/// The parser handles this command.
const HELP: Command =
    Command { name: "help", args_usage: "[command]", short: "Shows the help of a command", ..Command::DEFAULT };

fn version(_: &Invocation) -> Result<(), Exit> {
    print(&ctl_common::version_text("etcdctl", ctl_common::api_version()))
}

fn options(_: &Invocation) -> Result<(), Exit> {
    print(&format!("The following options can be given to any command:\n\n{}", flag_list(global_flags::FLAGS)))
}

#[cfg(test)]
mod tests;

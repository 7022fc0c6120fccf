//! The commands of the v2 API, which `ETCDCTL_API=2` selects. Error messages and exit codes equal those of etcd 3.4.

#![deny(clippy::print_stderr, reason = "it panics on a full disk; `cli::errln` does not")]

use cli::exit::{ERROR, Exit};
use cli::{Command, Flag, FlagType, Program, print};
use ctl_common::offline::backup;

mod client;
mod commands;
mod exit;
mod global_flags;
mod help;
mod parse;
#[cfg(test)]
mod tests;

use commands::{auth, health, keys, member, watch};
use exit::{UNKNOWN_COMMAND, fail, usage_error};
use parse::{CommandLine, ParseError};

pub static PROGRAM: Program =
    Program { root: &ROOT, options_command: false, repeats_errors: false, shows_description: true, completion: None };

pub static ROOT: Command = Command {
    name: "etcdctl",
    short: "a command-line client for the v2 API of etcd",
    persistent_flags: global_flags::FLAGS,
    subcommands: &[
        backup::COMMAND,
        health::COMMAND,
        keys::MK,
        keys::MKDIR,
        keys::RM,
        keys::RMDIR,
        keys::GET,
        keys::LS,
        keys::SET,
        keys::SETDIR,
        keys::UPDATE,
        keys::UPDATEDIR,
        watch::WATCH,
        watch::EXEC_WATCH,
        member::COMMAND,
        auth::USER,
        auth::ROLE,
        auth::AUTH,
    ],
    ..Command::DEFAULT
};

/// Parses the arguments and runs the command.
pub fn dispatch(args: Vec<Vec<u8>>) -> Result<(), Exit> {
    match parse::parse(&PROGRAM, args) {
        Ok(CommandLine::Run(invocation)) => {
            let command = invocation.path[invocation.path.len() - 1];
            command.refuse_surplus(&invocation.args).map_err(|text| usage_error(&text))?;
            match command.run {
                Some(run) => run(&invocation),
                None => print(&help::help(&invocation.path)),
            }
        }
        Ok(CommandLine::Help(path)) => print(&help::help(&path)),
        Ok(CommandLine::Version) => print(&ctl_common::version_text("etcdctl", "2")),
        Err(ParseError::Flag(text)) => Err(fail(ERROR, text)),
        Err(ParseError::Command(name)) => Err(fail(UNKNOWN_COMMAND, format!("No help topic for '{name}'"))),
    }
}

/// The command in these arguments, if only the v2 API has it. Flags of both APIs may precede it. `others` contains the
/// commands of the v3 API.
pub fn v2_only_command<'a>(args: &'a [Vec<u8>], others: &Command) -> Option<&'a str> {
    let flags: Vec<&Flag> = ROOT.persistent_flags.iter().chain(others.persistent_flags).collect();
    let mut args = args.iter().map(|arg| std::str::from_utf8(arg).unwrap_or_default());
    let word = loop {
        let arg = args.next()?;
        let Some(name) = arg.strip_prefix('-') else { break arg };
        let is_long = name.starts_with('-') || name.len() == 1;
        let name = name.strip_prefix('-').unwrap_or(name);
        let flag = flags.iter().find(|flag| parse::has_name(flag, name));
        // The value of a flag that is not boolean is the next argument, unless it follows a `=`.
        if !name.contains('=') && flag.map_or(is_long, |flag| flag.kind != FlagType::Bool) {
            args.next();
        }
    };
    let is_in = |command: &Command| command.subcommands.iter().any(|sub| sub.name == word);
    (is_in(&ROOT) && !is_in(others)).then_some(word)
}

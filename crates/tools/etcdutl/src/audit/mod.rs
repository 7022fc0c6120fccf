//! `audit`

mod explain;
mod verify;

use cli::Command;
use cli::exit::Exit;
use ctl_common::print::{Format, WRITE_OUT};

pub const COMMAND: Command = Command {
    name: "audit",
    short: "Checks audit logs and their policies",
    subcommands: &[verify::COMMAND, explain::COMMAND],
    is_addition: true,
    ..Command::DEFAULT
};

fn wants_json(invocation: &cli::Invocation, command: &str) -> Result<bool, Exit> {
    match Format::parse(invocation.flags.get(WRITE_OUT))? {
        Format::Simple => Ok(false),
        Format::Json => Ok(true),
        _ => Err(Exit::bad_feature(format!("audit {command} supports the output formats simple and json"))),
    }
}

//! `archive`

mod status;
mod undelete;

use cli::Command;

pub const COMMAND: Command = Command {
    name: "archive",
    short: "Shows the state of the continuous archive, and restores deleted keys from it",
    subcommands: &[status::COMMAND, undelete::COMMAND],
    is_addition: true,
    ..Command::DEFAULT
};

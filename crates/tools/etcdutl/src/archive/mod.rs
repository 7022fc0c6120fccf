//! `archive`

mod history;
mod keygen;
mod list;
pub mod raise;
pub mod restore;
mod verify;

use cli::Command;

pub const COMMAND: Command = Command {
    name: "archive",
    short: "Lists, checks, reads and restores a continuous archive",
    long: "Lists, checks, reads and restores a continuous archive.\n\n\
           The URL is the members' value of --archive-to: a directory, s3://, gs:// or az://. These commands need no\n\
           running member, and never change the archive.",
    subcommands: &[list::COMMAND, verify::COMMAND, restore::COMMAND, history::GET, history::CHANGES, keygen::COMMAND],
    is_addition: true,
    ..Command::DEFAULT
};

//! Definitions of programs, commands and flags.

use crate::Invocation;
use crate::exit::Exit;
use crate::typed::TypedFlag;

/// The type of a flag's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlagType {
    Bool,
    Text,
    Int,
    Uint,
    Duration,
    /// A comma-separated list. Repeated flags append to it.
    List,
    /// A list with one item per flag. Items may contain commas.
    Repeated,
}

/// The definition of a flag, as parser and help see it. Commands define and read a [`TypedFlag`].
#[derive(Clone, Copy)]
pub struct Flag {
    pub name: &'static str,
    pub short: Option<char>,
    pub kind: FlagType,
    /// The default in the form of the command line; empty for none.
    pub default: &'static str,
    pub help: &'static str,
    pub required: bool,
    /// Works, but help and completion leave it out.
    pub hidden: bool,
}

/// `--help`, which every command has.
pub const HELP: TypedFlag<bool> = TypedFlag::new("help", "false", "show this help").short('h');
pub const HELP_FLAG: Flag = HELP.flag;

/// The positional arguments that the parser accepts. No command may ignore one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PositionalArgs {
    /// The command checks them itself, usually to give etcd's error message.
    Any,
    /// The command itself checks that there are enough.
    AtMost(usize),
    Exactly(usize),
    /// Exactly one, which must have one of these values.
    OneOf(&'static [&'static str]),
}

/// Runs a command.
pub type Run = fn(&Invocation) -> Result<(), Exit>;

/// A command, a group of commands, or a whole program.
pub struct Command {
    pub name: &'static str,
    /// The arguments in the usage line.
    pub args_usage: &'static str,
    pub short: &'static str,
    /// The description at the top of the help. If it is empty, `short` is shown there.
    pub long: &'static str,
    /// The section "Examples:" of the help. `@NAME@` is replaced by the name of the program.
    pub example: &'static str,
    pub flags: &'static [Flag],
    /// Flags of this command and of all commands below it.
    pub persistent_flags: &'static [Flag],
    pub subcommands: &'static [Command],
    pub args: PositionalArgs,
    /// Works, but help, completion and suggestions leave it out.
    pub deprecated: bool,
    /// Whether Quorate has added it to a group that etcd has. It then doesn't make the abbreviations of etcd's commands
    /// ambiguous.
    pub is_addition: bool,
    /// `None` for a group of commands, which prints its help.
    pub run: Option<Run>,
}

impl Command {
    /// The values of all fields that a command does not set.
    pub const DEFAULT: Command = Command {
        name: "",
        args_usage: "",
        short: "",
        long: "",
        example: "",
        flags: &[],
        persistent_flags: &[],
        subcommands: &[],
        args: PositionalArgs::Any,
        deprecated: false,
        is_addition: false,
        run: None,
    };

    /// Fails if there are more arguments than [`PositionalArgs::AtMost`] allows. The message quotes none, because it may
    /// be a part of a secret. Empty ones at the end don't count: scripts pass them for variables without a value.
    pub fn refuse_surplus(&self, args: &[Vec<u8>]) -> Result<(), String> {
        let (name, count) = (self.name, args.iter().rposition(|arg| !arg.is_empty()).map_or(0, |last| last + 1));
        match self.args {
            PositionalArgs::AtMost(0) if count > 0 => Err(format!("{name} accepts no arguments, but got {count}")),
            PositionalArgs::AtMost(max) if count > max => {
                let noun = if max == 1 { "argument" } else { "arguments" };
                Err(format!(
                    "{name} accepts at most {max} {noun}, but got {count}; put quotes around a text with spaces"
                ))
            }
            _ => Ok(()),
        }
    }
}

/// Answers completion scripts of shells. Returns `None` if the arguments are not those of such a script.
pub type CompletionHandler = fn(&'static Program, &[Vec<u8>]) -> Option<Result<(), Exit>>;

/// A program, and where its output differs from that of the others.
pub struct Program {
    pub root: &'static Command,
    /// The command `options` lists the global flags, and the help of other commands leaves them out.
    pub options_command: bool,
    /// Errors about invalid command lines are printed again after the usage.
    pub repeats_errors: bool,
    /// The help begins with the description of the command.
    pub shows_description: bool,
    /// `None` if the program has no completion.
    pub completion: Option<CompletionHandler>,
}

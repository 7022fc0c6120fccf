//! Command lines that behave like those of cobra and pflag, the Go libraries of etcd's tools: parser, help and error
//! messages.
//!
//! A program is a tree of static [`Command`]s. Parser, help, manual page and completion all read this tree. The crate
//! defines no commands and uses no network.
//!
//! `clap` cannot replace this crate because its help layout and error texts differ from cobra's, which scripts rely on.

mod command;
pub mod exit;
mod find;
mod help;
pub mod manual;
mod number;
mod parse;
pub mod secrets;
mod suggest;
mod typed;

pub use command::{Command, CompletionHandler, Flag, FlagType, HELP, HELP_FLAG, PositionalArgs, Program, Run};
pub use find::{all_flags, find_command};
pub use help::{flag_list, usage};
pub use number::{parse_bool, parse_int, parse_uint};
pub use parse::{ParseError, Values, flag_text, parse_flags};
pub use suggest::suggestions;
pub use typed::{FlagValue, Repeated, TypedFlag};

use std::ffi::OsString;
use std::io::Write;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::process::ExitCode;

use crate::exit::{BROKEN_PIPE, Exit};

/// A command with the flags and arguments that the user gave.
pub struct Invocation {
    pub program: &'static Program,
    /// The program, its subcommand, and so on down to the invoked command.
    pub path: Vec<&'static Command>,
    pub flags: Values,
    /// The positional arguments, as bytes because keys need not be UTF-8.
    pub args: Vec<Vec<u8>>,
    /// The number of arguments before `--`, if there was one.
    pub before_dash: Option<usize>,
}

impl Invocation {
    /// An argument as text, with replacement characters for invalid UTF-8. Empty if it is missing.
    pub fn text(&self, index: usize) -> String {
        self.args.get(index).map(|arg| String::from_utf8_lossy(arg).into_owned()).unwrap_or_default()
    }

    /// An argument that must be valid UTF-8. Empty if it is missing.
    pub fn name(&self, index: usize) -> Result<String, Exit> {
        let name = self.args.get(index).cloned().unwrap_or_default();
        String::from_utf8(name).map_err(|_| Exit::bad_args("the name must be UTF-8"))
    }

    /// An argument as a path. Empty if it is missing.
    pub fn file(&self, index: usize) -> PathBuf {
        PathBuf::from(OsString::from_vec(self.args.get(index).cloned().unwrap_or_default()))
    }
}

/// Runs a program with the command-line arguments of the process.
pub fn main(program: &'static Program) -> ExitCode {
    report(dispatch(program, arguments()))
}

/// The command-line arguments of the process, without the program name.
pub fn arguments() -> Vec<Vec<u8>> {
    std::env::args_os().skip(1).map(OsStringExt::into_vec).collect()
}

/// Prints the error of a failed command to stderr and returns the exit code.
pub fn report(outcome: Result<(), Exit>) -> ExitCode {
    ExitCode::from(outcome.map_or_else(
        |exit| {
            exit.report();
            exit.code
        },
        |()| 0,
    ))
}

/// Finds the command that the arguments name and runs it.
pub fn dispatch(program: &'static Program, args: Vec<Vec<u8>>) -> Result<(), Exit> {
    if let Some(answered) = program.completion.and_then(|answer| answer(program, &args)) {
        return answered;
    }
    if args == [b"__manual"] {
        return print(&manual::page(program));
    }
    let (path, rest) = match find::find_command(program.root, args) {
        Ok(found) => found,
        Err(text) => {
            let hint = format!("Run '{} --help' for usage.", program.root.name);
            return Err(usage_error(program, &text, &hint));
        }
    };
    let command = path[path.len() - 1];
    if command.name == "help" && path.len() == 2 {
        return help_command(program, rest);
    }
    let parsed = match parse::parse(&path, rest) {
        Ok(parsed) => parsed,
        Err(parse::ParseError::HelpRequested) => return print(&help::help(program, &path)),
        Err(parse::ParseError::Invalid(text)) => return Err(usage_error(program, &text, &usage(program, &path))),
    };
    let Some(run) = command.run else {
        if let Some(word) = parsed.args.first() {
            let (word, group) = (String::from_utf8_lossy(word), help::path_text(&path));
            let text = format!("unknown command {} for {}", gotext::quote(&word), gotext::quote(&group));
            return Err(usage_error(program, &text, &usage(program, &path)));
        }
        return print(&help::help(program, &path));
    };
    if let Some(text) = parse::check_arguments(&path, &parsed) {
        return Err(usage_error(program, &text, &usage(program, &path)));
    }
    command.refuse_surplus(&parsed.args).map_err(Exit::bad_args)?;
    run(&Invocation { program, path, flags: parsed.values, args: parsed.args, before_dash: parsed.before_dash })
}

fn help_command(program: &'static Program, topics: Vec<Vec<u8>>) -> Result<(), Exit> {
    let shown: Vec<String> = topics.iter().map(|topic| format!("`{}`", String::from_utf8_lossy(topic))).collect();
    match find::find_command(program.root, topics) {
        Ok((path, _)) => print(&help::help(program, &path)),
        Err(_) => {
            let topics = shown.join(" ");
            crate::errln!("Unknown help topic [{topics}]\n{}", usage(program, &[program.root]));
            Ok(())
        }
    }
}

/// The error for an invalid command line: the message, advice, and in some programs the message again.
fn usage_error(program: &Program, text: &str, advice: &str) -> Exit {
    let again = if program.repeats_errors { format!("\nError: {text}") } else { String::new() };
    Exit { code: 1, message: Some(format!("{text}\n{advice}{again}")) }
}

/// Writes text to stdout and flushes it.
pub fn print(text: &str) -> Result<(), Exit> {
    write_stdout(text.as_bytes())
}

/// Like [`print`], for bytes. If the reader has closed the pipe, the program is to exit without a message.
pub fn write_stdout(bytes: &[u8]) -> Result<(), Exit> {
    let mut out = std::io::stdout().lock();
    out.write_all(bytes).and_then(|()| out.flush()).map_err(|error| match error.kind() {
        std::io::ErrorKind::BrokenPipe => Exit::silent(BROKEN_PIPE),
        _ => Exit::error(format!("write /dev/stdout: {}", io_error_reason(&error))),
    })
}

/// A message that can't be written is lost, and the command goes on; `eprint!` would panic.
pub fn write_stderr(text: &str) {
    let _nobody_to_tell = std::io::stderr().write_all(text.as_bytes());
}

/// Like `eprintln!`, by [`write_stderr`].
#[macro_export]
macro_rules! errln {
    ($($words:tt)+) => {
        $crate::write_stderr(&(format!($($words)+) + "\n"))
    };
}

/// The only line of the file that this flag names, without its end.
pub fn read_password_file(flag: &str, path: &std::path::Path) -> Result<String, String> {
    let failed = |why: &str| format!("--{flag} {}: {why}", path.display());
    let bytes = std::fs::read(path).map_err(|error| failed(&io_error_reason(&error)))?;
    match usertext::decode_text(bytes).map_err(|why| failed(&why))?.trim_end_matches(['\r', '\n']) {
        "" => Err(failed("the file is empty")),
        password if password.contains('\n') => Err(failed("the file has several lines")),
        password => Ok(password.to_owned()),
    }
}

/// Formats an operating-system error in lower case, as Go does.
pub fn io_error_reason(error: &std::io::Error) -> String {
    match error.kind() {
        std::io::ErrorKind::NotFound => "no such file or directory".to_owned(),
        std::io::ErrorKind::PermissionDenied => "permission denied".to_owned(),
        std::io::ErrorKind::IsADirectory => "is a directory".to_owned(),
        std::io::ErrorKind::StorageFull => "no space left on device".to_owned(),
        _ => error.to_string().to_lowercase(),
    }
}

#[cfg(test)]
mod tests;

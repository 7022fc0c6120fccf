//! Parses command lines like Go's flag package and etcd's v2 tool: `-name` and `--name` are the same, global flags
//! precede the command, and its own flags may be anywhere after it.

use cli::{Command, Flag, FlagType, HELP, HELP_FLAG, Invocation, Program, TypedFlag, Values, flag_text};
use gotext::FlagArgument;

use crate::commands::watch::EXEC_WATCH;

/// A parsed command line.
pub enum CommandLine {
    Run(Invocation),
    /// Show the help of the last command of this path.
    Help(Vec<&'static Command>),
    Version,
}

/// Why a command line is invalid.
#[derive(Debug, PartialEq, Eq)]
pub enum ParseError {
    Flag(String),
    /// The name of an unknown command.
    Command(String),
}

const VERSION: TypedFlag<bool> = TypedFlag::new("version", "false", "show the version").short('v');
/// The global flags that the parser handles itself.
pub const BUILTIN_FLAGS: [&Flag; 2] = [&HELP_FLAG, &VERSION.flag];

type Arguments = std::vec::IntoIter<Vec<u8>>;

/// Parses a command line.
pub fn parse(program: &'static Program, args: Vec<Vec<u8>>) -> Result<CommandLine, ParseError> {
    let mut rest = args.into_iter();
    let mut path = vec![program.root];
    let globals: Vec<&'static Flag> = program.root.persistent_flags.iter().chain(BUILTIN_FLAGS).collect();
    let mut values = Values::new(globals.iter().copied());
    let mut word = first_word(&globals, &mut values, &mut rest)?;
    if !values.get(HELP) && values.get(VERSION) {
        return Ok(CommandLine::Version);
    }
    while let Some(name) = word.take() {
        if values.get(HELP) {
            break;
        }
        let command = path[path.len() - 1];
        if name == "help" || name == "h" {
            return help_on(path, rest.next());
        }
        path.push(command.subcommands.iter().find(|sub| sub.name == name).ok_or(ParseError::Command(name))?);
        let command = path[path.len() - 1];
        if command.subcommands.is_empty() {
            return parse_command(program, path, values, rest);
        }
        word = first_word(&[&HELP_FLAG], &mut values, &mut rest)?;
    }
    Ok(CommandLine::Help(path))
}

fn help_on(mut path: Vec<&'static Command>, topic: Option<Vec<u8>>) -> Result<CommandLine, ParseError> {
    if let Some(topic) = topic {
        let topic = String::from_utf8_lossy(&topic).into_owned();
        let found = path[path.len() - 1].subcommands.iter().find(|sub| sub.name == topic);
        path.push(found.ok_or(ParseError::Command(topic))?);
    }
    Ok(CommandLine::Help(path))
}

/// Parses flags up to the first other argument, and returns that.
fn first_word(
    flags: &[&'static Flag],
    values: &mut Values,
    rest: &mut Arguments,
) -> Result<Option<String>, ParseError> {
    while let Some(arg) = rest.next() {
        let text = flag_text(arg).map_err(ParseError::Flag)?;
        if text == "--" {
            return Ok(rest.next().map(|arg| String::from_utf8_lossy(&arg).into_owned()));
        }
        match FlagArgument::scan(&text).map_err(ParseError::Flag)? {
            Some(given) => set_flag(flags, values, given, rest)?,
            None => return Ok(Some(text)),
        }
    }
    Ok(None)
}

/// Whether this is a letter, followed by letters, digits and dashes.
fn is_like_flag_name(name: &str) -> bool {
    name.starts_with(|c: char| c.is_ascii_alphabetic()) && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '-')
}

/// Parses the flags and arguments of a command, in any order. An argument after the first may begin with dashes if it
/// does not look like a flag, such as `-5` or the text of a certificate.
fn parse_command(
    program: &'static Program,
    path: Vec<&'static Command>,
    values: Values,
    mut rest: Arguments,
) -> Result<CommandLine, ParseError> {
    let command = path[path.len() - 1];
    let flags: Vec<&'static Flag> = command.flags.iter().chain([&HELP_FLAG]).collect();
    let mut values = values.with(flags.iter().copied());
    let named = command.args_usage.split_whitespace().count();
    let (mut args, mut before_dash) = (Vec::new(), None);
    while let Some(arg) = rest.next() {
        let text = String::from_utf8_lossy(&arg).into_owned();
        if text == "--" {
            before_dash = Some(args.len());
            args.extend(rest);
            break;
        }
        let expects_value = !args.is_empty() && args.len() < named;
        let is_known = |name: &str| flags.iter().any(|flag| has_name(flag, name));
        // In `set k -tll=5`, a mistyped flag would replace the key's value. `exec-watch` passes flags on to its command.
        let is_mistyped = |name: &str| is_like_flag_name(name) && command.name != EXEC_WATCH.name;
        match FlagArgument::scan(&text) {
            Ok(Some(given)) if !expects_value || is_known(given.name) || is_mistyped(given.name) => {
                // Unlike other arguments, a flag must be UTF-8.
                flag_text(arg).map_err(ParseError::Flag)?;
                set_flag(&flags, &mut values, given, &mut rest)?;
            }
            Err(bad_syntax) if !expects_value => return Err(ParseError::Flag(bad_syntax)),
            _ => args.push(arg),
        }
    }
    if values.get(HELP) {
        return Ok(CommandLine::Help(path));
    }
    Ok(CommandLine::Run(Invocation { program, path, flags: values, args, before_dash }))
}

/// Sets one of `flags` to its value, which may be the next argument.
fn set_flag(
    flags: &[&'static Flag],
    values: &mut Values,
    given: FlagArgument<'_>,
    rest: &mut Arguments,
) -> Result<(), ParseError> {
    let flag = flags.iter().find(|flag| has_name(flag, given.name));
    let flag = flag.ok_or_else(|| ParseError::Flag(given.undefined()))?;
    let next = || rest.next().map(flag_text).transpose();
    let set = |value: &str| values.add(flag, value).map_err(|_| reason_against(flag, value).flag_text());
    given.apply(flag.kind == FlagType::Bool, next, set).map_err(ParseError::Flag)
}

/// Go's package `flag` tells only whether an invalid value is a number that is too large.
fn reason_against(flag: &Flag, value: &str) -> gotext::NumberError {
    let of_number = match flag.kind {
        FlagType::Int => gotext::parse_int(value, 0).err(),
        FlagType::Uint => gotext::parse_uint(value, 0, u64::MAX).err(),
        _ => None,
    };
    of_number.unwrap_or(gotext::NumberError::Syntax)
}

/// Whether this is the long or the short name of a flag.
pub fn has_name(flag: &Flag, name: &str) -> bool {
    flag.name == name || flag.short.is_some_and(|short| name.chars().eq([short]))
}

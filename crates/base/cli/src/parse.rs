//! Parses the flags and arguments of a command like pflag.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::command::{Command, Flag, FlagType, HELP_FLAG, PositionalArgs};
use crate::find::all_flags;
use crate::help::path_text;
use crate::number::{parse_bool, parse_int, parse_uint};
use gotext::{parse_duration, quote};

#[derive(Clone, Debug, PartialEq)]
enum Value {
    Bool(bool),
    Text(String),
    Int(i64),
    Uint(u64),
    /// Nanoseconds; may be negative.
    Duration(i64),
    List(Vec<String>),
}

#[derive(Clone)]
struct Entry {
    value: Value,
    changed: bool,
}

/// The values of all flags of a command. Flags that were not given have their default.
#[derive(Clone, Default)]
pub struct Values(BTreeMap<&'static str, Entry>);

/// Panic message if code reads a flag that its command doesn't declare, or not with this kind.
const DECLARED: &str = "invariant: the flag is declared with this kind in the table";

impl Values {
    /// The defaults of these flags.
    pub fn new<'a>(flags: impl Iterator<Item = &'a Flag>) -> Values {
        let entry = |flag: &Flag| {
            let value = parse_value(flag.kind, flag.default).unwrap_or(Value::Text(String::new()));
            (flag.name, Entry { value, changed: false })
        };
        Values(flags.map(entry).collect())
    }

    /// Adds the defaults of more flags. Existing values are kept.
    pub fn with<'a>(mut self, flags: impl Iterator<Item = &'a Flag>) -> Values {
        let mut all = Values::new(flags);
        all.0.append(&mut self.0);
        all
    }

    fn value(&self, name: &str) -> &Value {
        &self.0.get(name).expect(DECLARED).value
    }

    pub(crate) fn bool(&self, name: &str) -> bool {
        matches!(self.value(name), Value::Bool(true))
    }

    pub(crate) fn text(&self, name: &str) -> &str {
        match self.value(name) {
            Value::Text(text) => text,
            _ => panic!("{DECLARED}: {name}"),
        }
    }

    pub(crate) fn int(&self, name: &str) -> i64 {
        match self.value(name) {
            Value::Int(value) => *value,
            _ => panic!("{DECLARED}: {name}"),
        }
    }

    pub(crate) fn uint(&self, name: &str) -> u64 {
        match self.value(name) {
            Value::Uint(value) => *value,
            _ => panic!("{DECLARED}: {name}"),
        }
    }

    /// `None` if the duration is negative.
    pub(crate) fn duration(&self, name: &str) -> Option<Duration> {
        match self.value(name) {
            Value::Duration(nanos) => u64::try_from(*nanos).ok().map(Duration::from_nanos),
            _ => panic!("{DECLARED}: {name}"),
        }
    }

    pub(crate) fn list(&self, name: &str) -> &[String] {
        match self.value(name) {
            Value::List(list) => list,
            _ => panic!("{DECLARED}: {name}"),
        }
    }

    /// Whether the flag was given.
    pub(crate) fn changed(&self, name: &str) -> bool {
        self.0.get(name).is_some_and(|entry| entry.changed)
    }

    /// The value as text if the flag was given, for code that treats all flags of a list alike.
    pub fn given_text(&self, flag: &Flag) -> Option<String> {
        self.0.get(flag.name).filter(|entry| entry.changed).map(|entry| to_text(&entry.value))
    }

    /// Names and values as text, sorted by name.
    pub fn to_texts(&self) -> impl Iterator<Item = (&'static str, String)> + '_ {
        self.0.iter().map(|(name, entry)| (*name, to_text(&entry.value)))
    }

    /// Sets a flag from another source than the command line, such as an environment variable.
    pub fn set(&mut self, flag: &Flag, text: &str) -> Result<(), String> {
        let value = parse_value(flag.kind, text)?;
        self.0.insert(flag.name, Entry { value, changed: true });
        Ok(())
    }

    fn set_given(&mut self, flag: &Flag, text: &str) -> Result<(), String> {
        self.add(flag, text).map_err(|why| {
            let short = flag.short.map(|short| format!("-{short}, ")).unwrap_or_default();
            format!("invalid argument {} for \"{short}--{}\" flag: {why}", quote(text), flag.name)
        })
    }

    /// Sets a flag from the command line. Lists append the values of repeated flags.
    pub fn add(&mut self, flag: &Flag, text: &str) -> Result<(), String> {
        let value = parse_value(flag.kind, text)?;
        let entry = self.0.get_mut(flag.name).expect(DECLARED);
        match (&mut entry.value, value) {
            (Value::List(list), Value::List(mut more)) if entry.changed => list.append(&mut more),
            (old, value) => *old = value,
        }
        entry.changed = true;
        Ok(())
    }
}

fn parse_value(kind: FlagType, text: &str) -> Result<Value, String> {
    Ok(match kind {
        FlagType::Bool => Value::Bool(parse_bool(text)?),
        FlagType::Text => Value::Text(text.to_owned()),
        FlagType::Int => Value::Int(parse_int(text, 0)?),
        FlagType::Uint => Value::Uint(parse_uint(text, 0)?),
        FlagType::Duration => Value::Duration(parse_duration(text)?),
        FlagType::List if text.is_empty() => Value::List(Vec::new()),
        FlagType::List => Value::List(text.split(',').map(str::to_owned).collect()),
        FlagType::Repeated if text.is_empty() => Value::List(Vec::new()),
        FlagType::Repeated => Value::List(vec![text.to_owned()]),
    })
}

fn to_text(value: &Value) -> String {
    match value {
        Value::Bool(value) => value.to_string(),
        Value::Text(text) => text.clone(),
        Value::Int(value) => value.to_string(),
        Value::Uint(value) => value.to_string(),
        Value::Duration(nanos) => gotext::format_duration((*nanos).into()),
        Value::List(list) => format!("[{}]", list.join(",")),
    }
}

/// A parsed command line.
pub struct Parsed {
    pub values: Values,
    pub args: Vec<Vec<u8>>,
    pub before_dash: Option<usize>,
}

/// Why a command line was not accepted.
#[derive(Debug, PartialEq, Eq)]
pub enum ParseError {
    /// It contains `--help`.
    HelpRequested,
    Invalid(String),
}

/// Parses the arguments after the name of the command.
pub fn parse(path: &[&'static Command], args: Vec<Vec<u8>>) -> Result<Parsed, ParseError> {
    parse_flags(all_flags(path), args)
}

/// Parses flags and positional arguments, which may be mixed.
pub fn parse_flags(flags: impl Iterator<Item = &'static Flag>, args: Vec<Vec<u8>>) -> Result<Parsed, ParseError> {
    let flags: Vec<&Flag> = flags.chain([&HELP_FLAG]).collect();
    let mut parsed = Parsed { values: Values::new(flags.iter().copied()), args: Vec::new(), before_dash: None };
    let mut rest = args.into_iter();
    while let Some(arg) = rest.next() {
        if arg == b"--" {
            parsed.before_dash = Some(parsed.args.len());
            parsed.args.extend(rest);
            break;
        }
        if arg.len() < 2 || arg[0] != b'-' {
            parsed.args.push(arg);
            continue;
        }
        let text = flag_text(arg).map_err(ParseError::Invalid)?;
        let mut next = || rest.next().map(flag_text);
        let outcome = match text.strip_prefix("--") {
            Some(name) => parse_long(&flags, &mut parsed.values, &text, name, &mut next),
            None => parse_short(&flags, &mut parsed.values, &text[1..], &mut next),
        };
        outcome.map_err(ParseError::Invalid)?;
    }
    if parsed.values.bool(HELP_FLAG.name) {
        return Err(ParseError::HelpRequested);
    }
    Ok(parsed)
}

/// A flag or its value as text. With replacement characters, it would name another file or key.
pub fn flag_text(arg: Vec<u8>) -> Result<String, String> {
    String::from_utf8(arg).map_err(|_| "flags and their values must be UTF-8".to_owned())
}

fn parse_long(
    flags: &[&Flag],
    values: &mut Values,
    arg: &str,
    name: &str,
    next: &mut impl FnMut() -> Option<Result<String, String>>,
) -> Result<(), String> {
    if name.starts_with(['-', '=']) {
        return Err(format!("bad flag syntax: {arg}"));
    }
    let (name, value) = match name.split_once('=') {
        Some((name, value)) => (name, Some(value.to_owned())),
        None => (name, None),
    };
    let flag = flags.iter().find(|flag| flag.name == name).ok_or_else(|| format!("unknown flag: --{name}"))?;
    let value = match value {
        Some(value) => value,
        None if flag.kind == FlagType::Bool => "true".to_owned(),
        None => next().ok_or_else(|| format!("flag needs an argument: {arg}"))??,
    };
    values.set_given(flag, &value)
}

/// Parses one or more flags of one letter each, such as `-abc`. The last one may have a value, as in `-wjson`.
fn parse_short(
    flags: &[&Flag],
    values: &mut Values,
    mut letters: &str,
    next: &mut impl FnMut() -> Option<Result<String, String>>,
) -> Result<(), String> {
    while let Some(letter) = letters.chars().next() {
        let flag = flags
            .iter()
            .find(|flag| flag.short == Some(letter))
            .ok_or_else(|| format!("unknown shorthand flag: '{letter}' in -{letters}"))?;
        let rest = &letters[letter.len_utf8()..];
        let value = match rest.strip_prefix('=') {
            Some(value) if !value.is_empty() => value.to_owned(),
            _ if flag.kind == FlagType::Bool => {
                values.set_given(flag, "true")?;
                letters = rest;
                continue;
            }
            _ if !rest.is_empty() => rest.to_owned(),
            _ => next().ok_or_else(|| format!("flag needs an argument: '{letter}' in -{letters}"))??,
        };
        return values.set_given(flag, &value);
    }
    Ok(())
}

/// Checks the positional arguments and required flags. Returns the error message.
pub fn check_arguments(path: &[&'static Command], parsed: &Parsed) -> Option<String> {
    let command = path[path.len() - 1];
    let wanted = match command.args {
        PositionalArgs::Any | PositionalArgs::AtMost(_) => None,
        PositionalArgs::Exactly(wanted) => Some(wanted),
        PositionalArgs::OneOf(_) => Some(1),
    };
    if let Some(wanted) = wanted.filter(|wanted| parsed.args.len() != *wanted) {
        return Some(format!("accepts {wanted} arg(s), received {}", parsed.args.len()));
    }
    if let (PositionalArgs::OneOf(values), Some(given)) = (command.args, parsed.args.first())
        && !values.iter().any(|value| value.as_bytes() == given)
    {
        let given = String::from_utf8_lossy(given);
        return Some(format!("invalid argument {} for {}", quote(&given), quote(&path_text(path))));
    }
    let required = command.flags.iter().filter(|flag| flag.required && !parsed.values.changed(flag.name));
    let names: Vec<String> = required.map(|flag| quote(flag.name)).collect();
    (!names.is_empty()).then(|| format!("required flag(s) {} not set", names.join(", ")))
}

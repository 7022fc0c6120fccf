//! Parses the command line by the rules of Go's package `flag`.

use crate::flags::settings::Settings;
use crate::flags::table::{self, SettingType};
use crate::number;

/// Why parsing stopped.
#[derive(Debug, PartialEq, Eq)]
pub enum Stop {
    /// `-h` or `--help`.
    Help,
    /// An error. The usage follows this line.
    Usage(String),
}

/// Applies flags to `settings` up to the first argument that is not a flag. Returns the rest.
pub fn parse<'a>(args: &'a [String], settings: &mut Settings) -> Result<&'a [String], Stop> {
    let mut rest = args;
    while let Some((arg, after)) = rest.split_first() {
        let Some(body) = arg.strip_prefix('-').filter(|body| !body.is_empty()) else { return Ok(rest) };
        let body = match body.strip_prefix('-') {
            Some("") => return Ok(after),
            Some(body) => body,
            None => body,
        };
        if body.is_empty() || body.starts_with(['-', '=']) {
            return Err(Stop::Usage(format!("bad flag syntax: {arg}")));
        }
        rest = apply_flag(body, after, settings)?;
    }
    Ok(rest)
}

/// Applies one flag and returns the arguments after it.
fn apply_flag<'a>(body: &str, after: &'a [String], settings: &mut Settings) -> Result<&'a [String], Stop> {
    let (name, value) = match body.split_once('=') {
        Some((name, value)) => (name, Some(value)),
        None => (body, None),
    };
    let Some((index, flag)) = table::find(name) else {
        return Err(match name {
            "help" | "h" => Stop::Help,
            _ => Stop::Usage(format!("flag provided but not defined: -{name}")),
        });
    };
    if flag.is_bool() {
        let arg = value.unwrap_or("true");
        let done = settings.set(index, arg);
        return done.map(|()| after).map_err(|why| match value {
            Some(_) => Stop::Usage(format!("invalid boolean value {} for -{name}: {why}", number::quote(arg))),
            None => Stop::Usage(format!("invalid boolean flag {name}: {why}")),
        });
    }
    let (arg, after) = match (value, after.split_first()) {
        (Some(arg), _) => (arg, after),
        (None, Some((arg, after))) => (arg.as_str(), after),
        (None, None) => return Err(Stop::Usage(format!("flag needs an argument: -{name}"))),
    };
    debug_assert!(flag.kind != SettingType::Ignored, "ignored names take no word");
    settings
        .set(index, arg)
        .map(|()| after)
        .map_err(|why| Stop::Usage(format!("invalid value {} for flag -{name}: {why}", number::quote(arg))))
}

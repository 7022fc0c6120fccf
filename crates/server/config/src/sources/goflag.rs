//! Parses the command line by the rules of Go's package `flag`.

use gotext::FlagArgument;

use crate::flags::settings::Settings;
use crate::flags::table;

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
    while let Some(arg) = rest.first() {
        let Some(given) = FlagArgument::scan(arg).map_err(Stop::Usage)? else {
            return Ok(if arg == "--" { &rest[1..] } else { rest });
        };
        let Some((index, flag)) = table::find(given.name) else {
            return Err(match given.name {
                "help" | "h" => Stop::Help,
                _ => Stop::Usage(given.undefined()),
            });
        };
        rest = &rest[1..];
        let next = || Ok(rest.split_off_first().cloned());
        given.apply(flag.is_bool(), next, |value| settings.set(index, value)).map_err(Stop::Usage)?;
    }
    Ok(rest)
}

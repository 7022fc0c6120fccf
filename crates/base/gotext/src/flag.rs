//! The syntax and the error messages of Go's package `flag`. The caller knows which flags there are.

use std::fmt::Display;

use crate::quote;

/// An argument of the form `-name` or `-name=value`, with one dash or two.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FlagArgument<'a> {
    pub name: &'a str,
    /// The text after `=`.
    value: Option<&'a str>,
}

impl<'a> FlagArgument<'a> {
    /// `None` if the argument is no flag. That includes `-`, and `--`, which ends the flags.
    pub fn scan(argument: &'a str) -> Result<Option<FlagArgument<'a>>, String> {
        let Some(body) = argument.strip_prefix("--").or_else(|| argument.strip_prefix('-')) else { return Ok(None) };
        if body.is_empty() {
            return Ok(None);
        }
        if body.starts_with(['-', '=']) {
            return Err(format!("bad flag syntax: {argument}"));
        }
        let (name, value) = body.split_once('=').map_or((body, None), |(name, value)| (name, Some(value)));
        Ok(Some(FlagArgument { name, value }))
    }

    /// The error for a name that the program doesn't have.
    pub fn undefined(self) -> String {
        format!("flag provided but not defined: -{}", self.name)
    }

    /// Passes the flag's value to `set`. Without `=`, a boolean flag is true, and any other takes the `next` argument.
    pub fn apply<E: Display>(
        self,
        is_bool: bool,
        next: impl FnOnce() -> Result<Option<String>, String>,
        set: impl FnOnce(&str) -> Result<(), E>,
    ) -> Result<(), String> {
        let name = self.name;
        let value = match self.value {
            Some(value) => value.to_owned(),
            None if is_bool => return set("true").map_err(|why| format!("invalid boolean flag {name}: {why}")),
            None => next()?.ok_or_else(|| format!("flag needs an argument: -{name}"))?,
        };
        set(&value).map_err(|why| match is_bool {
            true => format!("invalid boolean value {} for -{name}: {why}", quote(&value)),
            false => format!("invalid value {} for flag -{name}: {why}", quote(&value)),
        })
    }
}

//! Finds the command that the arguments name. Unique prefixes of names are accepted.

use crate::command::{Command, Flag, FlagType};
use crate::suggest::suggestions;
use gotext::quote;

/// Returns the path to the command and the remaining arguments. The error is the message for an unknown command.
pub fn find_command(
    root: &'static Command,
    args: Vec<Vec<u8>>,
) -> Result<(Vec<&'static Command>, Vec<Vec<u8>>), String> {
    let (mut path, mut args) = (vec![root], args);
    while let Some(at) = positional_indices(&path, &args).first().copied() {
        let name = String::from_utf8_lossy(&args[at]).into_owned();
        match subcommand(path[path.len() - 1], &name) {
            Some(sub) => {
                path.push(sub);
                args.remove(at);
            }
            None if path.len() == 1 && !root.subcommands.is_empty() => return Err(unknown(root, &name)),
            None => break,
        }
    }
    Ok((path, args))
}

fn unknown(root: &Command, name: &str) -> String {
    let mut text = format!("unknown command {} for {}", quote(name), quote(root.name));
    let close = suggestions(root, name);
    if !close.is_empty() {
        text.push_str("\n\nDid you mean this?\n");
        close.iter().for_each(|name| text.push_str(&format!("\t{name}\n")));
    }
    text
}

/// Finds a subcommand by its name, or by a unique prefix. Additions count only if no other command has that prefix.
fn subcommand(command: &'static Command, name: &str) -> Option<&'static Command> {
    let exact = command.subcommands.iter().find(|sub| sub.name == name);
    exact.or_else(|| {
        let candidates = command.subcommands.iter().filter(|sub| sub.name.starts_with(name));
        let has_only_additions = candidates.clone().all(|sub| sub.is_addition);
        let mut matching = candidates.filter(|sub| has_only_additions || !sub.is_addition);
        matching.next().filter(|_| matching.next().is_none())
    })
}

/// Returns the indices of the arguments that are neither flags nor values of flags. The argument after an unknown flag
/// counts as its value, as in cobra.
fn positional_indices(path: &[&'static Command], args: &[Vec<u8>]) -> Vec<usize> {
    let mut words = Vec::new();
    let mut at = 0;
    while at < args.len() {
        let arg = String::from_utf8_lossy(&args[at]);
        if arg == "--" {
            break;
        }
        let has_value = match arg.strip_prefix("--") {
            Some(name) => !arg.contains('=') && !is_bool_flag(path, |flag| flag.name == name),
            None => {
                let mut chars = arg.chars();
                let short = (chars.next() == Some('-')).then(|| chars.next()).flatten();
                arg.chars().count() == 2 && short.is_some_and(|c| !is_bool_flag(path, |flag| flag.short == Some(c)))
            }
        };
        if has_value {
            at += 1;
        } else if !arg.is_empty() && !arg.starts_with('-') {
            words.push(at);
        }
        at += 1;
    }
    words
}

fn is_bool_flag(path: &[&'static Command], found: impl Fn(&Flag) -> bool) -> bool {
    all_flags(path).any(|flag| flag.kind == FlagType::Bool && found(flag))
}

/// The flags that a command accepts: its own and the persistent flags along the path.
pub fn all_flags<'a>(path: &'a [&'static Command]) -> impl Iterator<Item = &'static Flag> + 'a {
    let own = path.last().map_or(&[][..], |command| command.flags);
    own.iter().chain(path.iter().flat_map(|command| command.persistent_flags))
}

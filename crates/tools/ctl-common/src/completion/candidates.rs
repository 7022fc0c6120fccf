//! Completes the last word of a command line.

use cli::{Command, Flag, FlagType, HELP_FLAG, all_flags, find_command, parse_flags};

use super::hints::{self, Hint};

/// Cobra's `ShellCompDirectiveDefault`: the shell completes file names if there are no candidates.
pub const FILES: u8 = 0;
/// Cobra's `ShellCompDirectiveNoFileComp`: there are no completions except the candidates.
pub const NOTHING_ELSE: u8 = 4;
/// Cobra's `ShellCompDirectiveFilterDirs`: the shell completes names of directories.
pub const DIRECTORIES: u8 = 16;

/// The response to a completion script.
#[derive(Debug, PartialEq, Eq)]
pub struct Completions {
    /// The candidates with their descriptions.
    pub words: Vec<(String, String)>,
    /// What the shell completes in addition.
    pub directive: u8,
}

impl Completions {
    /// Formats the response for the scripts: a line for each candidate, then the directive.
    pub fn to_text(&self, described: bool) -> String {
        let mut text = String::new();
        for (word, description) in &self.words {
            text.push_str(word);
            if described && !description.is_empty() {
                text.push('\t');
                text.push_str(description);
            }
            text.push('\n');
        }
        text.push_str(&format!(":{}\n", self.directive));
        text
    }

    fn of(hint: Hint, typed: &str) -> Completions {
        let (words, directive) = match hint {
            Hint::OneOf(words) => (words, NOTHING_ELSE),
            Hint::File => (Vec::new(), FILES),
            Hint::Directory => (Vec::new(), DIRECTORIES),
            Hint::Unknown => (Vec::new(), NOTHING_ELSE),
        };
        Completions { words: words.into_iter().filter(|(word, _)| word.starts_with(typed)).collect(), directive }
    }
}

/// Completes the last of these words.
pub fn complete(root: &'static Command, words: &[Vec<u8>]) -> Completions {
    let nothing = Completions::of(Hint::Unknown, "");
    let Some((typed, before)) = words.split_last() else { return nothing };
    let typed = String::from_utf8_lossy(typed).into_owned();
    // If this is a flag without a value, the last word is its value.
    let waiting = before.last().map(|word| String::from_utf8_lossy(word).into_owned());
    let Ok((path, rest)) = find_command(root, before.to_vec()) else { return nothing };
    if before.iter().any(|word| word == b"--") {
        return Completions::of(hints::values_after_dash(&path), &typed);
    }
    if let Some(flag) = waiting.and_then(|word| waiting_flag(&path, &word)) {
        return Completions::of(hints::flag_values(flag.name), &typed);
    }
    if let Some((name, value)) = typed.strip_prefix("--").and_then(|flag| flag.split_once('=')) {
        let known = all_flags(&path).any(|flag| flag.name == name && flag.kind != FlagType::Bool);
        return if known { Completions::of(hints::flag_values(name), value) } else { nothing };
    }
    if typed.starts_with('-') {
        return flags(&path, &rest, &typed);
    }
    let Ok(parsed) = parse_flags(all_flags(&path), rest) else { return nothing };
    let command = path[path.len() - 1];
    if command.name == "help" && path.len() == 2 {
        return match find_command(root, parsed.args) {
            Ok((path, left)) if left.is_empty() => subcommands(path[path.len() - 1], &typed),
            _ => nothing,
        };
    }
    if command.run.is_none() && parsed.args.is_empty() {
        return subcommands(command, &typed);
    }
    Completions::of(hints::argument_values(&path, parsed.args.len()), &typed)
}

/// The flag in this word, if the next word is its value.
fn waiting_flag(path: &[&'static Command], word: &str) -> Option<&'static Flag> {
    let mut valued = all_flags(path).filter(|flag| flag.kind != FlagType::Bool);
    match word.strip_prefix("--") {
        Some(name) => valued.find(|flag| flag.name == name),
        None => {
            let mut letters = word.strip_prefix('-')?.chars();
            let (letter, more) = (letters.next()?, letters.next());
            valued.find(|flag| more.is_none() && flag.short == Some(letter))
        }
    }
}

fn subcommands(command: &'static Command, typed: &str) -> Completions {
    let here = command.subcommands.iter().filter(|sub| !sub.deprecated && sub.name.starts_with(typed));
    let mut words: Vec<_> = here.map(|sub| (sub.name.to_owned(), sub.short.to_owned())).collect();
    words.sort();
    Completions { words, directive: NOTHING_ELSE }
}

/// The flags that start with `typed` and can still be given; lists can be repeated.
fn flags(path: &[&'static Command], rest: &[Vec<u8>], typed: &str) -> Completions {
    let is_given = |flag: &Flag| {
        !matches!(flag.kind, FlagType::List | FlagType::Repeated)
            && rest.iter().any(|word| {
                let word = String::from_utf8_lossy(word);
                word.strip_prefix("--").is_some_and(|word| word.split('=').next() == Some(flag.name))
            })
    };
    let mut words: Vec<(String, String)> = all_flags(path)
        .filter(|flag| !flag.hidden && !is_given(flag))
        .map(|flag| (format!("--{}", flag.name), flag.help.to_owned()))
        .chain([(format!("--{}", HELP_FLAG.name), HELP_FLAG.help.to_owned())])
        .filter(|(word, _)| word.starts_with(typed))
        .collect();
    words.sort();
    Completions { words, directive: NOTHING_ELSE }
}

//! Help and usage of commands in the layout of cobra.

use crate::command::{Command, Flag, FlagType, HELP_FLAG, Program};
use gotext::quote;

/// Joins the names of the commands, such as `etcdctl lease grant`.
pub fn path_text(path: &[&'static Command]) -> String {
    path.iter().map(|command| command.name).collect::<Vec<_>>().join(" ")
}

/// The output of `--help`.
pub fn help(program: &Program, path: &[&'static Command]) -> String {
    let command = path[path.len() - 1];
    let text = if command.long.is_empty() { command.short } else { command.long };
    let usage = usage(program, path);
    if program.shows_description { format!("{text}\n\n{usage}\n") } else { format!("{usage}\n") }
}

/// The usage of a command, which is also printed after errors in its arguments.
pub fn usage(program: &Program, path: &[&'static Command]) -> String {
    let command = path[path.len() - 1];
    let mut out = String::from("Usage:\n");
    let name = path_text(path);
    let own = command_flags(program, path);
    if command.run.is_some() {
        let space = if command.args_usage.is_empty() { "" } else { " " };
        out.push_str(&format!("  {name}{space}{} [flags]\n", command.args_usage));
    }
    if !command.example.is_empty() {
        out.push_str(&format!("\nExamples:\n{}\n", command.example.replace("@NAME@", path[0].name)));
    }
    let mut subs: Vec<&Command> = command.subcommands.iter().filter(|sub| !sub.deprecated).collect();
    subs.sort_by_key(|sub| sub.name);
    if !subs.is_empty() {
        let width = subs.iter().map(|sub| sub.name.len()).max().unwrap_or(0).max(11);
        out.push_str(&format!("  {name} [command]\n\nAvailable Commands:\n"));
        subs.iter().for_each(|sub| out.push_str(&format!("  {:width$} {}\n", sub.name, sub.short)));
    }
    out.push_str(&format!("\nFlags:\n{}", flag_lines(own)));
    let inherited = inherited_flags(program, path);
    if !inherited.is_empty() {
        out.push_str(&format!("\nGlobal Flags:\n{}", flag_lines(inherited)));
    }
    if !subs.is_empty() {
        out.push_str(&format!("\nUse \"{name} [command] --help\" for more information about a command.\n"));
    }
    if program.options_command {
        let program = path[0].name;
        out.push_str(&format!(
            "\nUse \"{program} options\" for a list of global command-line options (applies to all commands).\n"
        ));
    }
    out.truncate(out.trim_end().len());
    out
}

/// Formats flags, one per line.
pub fn flag_list(flags: &[Flag]) -> String {
    flag_lines(flags.iter().collect())
}

/// The flags under "Flags:". If there is a command for the global flags, the program's help leaves them out.
fn command_flags(program: &Program, path: &[&'static Command]) -> Vec<&'static Flag> {
    let command = path[path.len() - 1];
    let listed_elsewhere = path.len() == 1 && program.options_command;
    let persistent = if listed_elsewhere { &[][..] } else { command.persistent_flags };
    command.flags.iter().chain(persistent).chain([&HELP_FLAG]).collect()
}

/// The flags under "Global Flags:".
fn inherited_flags(program: &Program, path: &[&'static Command]) -> Vec<&'static Flag> {
    let above = &path[usize::from(program.options_command).min(path.len() - 1)..path.len() - 1];
    above.iter().flat_map(|command| command.persistent_flags).collect()
}

fn flag_lines(mut flags: Vec<&Flag>) -> String {
    flags.retain(|flag| !flag.hidden);
    flags.sort_by_key(|flag| flag.name);
    let heads: Vec<String> = flags.iter().map(|flag| head(flag)).collect();
    let width = heads.iter().map(String::len).max().unwrap_or(0);
    let line = |(flag, head): (&&Flag, &String)| format!("{head:width$}   {}{}\n", flag.help, default_text(flag));
    flags.iter().zip(&heads).map(line).collect()
}

fn head(flag: &Flag) -> String {
    let short = flag.short.map_or("    ".to_owned(), |short| format!("-{short}, "));
    let kind = match flag.kind {
        FlagType::Bool => "",
        FlagType::Text => " string",
        FlagType::Int => " int",
        FlagType::Uint => " uint",
        FlagType::Duration => " duration",
        FlagType::List | FlagType::Repeated => " strings",
    };
    format!("  {short}--{}{kind}", flag.name)
}

fn default_text(flag: &Flag) -> String {
    match (flag.kind, flag.default) {
        (_, "" | "0" | "0s" | "false") => String::new(),
        (FlagType::Text, default) => format!(" (default {})", quote(default)),
        (FlagType::List, default) => format!(" (default [{default}])"),
        (_, default) => format!(" (default {default})"),
    }
}

//! Help texts in the layout of etcd's v2 tool.

use cli::{Command, Flag, FlagType};

use super::parse::BUILTIN_FLAGS;

/// The help of the last command of a path.
pub fn help(path: &[&'static Command]) -> String {
    let command = path[path.len() - 1];
    let name = path.iter().map(|command| command.name).collect::<Vec<_>>().join(" ");
    let is_program = path.len() == 1;
    let options: Vec<&Flag> = match is_program {
        true => command.persistent_flags.iter().chain(BUILTIN_FLAGS).collect(),
        false => command.flags.iter().collect(),
    };
    let usage = match (is_program, command.subcommands.is_empty(), options.is_empty()) {
        (true, ..) => "[global options] command [command options] [arguments...]".to_owned(),
        (false, false, _) => "command [command options] [arguments...]".to_owned(),
        (false, true, true) => command.args_usage.to_owned(),
        (false, true, false) => format!("[command options] {}", command.args_usage),
    };
    let mut out =
        format!("NAME:\n   {name} - {}\n\nUSAGE:\n   {}\n", command.short, format!("{name} {usage}").trim_end());
    if is_program {
        out.push_str(&format!("\nVERSION:\n   {}\n", ctl_common::VERSION));
    }
    if !command.long.is_empty() {
        out.push_str(&format!("\nDESCRIPTION:\n   {}\n", command.long.replace('\n', "\n   ")));
    }
    if !command.subcommands.is_empty() {
        let subs = command.subcommands.iter().map(|sub| (sub.name.to_owned(), sub.short.to_owned()));
        let help = is_program.then(|| ("help, h".to_owned(), "show the help of a command".to_owned()));
        out.push_str(&format!("\nCOMMANDS:\n{}", list(subs.chain(help))));
    }
    if !options.is_empty() {
        let title = if is_program { "GLOBAL OPTIONS" } else { "OPTIONS" };
        let shown = options.iter().filter(|flag| !flag.hidden).map(|flag| (head(flag), text(flag)));
        out.push_str(&format!("\n{title}:\n{}", list(shown)));
    }
    out
}

/// An indented list of names with their descriptions.
fn list(entries: impl Iterator<Item = (String, String)>) -> String {
    let rows: Vec<Vec<String>> = entries.map(|(head, text)| vec![format!("   {head}"), text]).collect();
    ctl_common::print::columns(&rows)
}

/// `--recursive, -r` or `--ttl value`
fn head(flag: &Flag) -> String {
    let value = if flag.kind == FlagType::Bool { "" } else { " value" };
    let dashes = if flag.name.len() == 1 { "-" } else { "--" };
    let short = flag.short.map(|short| format!(", -{short}{value}")).unwrap_or_default();
    format!("{dashes}{}{value}{short}", flag.name)
}

fn text(flag: &Flag) -> String {
    match flag.default {
        "" | "0" | "false" => flag.help.to_owned(),
        default => format!("{} (default: {default})", flag.help),
    }
}

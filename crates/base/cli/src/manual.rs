//! The manual page of a program in roff format. `PROGRAM __manual` prints it; the packages contain it.

use roff::{Roff, bold, italic, roman};

use crate::help::path_text;
use crate::{Command, Flag, FlagType, Program};

/// The complete page.
pub fn page(program: &'static Program) -> String {
    let root = program.root;
    let mut page = Roff::new();
    let release = format!("etcd {}", env!("CARGO_PKG_VERSION"));
    page.control("TH", [root.name.to_uppercase().as_str(), "1", " ", release.as_str(), "Quorate"]);
    page.control("SH", ["NAME"]).text([roman(format!("{} - {}", root.name, root.short))]);
    page.control("SH", ["SYNOPSIS"]);
    page.text([
        bold(root.name),
        roman(" "),
        italic("command"),
        roman(" [--"),
        italic("flag value"),
        roman("]... ["),
        italic("argument"),
        roman("]..."),
    ]);
    if !root.long.is_empty() {
        page.control("SH", ["DESCRIPTION"]);
        root.long.split("\n\n").for_each(|text| paragraph(&mut page, text));
    }
    page.control("SH", ["FLAGS OF EVERY COMMAND"]);
    flags(&mut page, root.persistent_flags);
    page.control("SH", ["COMMANDS"]);
    commands(&mut page, &[root]);
    page.control("SH", ["SEE ALSO"]);
    let others: Vec<&str> = ["etcd", "etcdctl", "etcdutl"].into_iter().filter(|name| *name != root.name).collect();
    page.text([bold(others[0]), roman("(1), "), bold(others[1]), roman("(1)")]);
    page.render()
}

/// Adds a section for each command below the last one of `path`, sorted by name. Groups have no section.
pub fn commands(page: &mut Roff, path: &[&'static Command]) {
    let mut subs: Vec<&'static Command> = path[path.len() - 1].subcommands.iter().collect();
    subs.retain(|sub| !sub.deprecated);
    subs.sort_by_key(|sub| sub.name);
    for sub in subs {
        let path = [path, &[sub]].concat();
        if sub.run.is_some() {
            command(page, &path);
        }
        commands(page, &path);
    }
}

fn command(page: &mut Roff, path: &[&'static Command]) {
    let command = path[path.len() - 1];
    page.control("SS", [path_text(&path[1..]).as_str()]);
    page.text([bold(path_text(path)), roman(" "), roman(command.args_usage)]);
    let text = if command.long.is_empty() { command.short } else { command.long };
    text.split("\n\n").for_each(|text| paragraph(page, text));
    let above = &path[1..path.len() - 1];
    flags(page, command.flags);
    above.iter().chain([&command]).for_each(|command| flags(page, command.persistent_flags));
    if !command.example.is_empty() {
        page.control("PP", []).text([roman("Examples:")]);
        lines(page, &command.example.replace("@NAME@", path[0].name));
    }
}

/// Adds a paragraph. The lines of an indented paragraph are not joined.
fn paragraph(page: &mut Roff, text: &str) {
    if text.starts_with(' ') {
        return lines(page, text);
    }
    page.control("PP", []).text([roman(text)]);
}

fn lines(page: &mut Roff, text: &str) {
    page.control("PP", []).control("nf", []);
    for line in text.lines() {
        page.text([roman(line)]);
    }
    page.control("fi", []);
}

fn flags(page: &mut Roff, flags: &'static [Flag]) {
    let mut shown: Vec<&Flag> = flags.iter().filter(|flag| !flag.hidden).collect();
    shown.sort_by_key(|flag| flag.name);
    for flag in shown {
        let mut head = vec![bold(format!("--{}", flag.name))];
        if let Some(short) = flag.short {
            head.extend([roman(", "), bold(format!("-{short}"))]);
        }
        let value = match flag.kind {
            FlagType::Bool => "",
            FlagType::Text | FlagType::Repeated => " text",
            FlagType::Int | FlagType::Uint => " number",
            FlagType::Duration => " duration",
            FlagType::List => " word,...",
        };
        head.push(italic(value));
        let default = match flag.default {
            "" | "0" | "0s" | "false" => String::new(),
            default => format!(" (default {default})"),
        };
        page.control("TP", []).text(head).text([roman(format!("{}{default}", flag.help))]);
    }
}

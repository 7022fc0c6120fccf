//! Completion scripts for the flags of `etcd` and its proxies. They are static lists, so that completion does not run
//! the program.

use std::fmt::Write as _;

use crate::proxy;
use config::table::{FLAGS, Row, SettingType, Status};

/// The value of a flag, as far as shells can complete it.
enum ValueHint {
    Nothing,
    OneOf(&'static [&'static str]),
    File,
    Other,
}

/// A flag as it appears in a script.
struct Completion {
    name: &'static str,
    help: &'static str,
    hint: ValueHint,
}

/// The script for bash, which splits words at `=` as well as at blanks.
pub fn bash() -> String {
    let mut cases = String::new();
    for proxy in proxy::names() {
        let flags = bash_flags(&proxy_flags(proxy));
        push(
            &mut cases,
            format_args!(
                "    {proxy})\n        flags='{flags}'\n        [[ $before != {proxy} ]] || words=start\n        ;;\n"
            ),
        );
    }
    let server = server_flags();
    push(&mut cases, format_args!("    *)\n        flags='{}'\n        case $before in\n", bash_flags(&server)));
    push(&mut cases, format_args!("        etcd | */etcd) words='{}' ;;\n", subcommands()));
    for completion in &server {
        if let ValueHint::OneOf(words) = completion.hint {
            push(&mut cases, format_args!("        --{}) words='{}' ;;\n", completion.name, words.join(" ")));
        }
    }
    cases.push_str("        esac\n        ;;\n");
    format!(
        r#"# bash completion for etcd
_etcd() {{
    local word=${{COMP_WORDS[COMP_CWORD]}} before=${{COMP_WORDS[COMP_CWORD-1]}} words='' flags=''
    [[ $word != = ]] || word=''
    [[ $before != = ]] || before=${{COMP_WORDS[COMP_CWORD-2]}}
    case ${{COMP_WORDS[1]}} in
{cases}    esac
    [[ $word != -* ]] || words=$flags
    mapfile -t COMPREPLY < <(compgen -W "$words" -- "$word")
}}
complete -o default -F _etcd etcd
"#
    )
}

fn bash_flags(completions: &[Completion]) -> String {
    completions.iter().fold(" ".to_owned(), |flags, completion| flags + "--" + completion.name + " ")
}

pub fn zsh() -> String {
    let mut out = String::from("#compdef etcd\ncase $words[2] in\n");
    for proxy in proxy::names() {
        push(
            &mut out,
            format_args!(
                "{proxy})\n  _arguments \\\n{}    '2:command:(start)'\n  ;;\n",
                zsh_flags(&proxy_flags(proxy))
            ),
        );
    }
    push(
        &mut out,
        format_args!(
            "*)\n  _arguments \\\n{}    '1:program:({})'\n  ;;\nesac\n",
            zsh_flags(&server_flags()),
            subcommands()
        ),
    );
    out
}

fn zsh_flags(completions: &[Completion]) -> String {
    let mut out = String::new();
    for completion in completions {
        let help = completion.help.replace('\'', "'\\''").replace('[', "\\[").replace(']', "\\]");
        let (equals, value) = match completion.hint {
            ValueHint::Nothing => ("", String::new()),
            ValueHint::OneOf(words) => ("=", format!(":value:({})", words.join(" "))),
            ValueHint::File => ("=", ":file:_files".to_owned()),
            ValueHint::Other => ("=", ":value: ".to_owned()),
        };
        push(&mut out, format_args!("    '--{}{equals}[{help}]{value}' \\\n", completion.name));
    }
    out
}

pub fn fish() -> String {
    let mut out = String::from("# fish completion for etcd\ncomplete -c etcd -f\n");
    for proxy in proxy::names() {
        fish_flags(&mut out, &format!("__fish_seen_subcommand_from {proxy}"), &proxy_flags(proxy));
    }
    fish_flags(&mut out, &format!("not __fish_seen_subcommand_from {}", subcommands()), &server_flags());
    push(&mut out, format_args!("complete -c etcd -n __fish_use_subcommand -a '{}'\n", subcommands()));
    push(&mut out, format_args!("complete -c etcd -n '__fish_seen_subcommand_from {}' -a start\n", subcommands()));
    out
}

fn fish_flags(out: &mut String, when: &str, completions: &[Completion]) {
    for completion in completions {
        let help = completion.help.replace('\\', "\\\\").replace('\'', "\\'");
        let value = match completion.hint {
            ValueHint::Nothing => String::new(),
            ValueHint::OneOf(words) => format!("-x -a '{}' ", words.join(" ")),
            ValueHint::File => "-r -F ".to_owned(),
            ValueHint::Other => "-x ".to_owned(),
        };
        push(out, format_args!("complete -c etcd -n '{when}' -l {} {value}-d '{help}'\n", completion.name));
    }
}

/// The subcommands of `etcd`.
fn subcommands() -> String {
    proxy::names().collect::<Vec<_>>().join(" ")
}

fn server_flags() -> Vec<Completion> {
    let hint = |flag: &Row| match flag.kind {
        SettingType::Bool | SettingType::Ignored => ValueHint::Nothing,
        SettingType::Choice(words) => ValueHint::OneOf(words),
        SettingType::Text => text_hint(flag.name),
        _ => ValueHint::Other,
    };
    let shown = FLAGS.iter().filter(|flag| flag.status != Status::Hidden);
    let mut completions: Vec<Completion> =
        shown.map(|flag| Completion { name: flag.name, help: first_sentence(flag.help), hint: hint(flag) }).collect();
    completions.extend([
        Completion { name: "config-file", help: "Read the configuration from this file", hint: ValueHint::File },
        Completion { name: "version", help: "Print the version", hint: ValueHint::Nothing },
        Completion { name: "help", help: "Print all flags", hint: ValueHint::Nothing },
    ]);
    completions
}

fn proxy_flags(name: &str) -> Vec<Completion> {
    let hint = |flag: &cli::Flag| match flag.kind {
        cli::FlagType::Bool => ValueHint::Nothing,
        cli::FlagType::Text => text_hint(flag.name),
        _ => ValueHint::Other,
    };
    let shown = proxy::flags(name).filter(|flag| !flag.hidden);
    let mut completions: Vec<Completion> =
        shown.map(|flag| Completion { name: flag.name, help: first_sentence(flag.help), hint: hint(flag) }).collect();
    completions.push(Completion { name: "help", help: "Print all flags", hint: ValueHint::Nothing });
    completions
}

/// Guesses the value of a text flag from its name.
fn text_hint(name: &str) -> ValueHint {
    match name {
        "log-format" => return ValueHint::OneOf(&["json", "console"]),
        "log-level" => return ValueHint::OneOf(&["debug", "info", "warn", "error", "panic", "fatal"]),
        _ => {}
    }
    match name.rsplit('-').next() {
        Some("file" | "dir" | "cert" | "key" | "cacert") => ValueHint::File,
        _ => ValueHint::Other,
    }
}

/// The first sentence.
fn first_sentence(help: &'static str) -> &'static str {
    let line = help.lines().next().unwrap_or_default();
    line.split("; ").flat_map(|part| part.split(". ")).next().unwrap_or(line).trim_end_matches('.')
}

fn push(out: &mut String, text: std::fmt::Arguments<'_>) {
    // Writing to a String does not fail.
    out.write_fmt(text).unwrap_or_default();
}

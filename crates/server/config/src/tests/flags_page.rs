//! Generates `docs/flags.md` from the table of flags.

use std::fmt::Write as _;

use crate::flags::table::{FLAGS, Key, Row, Section, SettingType, Status};

const INTRODUCTION: &str = "\
# Flags of `etcd`

<!-- Generated from crates/server/config/src/flags/rows.rs. To rewrite it: UPDATE=1 cargo test -p config -->

This page lists all settings of the server. [configure.md](configure.md) shows how to give them as flags, as environment variables or in a
file. [etcdctl.md](etcdctl.md) and [etcdutl.md](etcdutl.md) have the flags of the two tools.

## Details of variables and files

**Variables.** The server removes quotes around the value of a variable, unless it is a password. If a member already has its data in a
directory with such quotes in its name, it keeps using that directory.

Two variables have no flag. `GOMAXPROCS` sets the number of threads that serve clients. The default is one thread for each CPU.
`GODEBUG=tlsmlkem=0` switches off the [post-quantum key exchanges](tls.md#algorithms).

**Files.** A configuration file may be UTF-8, or UTF-16 with a byte order mark. The server reads only its first YAML document. Numbers may
be in quotes, and durations may have a unit, such as `5s`.

**Old names.** The command line also accepts the names from etcd 3.2 to 3.6, such as `--experimental-initial-corrupt-check`. The server
then logs a warning with the current name. In variables and files, an old name works only if `--compat-version` names a release that had it.

## How to read the tables

| column | meaning |
|---|---|
| type | `words` and `URLs` are lists with commas, such as `a,b`. In a file, the `words` of a flag that only Quorate has may also be a YAML list. |
| since | The first release of etcd that has a flag of this name. `own` means that only Quorate has the flag. |
| key in a file | `same` means the flag's name without `--`, and `none` that a file can't set it. A dot separates nested keys. |
";

pub fn flags_page() -> String {
    let mut out = String::from(INTRODUCTION);
    for section in Section::ALL {
        put(&mut out, format_args!("\n## {}\n\n", section.title()));
        out.push_str("| flag | type | default | since | key in a file | description |\n|---|---|---|---|---|---|\n");
        FLAGS
            .iter()
            .filter(|flag| flag.section == section && flag.status != Status::Hidden)
            .for_each(|f| row(&mut out, f));
    }
    out
}

fn put(out: &mut String, text: std::fmt::Arguments<'_>) {
    // Writing to a String can't fail.
    out.write_fmt(text).unwrap_or_default();
}

fn row(out: &mut String, flag: &Row) {
    let default = if flag.default.is_empty() { String::new() } else { format!("`{}`", flag.default) };
    let key = match flag.key {
        Key::Same => "same".to_owned(),
        Key::Path(path) => format!("`{path}`"),
        Key::None => "none".to_owned(),
    };
    let status = match flag.status {
        Status::Supported | Status::Hidden => String::new(),
        Status::Accepted(why) => format!(" *Accepted without effect: {why}.*"),
    };
    let help = flag.help.replace('\n', " ").replace('|', "\\|").replace('<', "\\<");
    let (name, kind, since) = (flag.name, kind(flag.kind), flag.since);
    put(out, format_args!("| `--{name}` | {kind} | {default} | {since} | {key} | {help}{status} |\n"));
}

fn kind(kind: SettingType) -> String {
    match kind {
        SettingType::Bool => "bool".into(),
        SettingType::Uint | SettingType::Uint64 => "uint".into(),
        SettingType::Uint32 => "uint32".into(),
        SettingType::Int | SettingType::Int64 => "int".into(),
        SettingType::Duration => "duration".into(),
        SettingType::Text => "text".into(),
        SettingType::Urls => "URLs".into(),
        SettingType::Origins => "URLs or `*`".into(),
        SettingType::UniqueWords | SettingType::Words => "words".into(),
        SettingType::Choice(words) => words.iter().map(|word| format!("`{word}`")).collect::<Vec<_>>().join(", "),
        SettingType::Gates => "`Name=bool,...`".into(),
        SettingType::Ignored => "ignored".into(),
    }
}

//! Generates `docs/flags.md` from the table of flags.

use std::fmt::Write as _;

use crate::flags::table::{FLAGS, Key, Row, Section, SettingType, Status};

pub fn flags_page() -> String {
    let mut out = String::from(
        "# Flags of `etcd`\n\nGenerated from the table of flags in `crates/server/config/src/flags/rows.rs` by the test \
         `config::tests::the_page_of_flags_is_up_to_date` (`UPDATE=1` rewrites it).\n\nEach flag can also be set through an environment \
         variable: `ETCD_` and its name in upper case, with `-` replaced by `_`. If both are set, the flag takes precedence and the log \
         says so; etcd since 3.4 refuses to start. Quotes around the value of a variable are removed, except from passwords. A member \
         whose data directory has such quotes in its name continues to use it.\n\nWith a configuration file, all other flags and \
         variables are ignored. The file may be UTF-8 or UTF-16, only the first of its YAML documents is read, and numbers may be in \
         quotes. Durations may have a unit, such as `5s`. \
         The words of a flag that only Quorate has may be a list, or one text with commas.\n\nThe command line also accepts the names that etcd 3.2 to 3.6 had for these flags, such as \
         `--experimental-initial-corrupt-check`, and warns with the current name. Variables and files accept them only if \
         `--compat-version` names a release that had them.\n\n\
         `GOMAXPROCS` sets the number of threads that serve clients; the default is one for each CPU.\n",
    );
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
    let help = flag.help.replace('\n', " ").replace('|', "\\|");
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

//! Generates the texts of `--help` and `--version`.

use std::fmt::Write as _;

use super::table::{FLAGS, Section, Status};

const USAGE: &str = "Usage:

  etcd [flags]
    Start a server.

  etcd --version
    Print the version and exit.

  etcd -h | --help
    Print this text and exit.

  etcd --config-file
    Read the configuration from this YAML or JSON file; other flags and environment variables are ignored.
";

/// Written to stderr, also after an invalid flag.
pub fn usage_text() -> &'static str {
    USAGE
}

/// The list of flags.
pub fn flags_text() -> String {
    let mut out = String::new();
    for section in Section::ALL {
        let shown = FLAGS.iter().filter(|flag| flag.section == section && flag.status != Status::Hidden);
        line(&mut out, format_args!("{}:", section.title()));
        for flag in shown {
            line(&mut out, format_args!("  --{} '{}'", flag.name, flag.default));
            flag.help.lines().for_each(|text| line(&mut out, format_args!("    {text}")));
            match flag.status {
                Status::Accepted(why) => line(&mut out, format_args!("    Accepted without effect: {why}.")),
                Status::Supported | Status::Hidden => {}
            }
        }
        line(&mut out, format_args!(""));
    }
    line(
        &mut out,
        format_args!(
            "Each flag can also be set through an environment variable: ETCD_ and its name in upper case, with '-' replaced by '_'."
        ),
    );
    out
}

fn line(out: &mut String, text: std::fmt::Arguments<'_>) {
    // Writing to a String can't fail.
    writeln!(out, "{text}").unwrap_or_default();
}

/// etcd's lines of `--version`. `version` is the reported release, `commit` the one of this build.
pub fn version_text(version: &str, commit: &str) -> String {
    let (os, arch) = (std::env::consts::OS, go_arch());
    format!("etcd Version: {version}\nGit SHA: {commit}\nGo Version: none (Rust)\nGo OS/Arch: {os}/{arch}\n")
}

/// The architecture by its Go name.
pub fn go_arch() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

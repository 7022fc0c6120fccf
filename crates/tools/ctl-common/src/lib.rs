//! What `etcdctl` and `etcdutl` share: printers, log lines, completion, and the commands that work on files.

#![deny(clippy::print_stderr, reason = "it panics on a full disk; `cli::errln` does not")]

pub mod archive;
pub mod completion;
pub mod contexts;
pub mod dns;
pub mod key_range;
pub mod log;
pub mod offline;
pub mod print;
pub mod signals;
pub mod terminal;
pub mod variables;
pub mod views;

/// The etcd release that both programs report.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The major and minor version, such as `3.7`.
pub fn api_version() -> &'static str {
    VERSION.rsplit_once('.').map_or(VERSION, |(minor, _)| minor)
}

/// etcd's two lines come first, because scripts parse them.
pub fn version_text(program: &str, api: &str) -> String {
    format!("{program} version: {VERSION}\nAPI version: {api}\n{}", buildinfo::line())
}

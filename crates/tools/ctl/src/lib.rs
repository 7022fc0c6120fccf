//! The command-line tools `etcdctl` and `etcdutl`. Each has a table of commands; they share printers, log lines and
//! completion.
//!
//! `etcdctl` calls a cluster through the `client` crate, or over HTTP with the v2 API. `etcdutl` and the offline
//! commands of `etcdctl` work on files with the tools of `node`. Error messages and exit codes equal etcd's.

#![deny(clippy::print_stderr, reason = "it panics on a full disk; `cli::errln` does not")]

mod api_version;
mod archive;
mod completion;
mod dns;
mod etcdctl;
mod etcdutl;
mod log;
mod offline;
mod print;
mod signals;
mod terminal;
mod v2;
mod variables;

pub use api_version::run as etcdctl;
pub use etcdctl::ETCDCTL;
pub use etcdutl::ETCDUTL;

/// The etcd release that both programs report.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The major and minor version, such as `3.7`.
pub fn api_version() -> &'static str {
    VERSION.rsplit_once('.').map_or(VERSION, |(minor, _)| minor)
}

/// etcd's two lines come first, because scripts parse them.
fn version_text(program: &str, api: &str) -> String {
    format!("{program} version: {VERSION}\nAPI version: {api}\n{}", buildinfo::line())
}

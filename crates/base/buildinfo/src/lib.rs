//! Identifies the build of a program: Quorate's own version and the commit.
//!
//! The version of the Cargo packages is different: it is that of the etcd release that the programs stand in for.
//!
//! Each program sets the commit when it starts. As a constant here, each new commit would recompile the libraries.

use std::sync::OnceLock;

/// Quorate's own version.
pub const VERSION: &str = "0.4.0";

static COMMIT: OnceLock<&str> = OnceLock::new();

/// Called once, at the start of `main`.
pub fn set_commit(commit: &'static str) {
    COMMIT.set(commit).expect("invariant: the commit is set once");
}

/// The commit that the program was built from, or `unknown`.
pub fn commit() -> &'static str {
    COMMIT.get().copied().unwrap_or("unknown")
}

/// The line that follows etcd's lines about its version. It avoids the word "version", which scripts search for.
pub fn line() -> String {
    format!("Quorate: {VERSION} (commit {})\n", commit())
}

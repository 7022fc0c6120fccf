//! The built programs of this workspace.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::Command;
use std::sync::OnceLock;

/// The directory of the programs. Builds them if necessary.
pub fn programs() -> &'static PathBuf {
    static FOLDER: OnceLock<PathBuf> = OnceLock::new();
    FOLDER.get_or_init(|| {
        let cargo = std::env::var("CARGO").unwrap_or_else(|_| "cargo".to_owned());
        // Builds them as `cargo test` does for these two tests. Another selection of packages would enable other
        // features of dependencies, and compile most of them again.
        let tests = ["test", "--workspace", "--no-run", "--test", "snapshot_timeout", "--test", "refusals"];
        let mut build = Command::new(cargo);
        build.args(tests);
        // Cargo sets these variables for this test's package. With them, the build script of `ring` would run again,
        // and all crates that use TLS would be rebuilt.
        let names = std::env::vars_os().map(|(name, _)| name);
        for name in names.filter(|name| ["CARGO_PKG_", "CARGO_MANIFEST_"].iter().any(|prefix| begins(name, prefix))) {
            build.env_remove(name);
        }
        let built = build.status();
        assert!(built.expect("cargo runs").success(), "the programs can be built");
        let test = std::env::current_exe().expect("a test has a path");
        test.ancestors().nth(2).expect("tests lie in target/debug/deps").to_owned()
    })
}

fn begins(name: &OsStr, with: &str) -> bool {
    name.as_encoded_bytes().starts_with(with.as_bytes())
}

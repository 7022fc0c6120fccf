//! Tells the three programs their commit: `QUORATE_COMMIT` if it is set, else the one that is checked out.

use std::path::Path;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-env-changed=QUORATE_COMMIT");
    let given = std::env::var("QUORATE_COMMIT").ok().filter(|commit| !commit.is_empty());
    let commit = given.or_else(checked_out).unwrap_or_else(|| "unknown".to_owned());
    // Tests inherit this variable. Under the same name, it would make a build that a test starts run this script again.
    println!("cargo::rustc-env=BUILT_FROM_COMMIT={commit}");
}

/// Also names the files that change with the commit. They must exist, or Cargo would run this script in every build.
fn checked_out() -> Option<String> {
    let commit = git(&["rev-parse", "--short", "HEAD"])?;
    let branch = git(&["symbolic-ref", "--quiet", "HEAD"]);
    // A packed branch has no file. The next commit creates one, which changes a directory above it.
    for name in ["HEAD"].into_iter().chain(branch.as_deref()) {
        let path = git(&["rev-parse", "--git-path", name])?;
        let existing = Path::new(&path).ancestors().find(|path| path.exists())?;
        println!("cargo::rerun-if-changed={}", existing.display());
    }
    // Since 2.45, git can keep all references in tables instead.
    let tables = git(&["rev-parse", "--git-common-dir"]).map(|dir| Path::new(&dir).join("reftable"));
    if let Some(tables) = tables.filter(|tables| tables.exists()) {
        println!("cargo::rerun-if-changed={}", tables.display());
    }
    Some(commit)
}

/// `None` if git is missing or fails. `--git-dir` keeps it from finding another project's repository further up.
fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("--git-dir=.git").args(args).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

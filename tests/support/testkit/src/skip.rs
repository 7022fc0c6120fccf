//! Tests that this machine cannot run.

use std::io::Write as _;

/// Reports that a test, or a part of it, does not run. Panics if `CI` is `true`, because CI must have all that tests need.
#[track_caller]
pub fn skip(reason: &str) {
    // Not `eprintln!`: the test harness hides what a passed test prints with it.
    let line = format!("\nSKIPPED: {reason}\n");
    std::io::stderr().write_all(line.as_bytes()).expect("standard error is open");
    assert!(!std::env::var("CI").is_ok_and(|value| value == "true"), "CI must not skip a test: {reason}");
}

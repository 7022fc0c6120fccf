//! Golden files for tests.

use std::fs;
use std::path::Path;

/// Compares `text` with a file, whose path is relative to the root of the repository, or writes the file if `UPDATE=1` is set.
pub fn golden(path: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..").join(path);
    if std::env::var_os("UPDATE").is_some() {
        fs::write(&path, text).expect("the file can be written");
    }
    let wanted = fs::read_to_string(&path).unwrap_or_default();
    assert!(wanted == text, "{} is not fresh: run the test with UPDATE=1", path.display());
}

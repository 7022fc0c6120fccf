//! Checks that the table, the code and the documentation have the same failpoints.

use std::fs;
use std::path::{Path, PathBuf};

fn workspace() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..")
}

fn collect_sources(folder: &Path, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() && !path.ends_with("target") {
            collect_sources(&path, files);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
}

/// The names in all calls of the macros, sorted.
fn names_in_code() -> Vec<String> {
    let mut files = Vec::new();
    collect_sources(&workspace().join("crates"), &mut files);
    files.retain(|file| !file.starts_with(workspace().join("crates/base/failpoint")));
    let mut names = Vec::new();
    for file in files {
        let text = fs::read_to_string(file).unwrap();
        for call in ["failpoint::hit!(", "failpoint::wait!(", "failpoint::fail!("] {
            let calls = text.split(call).skip(1).map(str::trim_start);
            names.extend(calls.map(|rest| rest.split('"').nth(1).unwrap().to_owned()));
        }
    }
    names.sort();
    names
}

#[test]
fn code_reaches_each_failpoint_at_one_place() {
    assert_eq!(names_in_code(), crate::NAMES);
}

#[test]
fn documentation_lists_each_failpoint_once() {
    let text = fs::read_to_string(workspace().join("docs/failpoints.md")).unwrap();
    let (_, table) = text.split_once("\n## Points\n").unwrap();
    let mut names: Vec<&str> = table.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next()).collect();
    names.sort_unstable();
    assert_eq!(names, crate::NAMES);
}

//! Checks that `cargo test -p CRATE` resolves the same features as `cargo test --workspace`. Otherwise a change between
//! the two commands compiles libraries, and all that uses them, a second time. The package `features` makes them equal.

use crate::{BoxError, cargo};
use std::collections::BTreeSet;

/// Returns an error that lists the differences, if there are any.
pub fn check() -> Result<(), BoxError> {
    let together = resolved(&["--workspace"])?;
    let members = cargo::output(&["tree", "--workspace", "--depth", "0", "--prefix", "none"])?;
    let names = members.lines().filter_map(|line| line.split_once(' ')).map(|(name, _)| name);
    // These two have no tests.
    let names: Vec<&str> = names.filter(|name| !["features", "codegen"].contains(name)).collect();
    let mut wrong = Vec::new();
    for name in &names {
        for (package, features) in resolved(&["--package", name])?.difference(&together) {
            let wanted: Vec<&str> =
                together.iter().filter(|other| other.0 == *package).map(|other| &*other.1).collect();
            wrong.push(format!("{name} alone builds {package} with [{features}], the workspace with {wanted:?}"));
        }
    }
    if !wrong.is_empty() {
        let advice = "list these libraries in tests/support/cargo-features/Cargo.toml, and `features` among the crate's dev-dependencies";
        return Err(format!("features differ:\n  {}\n{advice}", wrong.join("\n  ")).into());
    }
    println!("features: each of {} crates resolves the same features as the workspace", names.len());
    Ok(())
}

/// Each package that the tests of a selection need, with its features.
fn resolved(selection: &[&str]) -> Result<BTreeSet<(String, String)>, BoxError> {
    let tree = ["tree", "--edges", "normal,build,dev", "--prefix", "none", "--format", "{p}|{f}"];
    let text = cargo::output(&[&tree, selection].concat())?;
    let pairs = text.lines().filter_map(|line| line.trim_end_matches(" (*)").split_once('|'));
    Ok(pairs.map(|(package, features)| (package.to_owned(), features.to_owned())).collect())
}

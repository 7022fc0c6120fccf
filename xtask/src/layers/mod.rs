//! Checks the layers. Cargo already refuses cycles; this adds that a crate uses only those listed before it in
//! `[workspace.dependencies]`, that the pure crates reach no async runtime and no transport, that only one crate knows the
//! operating system, and that ARCHITECTURE.md lists the crates as they are.

mod system;
mod table;

use crate::{BoxError, cargo, root};
use std::collections::BTreeSet;

/// The folders whose crates need no async runtime and no transport, so that the simulation can run the same code.
const PURE: [&str; 3] = ["crates/base/", "crates/core/", "tests/faults/sim"];

/// Packages that no pure crate may need, directly or indirectly, except in its tests.
const FORBIDDEN: [&str; 9] = ["tokio", "hyper", "tonic", "rustls", "clap", "axum", "h2", "mio", "tower"];

/// Returns an error that lists the violations, if there are any.
pub fn check() -> Result<(), BoxError> {
    let manifest = std::fs::read_to_string(root().join("Cargo.toml"))?;
    let mut crates = own_crates(&manifest);
    // No crate uses the simulation, so the manifest does not list it.
    crates.push(("sim", "tests/faults/sim"));
    let (mut wrong, mut pure) = (Vec::new(), 0);
    for (index, (name, path)) in crates.iter().enumerate() {
        let direct = dependencies(name, &["--depth", "1"])?;
        let later = crates[index + 1..].iter().filter(|(other, _)| direct.contains(*other));
        wrong.extend(later.map(|(other, _)| format!("{name} uses {other}")));
        if path.starts_with("crates/") && *name != system::CRATE {
            wrong.extend(system_uses(name, path, &direct)?);
        }
        if PURE.iter().any(|folder| path.starts_with(folder)) {
            pure += 1;
            // The simulation parses real command lines. `config` does no I/O for that, but has types of crates that do.
            let exempt: &[&str] = if *name == "sim" { &["--prune", "config"] } else { &[] };
            let reached = dependencies(name, exempt)?;
            let forbidden = FORBIDDEN.iter().filter(|other| reached.contains(**other));
            wrong.extend(forbidden.map(|other| format!("{name} reaches {other}")));
        }
    }
    wrong.extend(system_uses("quorate", ".", &dependencies("quorate", &["--depth", "1"])?)?);
    wrong.extend(table::faults(&std::fs::read_to_string(root().join("ARCHITECTURE.md"))?, &crates));
    if pure == 0 {
        return Err("Cargo.toml lists no pure crate, so nothing was checked".into());
    }
    if !wrong.is_empty() {
        return Err(format!("the rules of the layers are broken:\n  {}", wrong.join("\n  ")).into());
    }
    println!("layers: {} crates keep their order, {pure} pure crates reach no runtime", crates.len());
    Ok(())
}

/// Where a crate with these direct dependencies goes to the operating system by itself.
fn system_uses(name: &str, path: &str, direct: &BTreeSet<String>) -> Result<Vec<String>, BoxError> {
    let libraries = system::LIBRARIES.iter().filter(|library| direct.contains(**library));
    let libraries = libraries.map(|library| format!("{name} uses {library}"));
    let paths = system::kernel_paths(&root().join(path).join("src"))?;
    let uses = libraries.chain(paths.into_iter().map(|place| format!("{place} names /proc or /sys")));
    Ok(uses.map(|found| format!("{found}; move that into the crate `{}`", system::CRATE)).collect())
}

/// Name and folder of the crates that the root manifest lists, in its order.
fn own_crates(manifest: &str) -> Vec<(&str, &str)> {
    let entries = manifest.lines().filter_map(|line| line.split_once(" = { path = \""));
    entries.filter_map(|(name, rest)| Some((name, rest.split('"').next()?))).collect()
}

/// The names of the packages that a crate needs without its tests.
fn dependencies(name: &str, options: &[&str]) -> Result<BTreeSet<String>, BoxError> {
    let tree = ["tree", "--package", name, "--edges", "normal,build", "--prefix", "none", "--format", "{p}"];
    let text = cargo::output(&[&tree, options].concat())?;
    Ok(text.lines().filter_map(|line| line.split(' ').next()).map(str::to_owned).collect())
}

#[cfg(test)]
mod tests {
    use super::own_crates;

    #[test]
    fn reads_the_order_of_the_manifest() {
        let manifest = "b = { path = \"crates/base/b\" }\nbytes = \"1\"\na = { path = \"crates/net/a\" }\n";
        assert_eq!(own_crates(manifest), [("b", "crates/base/b"), ("a", "crates/net/a")]);
    }
}

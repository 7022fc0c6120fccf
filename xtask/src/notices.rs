//! The licence texts of everything that is linked into the programs, for those who pass them on.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde_json::Value;

use crate::{BoxError, cargo};

/// What the released programs are built from.
const ROOTS: [&str; 1] = ["quorate"];
const TARGETS: [&str; 2] = ["x86_64-unknown-linux-gnu", "aarch64-unknown-linux-gnu"];
const BEGINNINGS: [&str; 6] = ["LICENSE", "LICENCE", "COPYING", "COPYRIGHT", "NOTICE", "UNLICENSE"];

/// Writes each text once, under the packages that come with it, to standard output.
pub fn write() -> Result<(), BoxError> {
    let mut arguments = vec!["metadata", "--format-version", "1", "--locked"];
    arguments.extend(TARGETS.iter().flat_map(|target| ["--filter-platform", target]));
    let metadata: Value = serde_json::from_str(&cargo::output(&arguments)?)?;
    let linked = linked(&metadata)?;
    let mut texts: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for package in metadata["packages"].as_array().into_iter().flatten() {
        // Packages without a source are our own.
        if !linked.contains(&text(&package["id"])) || package["source"].is_null() {
            continue;
        }
        let title = format!("{} {} ({})", text(&package["name"]), text(&package["version"]), text(&package["license"]));
        let found = texts_beside(Path::new(&text(&package["manifest_path"])), &text(&package["license"]))?;
        let found = if found.is_empty() { vec![format!("See {}\n", text(&package["repository"]))] } else { found };
        found.into_iter().for_each(|found| texts.entry(found).or_default().push(title.clone()));
    }
    let mut sections: Vec<_> = texts.into_iter().map(|(text, titles)| (titles, text)).collect();
    sections.sort();
    println!(
        "The programs contain the following packages, unchanged, and parts of the GNU C library (LGPL-2.1-or-later,"
    );
    println!(
        "https://www.gnu.org/software/libc/). The sources of all are public, so you can rebuild the programs with any C library."
    );
    let line = "-".repeat(80);
    for (titles, text) in sections {
        println!("\n{line}\n{}\n{line}\n\n{}", titles.join("\n"), text.trim_end());
    }
    Ok(())
}

/// Ids of all packages that ordinary dependencies lead to; macros work for the compiler and are not linked in.
fn linked(metadata: &Value) -> Result<BTreeSet<String>, BoxError> {
    let nodes = metadata["resolve"]["nodes"].as_array().ok_or("no dependencies in the metadata")?;
    let by_id: BTreeMap<String, &Value> = nodes.iter().map(|node| (text(&node["id"]), node)).collect();
    let packages = metadata["packages"].as_array().ok_or("no packages in the metadata")?;
    let macros: BTreeSet<String> =
        packages.iter().filter(|package| is_macro(package)).map(|package| text(&package["id"])).collect();
    let is_root = |package: &&Value| package["source"].is_null() && ROOTS.contains(&text(&package["name"]).as_str());
    let mut left: Vec<String> = packages.iter().filter(is_root).map(|package| text(&package["id"])).collect();
    let mut seen = BTreeSet::new();
    while let Some(id) = left.pop() {
        if macros.contains(&id) || !seen.insert(id.clone()) {
            continue;
        }
        let dependencies = by_id.get(&id).and_then(|node| node["deps"].as_array()).into_iter().flatten();
        let ordinary = |dependency: &&Value| {
            dependency["dep_kinds"].as_array().into_iter().flatten().any(|kind| kind["kind"].is_null())
        };
        left.extend(dependencies.filter(ordinary).map(|dependency| text(&dependency["pkg"])));
    }
    Ok(seen)
}

fn is_macro(package: &Value) -> bool {
    let targets = package["targets"].as_array().into_iter().flatten();
    targets.flat_map(|target| target["kind"].as_array().into_iter().flatten()).any(|kind| kind == "proc-macro")
}

/// The texts in a package's folder; where there is a choice and MIT is part of it, without Apache's long one.
fn texts_beside(manifest: &Path, licence: &str) -> Result<Vec<String>, BoxError> {
    let mut found = BTreeMap::new();
    for entry in std::fs::read_dir(manifest.parent().ok_or("a manifest without a folder")?)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().to_uppercase();
        if entry.file_type()?.is_file() && BEGINNINGS.iter().any(|beginning| name.starts_with(beginning)) {
            found.insert(name, String::from_utf8_lossy(&std::fs::read(entry.path())?).into_owned());
        }
    }
    let is_choice = licence.contains(" OR ") || licence.contains('/');
    if is_choice && found.keys().any(|name| name.contains("MIT")) {
        found.retain(|name, _| !name.contains("APACHE"));
    }
    Ok(found.into_values().collect())
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

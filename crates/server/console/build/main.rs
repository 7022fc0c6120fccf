//! Prepares the files of the folder `assets` for `src/files.rs`, which embeds them.

mod join;

use std::collections::BTreeMap;
use std::error::Error;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

const FOLDER: &str = "assets";
/// Files for tools, not for browsers.
const LEFT_OUT: [&str; 3] = ["node_modules", "package.json", "tsconfig.json"];
const TYPES: [(&str, &str); 5] = [
    ("html", "text/html; charset=utf-8"),
    ("css", "text/css; charset=utf-8"),
    ("js", "text/javascript; charset=utf-8"),
    ("json", "application/json"),
    ("svg", "image/svg+xml"),
];

/// Texts by their path within the folder.
type Files = BTreeMap<String, String>;

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={FOLDER}");
    let mut files = Files::new();
    collect(Path::new(FOLDER), &mut files)?;
    join::modules(&mut files)?;
    join::style_sheets(&mut files)?;
    let mut list = String::from("&[\n");
    for (path, text) in files {
        let (name, content_type) = (format!("/{path}"), content_type(Path::new(&path)).unwrap_or_default());
        writeln!(list, "    File {{ path: {name:?}, content_type: {content_type:?}, bytes: {text:?}.as_bytes() }},")?;
    }
    list.push(']');
    Ok(std::fs::write(PathBuf::from(std::env::var("OUT_DIR")?).join("console_files.rs"), list)?)
}

fn content_type(path: &Path) -> Option<&'static str> {
    let extension = path.extension()?;
    TYPES.iter().find(|(known, _)| extension == *known).map(|(_, content_type)| *content_type)
}

fn collect(folder: &Path, files: &mut Files) -> Result<(), Box<dyn Error>> {
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        let (name, path) = (entry.file_name().to_string_lossy().into_owned(), entry.path());
        if name.starts_with('.') || LEFT_OUT.contains(&name.as_str()) {
            continue;
        }
        if entry.file_type()?.is_dir() {
            collect(&path, files)?;
        } else if content_type(&path).is_some() {
            let text = std::fs::read_to_string(&path)?.replace("\r\n", "\n");
            files.insert(path.strip_prefix(FOLDER)?.display().to_string(), text);
        }
    }
    Ok(())
}

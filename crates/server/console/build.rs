//! Lists the files of the folder `assets` for `src/files.rs`, which embeds them as they are. The style sheets are served
//! as one file, since the first paint waits for each response.

use std::error::Error;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

const FOLDER: &str = "assets";
/// Files for tools, not for browsers.
const LEFT_OUT: [&str; 3] = ["node_modules", "package.json", "tsconfig.json"];
/// In the order of the cascade.
const STYLE_SHEETS: [&str; 6] = ["base", "layout", "parts", "tables", "keys", "editor"];
const TYPES: [(&str, &str); 4] = [
    ("html", "text/html; charset=utf-8"),
    ("js", "text/javascript; charset=utf-8"),
    ("json", "application/json"),
    ("svg", "image/svg+xml"),
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={FOLDER}");
    let mut paths = Vec::new();
    collect(Path::new(FOLDER), &mut paths)?;
    paths.sort();
    let mut list = String::from("&[\n");
    for path in paths {
        let Some(content_type) = content_type(&path) else { continue };
        let name = format!("/{}", path.strip_prefix(FOLDER)?.display());
        let bytes = format!("include_bytes!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/{FOLDER}\", {name:?}))");
        writeln!(list, "    File {{ path: {name:?}, content_type: {content_type:?}, bytes: {bytes} }},")?;
    }
    let sheet = |name| format!("include_str!(concat!(env!(\"CARGO_MANIFEST_DIR\"), \"/{FOLDER}/style/{name}.css\"))");
    let bytes = format!("concat!({}).as_bytes()", STYLE_SHEETS.map(sheet).join(", "));
    writeln!(list, "    File {{ path: \"/style.css\", content_type: \"text/css; charset=utf-8\", bytes: {bytes} }},")?;
    list.push(']');
    Ok(std::fs::write(PathBuf::from(std::env::var("OUT_DIR")?).join("console_files.rs"), list)?)
}

fn content_type(path: &Path) -> Option<&'static str> {
    let extension = path.extension()?;
    TYPES.iter().find(|(known, _)| extension == *known).map(|(_, content_type)| *content_type)
}

fn collect(folder: &Path, paths: &mut Vec<PathBuf>) -> std::io::Result<()> {
    for entry in std::fs::read_dir(folder)? {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        if name.starts_with('.') || LEFT_OUT.contains(&name.as_str()) {
            continue;
        }
        if entry.file_type()?.is_dir() {
            collect(&entry.path(), paths)?;
        } else {
            paths.push(entry.path());
        }
    }
    Ok(())
}

//! Joins the files of the console's first view, since each request costs a browser more time than its content does.
//!
//! The joined modules share one scope. So their top-level names must differ, they must import names without `as`, and
//! none may `await` at its top level.

use crate::Files;

const MAIN: &str = "main.js";
/// The page that `MAIN` loads first.
const FIRST_PAGE: &str = "pages/overview.js";
const INDEX: &str = "index.html";
const STYLE: &str = "style.css";

/// Moves all modules that the first view imports into `MAIN`, and lets the other modules import from there.
pub fn modules(files: &mut Files) -> Result<(), String> {
    let (mut joined, mut text) = (Vec::new(), String::new());
    for root in [FIRST_PAGE, MAIN] {
        append(root, files, &mut joined, &mut text)?;
    }
    files.insert(MAIN.to_owned(), text);
    for (path, text) in files.iter_mut().filter(|(path, _)| path.ends_with(".js")) {
        let main = format!("./{}{MAIN}", "../".repeat(path.matches('/').count()));
        let is_joined = |part: &str| part.starts_with('.') && joined.contains(&resolve(path, part));
        *text = text.split('"').map(|part| if is_joined(part) { &main } else { part }).collect::<Vec<_>>().join("\"");
    }
    Ok(())
}

/// Appends a module after those that it imports.
fn append(path: &str, files: &mut Files, joined: &mut Vec<String>, out: &mut String) -> Result<(), String> {
    if joined.iter().any(|known| known == path) {
        return Ok(());
    }
    joined.push(path.to_owned());
    let mut text = files.remove(path).ok_or_else(|| format!("{path} is imported, but missing"))?;
    while let Some(start) = text.find("\nimport ") {
        let len = text[start..].find("\";").ok_or_else(|| format!("an import in {path} does not end"))?;
        let import: String = text.drain(start..start + len + 2).collect();
        let plain = import.split('"').nth(1).filter(|_| !import.contains(" as "));
        let specifier = plain.ok_or_else(|| format!("{path} is part of the first view, and can't use: {import}"))?;
        append(&resolve(path, specifier), files, joined, out)?;
    }
    out.push_str(&format!("// ---- {path}\n{text}\n"));
    Ok(())
}

/// The path of what the file `from` imports.
fn resolve(from: &str, specifier: &str) -> String {
    let mut parts: Vec<&str> = from.split('/').collect();
    parts.pop();
    for part in specifier.split('/') {
        match part {
            "." => {}
            ".." => drop(parts.pop()),
            name => parts.push(name),
        }
    }
    parts.join("/")
}

/// Replaces the style sheets that `INDEX` links with one.
pub fn style_sheets(files: &mut Files) -> Result<(), String> {
    let index = files.remove(INDEX).ok_or("the index is missing")?;
    let (mut page, mut style) = (String::new(), String::new());
    for line in index.split_inclusive('\n') {
        let link = line.split_once(r#"<link rel="stylesheet" href=""#).and_then(|(_, rest)| rest.split_once('"'));
        let Some((path, _)) = link else {
            page.push_str(line);
            continue;
        };
        if style.is_empty() {
            page.push_str(&line.replace(path, STYLE));
        }
        style.push_str(&files.remove(path).ok_or_else(|| format!("{path} is linked, but missing"))?);
    }
    files.extend([(INDEX.to_owned(), page), (STYLE.to_owned(), style)]);
    Ok(())
}

//! The path of a key in a folder, and the key of a path.
//!
//! A key never gets a name that is empty, begins with a dot or contains a slash. So no key maps to a file outside the
//! folder, or to one of git's files. Special names are formed with `%`, and a key's own `%` is always escaped.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};

use percent_encoding::percent_decode;

/// Ends the name of a file whose key is also a folder.
pub const VALUE_SUFFIX: &str = "%value";
/// Ends the name of a folder that is only the beginning of a long name.
const MORE_SUFFIX: &str = "%more";
const EMPTY_NAME: &str = "%";
/// File systems allow 255 bytes. The rest is for a suffix, and for the escapes of the last character.
const NAME_BYTES_MAX: usize = 230;
/// Windows does not allow these characters in a file name.
const RESERVED: &str = "%\\:*?\"<>|";

/// Whether this is a file of git, an editor or a desktop, and not a key.
pub fn is_ignored(name: &OsStr) -> bool {
    let name = name.as_encoded_bytes();
    name.starts_with(b".")
        || name.ends_with(b"~")
        || name.starts_with(b"#") && name.ends_with(b"#")
        || name.eq_ignore_ascii_case(b"Thumbs.db")
        || name.eq_ignore_ascii_case(b"desktop.ini")
}

/// Whether an ignored file may have been meant as a key, such as `.env`.
pub fn may_be_meant_as_key(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    name.starts_with('.')
        && ![".git", ".gitignore", ".gitattributes", ".gitmodules", ".gitkeep", ".DS_Store"].contains(&&*name)
        && ![".hg", ".svn", ".#", "._"].iter().any(|start| name.starts_with(start))
        && ![".swp", ".swo", "~", ".keep"].iter().any(|end| name.ends_with(end))
}

pub fn path_of(key: &[u8]) -> PathBuf {
    let mut path = PathBuf::new();
    for level in key.split(|byte| *byte == b'/') {
        let mut name = String::new();
        for chunk in level.utf8_chunks() {
            let valid = chunk.valid().chars().map(|char| match char.is_control() || RESERVED.contains(char) {
                true => escaped(char.to_string().as_bytes()),
                false => char.to_string(),
            });
            for part in valid.chain(chunk.invalid().chunks(1).map(escaped)) {
                if name.len() >= NAME_BYTES_MAX {
                    path.push(guarded(std::mem::take(&mut name)) + MORE_SUFFIX);
                }
                name += &part;
            }
        }
        path.push(guarded(name));
    }
    path
}

/// A `%` that does not begin an escape stands for itself, as in a name that a person has typed.
pub fn key_of(path: &Path) -> Vec<u8> {
    let (mut key, mut names) = (Vec::new(), path.iter().map(OsStr::as_encoded_bytes).peekable());
    while let Some(name) = names.next() {
        let is_file = names.peek().is_none();
        let stem = name.strip_suffix(if is_file { VALUE_SUFFIX } else { MORE_SUFFIX }.as_bytes());
        key.extend(percent_decode(Some(stem.unwrap_or(name)).filter(|it| *it != EMPTY_NAME.as_bytes()).unwrap_or(b"")));
        if !is_file && stem.is_none() {
            key.push(b'/');
        }
    }
    key
}

/// Escapes the ends of a name that would be ignored, or that Windows would trim or take for a device.
fn guarded(mut name: String) -> String {
    if name.is_empty() {
        return EMPTY_NAME.to_owned();
    }
    if let Some(last) = name.bytes().last().filter(|last| b"~. ".contains(last)) {
        name.replace_range(name.len() - 1.., &escaped(&[last]));
    }
    if is_ignored(name.as_ref()) || is_device(&name) {
        name.replace_range(..1, &escaped(&name.as_bytes()[..1]));
    }
    name
}

/// Windows ignores the case, an extension, and blanks before that.
fn is_device(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or(name).trim_end().to_ascii_uppercase();
    let port = stem.strip_prefix("COM").or_else(|| stem.strip_prefix("LPT"));
    let is_port = port.is_some_and(|number| number.chars().count() == 1 && "0123456789¹²³".contains(number));
    is_port || ["CON", "PRN", "AUX", "NUL", "CONIN$", "CONOUT$"].contains(&&*stem)
}

fn escaped(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("%{byte:02X}")).collect()
}

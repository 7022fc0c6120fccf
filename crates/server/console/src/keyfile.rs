//! `/api/read-file`, `/api/check-import` and `/api/write-yaml`: files of keys as in `etcdctl import` and `export`. They only
//! convert and check what the page sends. The page reads and writes the keys itself, with the rights of its user.

use super::keys::Base64;
use super::yaml::parse_in_turn;
use super::{Caller, Console, base64};
use bytes::Bytes;
use keyfiles::{Concern, Entry, Error, FileWriter, Format, Gaps, Guard, Source};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::HashMap;
use std::io::Cursor;
use std::path::Path;
use tonic::Status;

/// A parser may hold a token for each byte. The page has this limit too.
const FILE_KIB_MAX: usize = 512;
/// Aliases and long names of maps make the keys larger than their file.
const KEYS_MIB_MAX: usize = 8;
const KEY_OVERHEAD_BYTES: usize = 128;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ReadRequest {
    /// Only tells the format.
    name: String,
    content: Base64,
    /// Without it, nothing is checked but the format.
    import: Option<Import>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Import {
    prefix: Base64,
    prunes: bool,
}

/// For a file that the page has read itself.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CheckRequest {
    import: Import,
    /// A sample of its keys.
    names: Vec<Base64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WriteRequest {
    pairs: Vec<(Base64, Base64)>,
}

pub async fn read(console: &Console, caller: &Caller, request: ReadRequest) -> Result<Value, Status> {
    if request.content.0.len() > FILE_KIB_MAX << 10 {
        return Err(Status::invalid_argument(format!("files are read up to {FILE_KIB_MAX} KiB")));
    }
    let read = move || keys_of(&request.name, request.content.0, request.import.as_ref());
    parse_in_turn(console, caller, read).await?.map_err(|error| Status::invalid_argument(error.to_string()))
}

pub async fn check(console: &Console, caller: &Caller, request: CheckRequest) -> Result<Value, Status> {
    let check = move || {
        let mut guard = Guard::new(&request.import.prefix.0, request.import.prunes, true);
        request.names.iter().for_each(|name| guard.note(&name.0));
        warning_of(&guard, &Gaps::default())
    };
    let warning = parse_in_turn(console, caller, check).await?;
    Ok(json!({ "warning": warning.map_err(|error| Status::invalid_argument(error.to_string()))? }))
}

/// Fails with what `etcdctl import` refuses.
fn warning_of(guard: &Guard<'_>, gaps: &Gaps) -> keyfiles::Result<Option<String>> {
    match guard.prefix_concern().map(|text| Concern { text, is_fatal: true }).or_else(|| guard.content_concern(gaps)) {
        Some(Concern { text, is_fatal: true }) => {
            Err(Error::Whole(format!("this import is refused: {text}. If it is meant, use etcdctl import --force")))
        }
        doubt => Ok(doubt.map(|doubt| doubt.text)),
    }
}

fn keys_of(name: &str, content: Bytes, import: Option<&Import>) -> keyfiles::Result<Value> {
    let source = Source::named(Box::new(Cursor::new(content)), Path::new(name), None)?;
    let has_whole_keys = source.format().has_whole_keys();
    let (mut pairs, mut lines, mut bytes) = (Vec::new(), HashMap::new(), 0);
    let mut guard = import.map(|import| Guard::new(&import.prefix.0, import.prunes, !has_whole_keys));
    let gaps = source.read(&mut |Entry { key, line, value }| {
        guard.iter_mut().for_each(|guard| guard.note(&key));
        bytes += key.len() + value.len() + KEY_OVERHEAD_BYTES;
        if bytes > KEYS_MIB_MAX << 20 {
            return Err(Error::at(line, format!("the keys take more than {KEYS_MIB_MAX} MiB; use etcdctl import")));
        }
        if let Some(first_line) = lines.insert(key.clone(), line) {
            return Err(Error::duplicate(&key, line, first_line));
        }
        pairs.push(json!([base64(&key), base64(&value)]));
        Ok(())
    })?;
    let warning = guard.map(|guard| warning_of(&guard, &gaps)).transpose()?.flatten();
    let mut answer = json!({ "whole_keys": has_whole_keys, "warning": warning });
    answer["lists"] = gaps.lists.iter().map(|(path, length)| json!([base64(path), length])).collect();
    answer["pairs"] = pairs.into();
    Ok(answer)
}

pub async fn write(console: &Console, caller: &Caller, request: WriteRequest) -> Result<Value, Status> {
    let write = move || {
        let mut writer = FileWriter::new(Vec::new(), Format::Yaml);
        request.pairs.iter().try_for_each(|(key, value)| writer.write(&key.0, &value.0))?;
        writer.finish()
    };
    Ok(json!({ "text": String::from_utf8_lossy(&parse_in_turn(console, caller, write).await??) }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_only_tells_the_format_and_a_small_file_makes_few_bytes() {
        let read = |name, text: String| keys_of(name, text.into(), None).map_err(|error| error.to_string());
        for (name, text) in [("/", "a: 1"), ("/etc/a.toml", "a = 1"), (".env", "a=1")] {
            assert_eq!(read(name, text.into()).unwrap()["pairs"], json!([["YQ==", "MQ=="]]), "{name}");
        }
        assert_eq!(read(".env", "a=1\na=2".into()), Err("line 2: duplicate key \"a\"; line 1 has it too".into()));
        let wide = format!("{{\"{}\": [{}1]}}", "n".repeat(100_000), "1,".repeat(1000));
        assert_eq!(read("a.json", wide), Err("line 1: the keys take more than 8 MiB; use etcdctl import".into()));
    }
}

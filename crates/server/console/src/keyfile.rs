//! `/api/read-file` and `/api/write-yaml`: files of keys in the formats of `etcdctl import` and `export`. Both only
//! convert what the page sends. The page reads and writes the keys itself, with the rights of its user.

use super::keys::Base64;
use super::yaml::parse_in_turn;
use super::{Caller, Console, base64};
use bytes::Bytes;
use keyfiles::{Entry, Error, FileWriter, Format, Gaps, Source};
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
    let keys = parse_in_turn(console, caller, move || keys_of(&request.name, request.content.0)).await?;
    keys.map_err(|error| Status::invalid_argument(error.to_string()))
}

fn keys_of(name: &str, content: Bytes) -> keyfiles::Result<Value> {
    let source = Source::named(Box::new(Cursor::new(content)), Path::new(name), None)?;
    let has_whole_keys = source.format().has_whole_keys();
    let (mut pairs, mut lines, mut bytes) = (Vec::new(), HashMap::new(), 0);
    let gaps = source.read(&mut |Entry { key, line, value }| {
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
    let Gaps { lacks_keys, lacks_values, .. } = gaps;
    let mut answer = json!({ "whole_keys": has_whole_keys, "lacks_keys": lacks_keys, "lacks_values": lacks_values });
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
        let read = |name, text: String| keys_of(name, text.into()).map_err(|error| error.to_string());
        for (name, text) in [("/", "a: 1"), ("/etc/a.toml", "a = 1"), (".env", "a=1")] {
            assert_eq!(read(name, text.into()).unwrap()["pairs"], json!([["YQ==", "MQ=="]]), "{name}");
        }
        assert_eq!(read(".env", "a=1\na=2".into()), Err("line 2: duplicate key \"a\"; line 1 has it too".into()));
        let wide = format!("{{\"{}\": [{}1]}}", "n".repeat(100_000), "1,".repeat(1000));
        assert_eq!(read("a.json", wide), Err("line 1: the keys take more than 8 MiB; use etcdctl import".into()));
    }
}

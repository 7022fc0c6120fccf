//! Reads the keys of a file or folder.

mod comments;
mod env;
mod flat;
mod json;
mod properties;
mod records;
mod text;
mod toml;
mod tree;
mod yaml;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Cursor, Read};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

pub use self::flat::check_flat;
use self::json::JsonTokens;
use self::text::Text;
use self::tree::{Token, Tokens};
use crate::conflicts::Scanned;
use crate::marks::YAML_FIRST;
use crate::{Error, Format, Lists, Result, Sink, folder};

/// This many bytes of a file are enough to detect its format.
const HEAD_BYTES: u64 = 4096;
const HEAD_TOKENS: usize = 16;
const GZIP_MAGIC: &[u8] = b"\x1f\x8b";

/// An open file or folder whose format is known.
pub struct Source {
    format: Format,
    /// Whether the caller or the name has specified the format.
    is_stated: bool,
    content: Content,
}

/// What a valid source lacks, although the user might expect it.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Gaps {
    /// The output of `get` has counted more keys than it lists.
    pub lacks_keys: bool,
    /// The output of `get` has keys, but no value.
    pub lacks_values: bool,
    /// How many keys of the output of `get` had a lease.
    pub leased_keys: u64,
    /// The number of documents that were read as one, if the format has such a thing.
    pub documents: u64,
    /// The keys of the files and folders that were ignored.
    pub ignored: BTreeSet<Vec<u8>>,
    /// The same without those of git, editors and desktops.
    pub hidden: BTreeSet<Vec<u8>>,
    /// Where a merge has not been finished, such as `line 3`.
    pub conflict: Option<String>,
    /// Where its lists end.
    pub lists: Lists,
}

impl Gaps {
    /// Whether an ignored file, or a file in an ignored folder, would have this key.
    pub fn hides(&self, key: &[u8]) -> bool {
        let mut ends = (0..=key.len()).filter(|at| key.get(*at).is_none_or(|byte| *byte == b'/'));
        ends.any(|end| self.ignored.contains(&key[..end]))
    }
}

enum Content {
    Stream(Box<dyn Read>),
    Folder(PathBuf),
}

impl Source {
    /// Without a format, the name and the beginning of the file decide.
    pub fn open(path: &Path, format: Option<Format>) -> Result<Source> {
        if format.or_else(|| Format::of_path(path)) == Some(Format::Folder) {
            return Ok(Source { format: Format::Folder, is_stated: true, content: Content::Folder(path.to_owned()) });
        }
        Source::named(Box::new(File::open(path)?), path, format)
    }

    /// Like [`Source::open`], for the content of a file.
    pub fn named(stream: Box<dyn Read>, name: &Path, format: Option<Format>) -> Result<Source> {
        let named = Format::of_name(name);
        // Several formats are JSON.
        let format = format.or(named.filter(|named| *named != Format::Json));
        Source::new(stream, format, named.or((!Format::has_extension(name)).then_some(Format::Yaml)))
    }

    /// Without a format, the beginning decides between the formats of JSON and YAML.
    pub fn of_stream(stream: Box<dyn Read>, format: Option<Format>) -> Result<Source> {
        if format == Some(Format::Folder) {
            return Err(Error::Whole("it is not a directory".into()));
        }
        Source::new(stream, format, Some(Format::Yaml))
    }

    fn new(mut stream: Box<dyn Read>, format: Option<Format>, fallback: Option<Format>) -> Result<Source> {
        let mut head = Vec::new();
        stream.by_ref().take(HEAD_BYTES).read_to_end(&mut head)?;
        if head.starts_with(GZIP_MAGIC) {
            return Err(Error::Whole("it is compressed; unpack it first, such as with zcat".into()));
        }
        if usertext::is_utf16(&head) {
            stream.read_to_end(&mut head)?;
            head = usertext::decode_text(head).map_err(Error::Whole)?.into_bytes();
        }
        let is_stated = format.is_some();
        // An export is YAML whatever its name, unless that stands for another format.
        let of_export =
            || head.windows(YAML_FIRST.len()).any(|text| text == YAML_FIRST.as_bytes()).then_some(Format::Yaml);
        let Some(format) = format.or_else(|| json_format(&head)).or(fallback).or_else(of_export) else {
            return Err(Error::Whole("its extension is not that of a known format; rename it, or set --format".into()));
        };
        Ok(Source { format, is_stated, content: Content::Stream(Box::new(Cursor::new(head).chain(stream))) })
    }

    pub fn format(&self) -> Format {
        self.format
    }

    /// After an error, the entries so far mean nothing. [`crate::Sorter`] finds the duplicate keys that this does not.
    pub fn read(self, sink: Sink<'_>) -> Result<Gaps> {
        let stream = match self.content {
            Content::Folder(path) => return folder::read(&path, sink),
            Content::Stream(stream) => stream,
        };
        let marks = Rc::default();
        let stream = Box::new(Scanned { stream, marks: Rc::clone(&marks) });
        match (read_stream(stream, self.format, self.is_stated, sink), marks.take().any()) {
            // The parser's message would name only a symptom.
            (Err(Error::Line { .. }), Some(line)) => Err(Error::at(line, "a conflict mark of a merge")),
            (gaps, line) => Ok(Gaps { conflict: line.map(|line| format!("line {line}")), ..gaps? }),
        }
    }
}

fn read_stream(mut stream: Box<dyn Read>, format: Format, is_stated: bool, sink: Sink<'_>) -> Result<Gaps> {
    if format == Format::Properties {
        let mut bytes = Vec::new();
        stream.read_to_end(&mut bytes)?;
        return Ok(Gaps { documents: properties::read(bytes, sink)?, ..Gaps::default() });
    }
    let text = Text::new(stream);
    match format {
        Format::Yaml => return tree::read(&mut yaml::tokens(text), sink),
        Format::Json => return tree::read(&mut JsonTokens::not_empty(text)?, sink),
        Format::Toml => return toml::read(&text.into_string()?, sink),
        Format::Etcd => return records::read_etcd(&mut JsonTokens::not_empty(text)?, sink),
        Format::JsonLines => records::read_lines(&mut JsonTokens::new(text), sink),
        Format::Consul => records::read_consul(&mut JsonTokens::not_empty(text)?, !is_stated, sink),
        Format::Env => env::read(text, sink),
        Format::Folder | Format::Properties => unreachable!("both have been read above"),
    }?;
    Ok(Gaps::default())
}

/// The format of a file that begins like JSON. An exported tree begins with a line `{`, and has no object but those of
/// binary values, so it is never taken for another format.
fn json_format(head: &[u8]) -> Option<Format> {
    let head = head[..head.len().min(HEAD_BYTES as usize)].utf8_chunks().next()?.valid().to_owned();
    let mut tokens = JsonTokens::new(Text::new(Box::new(Cursor::new(head))));
    // The reader of the format reports any error.
    let first: Vec<(u64, Token)> = std::iter::from_fn(|| tokens.next().ok().flatten()).take(HEAD_TOKENS).collect();
    let is = |at: usize, names: &[&str]| matches!(first.get(at), Some((_, Token::Text(text))) if names.iter().any(|name| name.as_bytes() == text));
    let opens = |at: usize, kind: Token| first.get(at).is_some_and(|(_, token)| *token == kind);
    let fields = ["key", "key_base64", "value", "value_base64"];
    // Tools such as jq may have changed the order of the fields.
    let is_header =
        |at| is(at, &["header"]) && opens(at + 1, Token::Map) && (at..at + 10).any(|at| is(at, &["cluster_id"]));
    let is_kvs = |at| is(at, &["kvs"]) && opens(at + 1, Token::List) && opens(at + 2, Token::Map);
    let is_etcd =
        is(1, &["header", "kvs", "count", "more"]) && [1, 3, 5].into_iter().any(|at| is_header(at) || is_kvs(at));
    Some(match first.first()? {
        // `[section]` begins other files.
        (_, Token::List) if opens(1, Token::Map) || opens(1, Token::End) => Format::Consul,
        (_, Token::Map) if is_etcd => Format::Etcd,
        (line, Token::Map) if is(1, &fields) && is(3, &fields) && first[1].0 == *line => Format::JsonLines,
        (_, Token::Map) => Format::Json,
        _ => return None,
    })
}

fn from_base64(text: &[u8], line: u64) -> Result<Vec<u8>> {
    let text: Vec<u8> = text.iter().copied().filter(|byte| !byte.is_ascii_whitespace()).collect();
    STANDARD.decode(text).map_err(|_| Error::at(line, "invalid base64"))
}

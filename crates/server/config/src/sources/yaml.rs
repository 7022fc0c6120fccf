//! Parses YAML into a tree with yaml_serde. Unlike that library's own tree, this one allows duplicate keys, of which
//! etcd uses the last.

use std::fmt;

use serde::de::{Deserialize, Deserializer, EnumAccess, Error, MapAccess, SeqAccess, VariantAccess, Visitor};

use crate::ConfigError;

/// Parses the first document; etcd ignores the others. The error texts are those of etcd's YAML library, as far as the
/// causes are the same.
pub fn parse(text: &str) -> Result<Tree, ConfigError> {
    let text = &prepared(text);
    let mut documents = yaml_serde::Deserializer::from_str(text).map(Tree::deserialize);
    let first = documents.next().unwrap_or(Ok(Tree::Null));
    let first = first.map_err(|error| ConfigError::Yaml(error_text(&error, text)))?;
    if let Some(line) = documents.next().and_then(|second| line_before_lost_keys(&second.err()?, text)) {
        return Err(ConfigError::Yaml(format!("line {line}: {LOST_KEYS}")));
    }
    Ok(first)
}

/// All documents up to the first one that is invalid.
pub fn documents(text: &str) -> Vec<Tree> {
    yaml_serde::Deserializer::from_str(&prepared(text)).map_while(|document| Tree::deserialize(document).ok()).collect()
}

/// A file that was joined from others has byte order marks at the start of lines. The parser would take them for indentation.
fn prepared(text: &str) -> String {
    let unmarked: String = text.split_inclusive(['\n', '\r']).map(|line| line.trim_start_matches('\u{feff}')).collect();
    yamltext::with_unique_anchors(&unmarked).into()
}

const LOST_KEYS: &str =
    "the settings end here, but keys follow; check the indentation of the first key, and the braces";

/// A surplus brace ends the document, and so does a key that is indented less than the first one. etcd then ignores all further
/// keys, also those of TLS.
fn line_before_lost_keys(error: &yaml_serde::Error, text: &str) -> Option<usize> {
    let at = error.location()?;
    let (before, rest) = text.split_at_checked(at.index())?;
    // The library has no types for its errors.
    let lacks_separator = error.to_string().starts_with("did not find expected <document start>");
    let has_end_marker = before.lines().any(|line| line.starts_with("..."));
    (lacks_separator && !has_end_marker && rest.contains(':')).then(|| at.line())
}

/// The beginnings of the parser's error texts. etcd's library counts lines from 0 in these, but from 1 in errors of the
/// scanner.
const PARSER_ERRORS: [&str; 4] = ["did not find expected", "found duplicate", "found incompatible", "found undefined"];

fn error_text(error: &yaml_serde::Error, document: &str) -> String {
    let text = error.to_string();
    let text = text.split(" at line ").next().unwrap_or(&text);
    let Some(at) = error.location().filter(|at| at.line() > 1 || text == "unknown anchor") else {
        return text.to_owned();
    };
    if text == "unknown anchor" {
        let name = document.get(at.index()..).and_then(|rest| rest.strip_prefix('*')).unwrap_or_default();
        let name = name.split(|c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c)).next().unwrap_or_default();
        return format!("{text} '{name}' referenced");
    }
    let is_parser_error = PARSER_ERRORS.iter().any(|begin| text.starts_with(begin));
    format!("line {}: {text}", at.line() - usize::from(is_parser_error))
}

#[derive(Clone, Debug)]
pub enum Tree {
    Null,
    Bool(bool),
    Number(Number),
    Text(String),
    List(Vec<Tree>),
    /// In the order of the file, with duplicates.
    Map(Vec<(String, Tree)>),
}

#[derive(Clone, Copy, Debug)]
pub enum Number {
    Unsigned(u64),
    Signed(i64),
    Float(f64),
}

impl Number {
    pub fn as_u64(self) -> Option<u64> {
        match self {
            Number::Unsigned(n) => Some(n),
            Number::Signed(n) => u64::try_from(n).ok(),
            Number::Float(f) => to_integer(f).and_then(|n| u64::try_from(n).ok()),
        }
    }

    pub fn as_i64(self) -> Option<i64> {
        match self {
            Number::Unsigned(n) => i64::try_from(n).ok(),
            Number::Signed(n) => Some(n),
            Number::Float(f) => to_integer(f),
        }
    }
}

/// A float with an integer value, such as `1e2`.
fn to_integer(float: f64) -> Option<i64> {
    (float.fract() == 0.0 && float.abs() < 9e15).then_some(float as i64)
}

impl fmt::Display for Number {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Number::Unsigned(n) => n.fmt(f),
            Number::Signed(n) => n.fmt(f),
            Number::Float(n) => n.fmt(f),
        }
    }
}

impl Tree {
    pub fn json_name(&self) -> &'static str {
        match self {
            Tree::Null => "null",
            Tree::Bool(_) => "bool",
            Tree::Number(_) => "number",
            Tree::Text(_) => "string",
            Tree::List(_) => "array",
            Tree::Map(_) => "object",
        }
    }

    /// In the YAML version that etcd reads, `yes`, `no`, `on` and `off` are booleans. They may also be in quotes, as
    /// templates write them.
    pub fn as_bool(&self) -> Option<bool> {
        match self {
            Tree::Bool(b) => Some(*b),
            Tree::Text(text) => match text.to_ascii_lowercase().as_str() {
                "y" | "yes" | "on" | "true" => Some(true),
                "n" | "no" | "off" | "false" => Some(false),
                _ => None,
            },
            _ => None,
        }
    }

    /// In the YAML version that etcd reads, numbers may have underscores, and a leading zero means octal. They may also
    /// be in quotes, as templates write them.
    pub fn as_number(&self) -> Option<Number> {
        match self {
            Tree::Number(number) => Some(*number),
            Tree::Text(text) if text.starts_with(|c: char| c.is_ascii_digit() || "+-.".contains(c)) => {
                let plain = text.replace('_', "");
                let unsigned = gotext::parse_uint(plain.trim_start_matches('+'), 0, u64::MAX).map(Number::Unsigned);
                let signed = unsigned.or_else(|_| gotext::parse_int(&plain, 0).map(Number::Signed));
                signed.ok().or_else(|| plain.parse().ok().map(Number::Float))
            }
            _ => None,
        }
    }
}

impl<'de> Deserialize<'de> for Tree {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(TreeVisitor)
    }
}

struct TreeVisitor;

impl<'de> Visitor<'de> for TreeVisitor {
    type Value = Tree;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a YAML document")
    }

    fn visit_bool<E>(self, value: bool) -> Result<Tree, E> {
        Ok(Tree::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Tree, E> {
        Ok(Tree::Number(Number::Signed(value)))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Tree, E> {
        Ok(Tree::Number(Number::Unsigned(value)))
    }

    fn visit_u128<E>(self, value: u128) -> Result<Tree, E> {
        Ok(Tree::Number(Number::Float(value as f64)))
    }

    /// Like etcd, ignores a tag such as Ansible's `!unsafe`.
    fn visit_enum<A: EnumAccess<'de>>(self, access: A) -> Result<Tree, A::Error> {
        let (_tag, value) = access.variant::<String>()?;
        value.newtype_variant()
    }

    fn visit_f64<E>(self, value: f64) -> Result<Tree, E> {
        Ok(Tree::Number(Number::Float(value)))
    }

    fn visit_str<E>(self, value: &str) -> Result<Tree, E> {
        Ok(Tree::Text(value.to_owned()))
    }

    fn visit_unit<E>(self) -> Result<Tree, E> {
        Ok(Tree::Null)
    }

    fn visit_none<E>(self) -> Result<Tree, E> {
        Ok(Tree::Null)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Tree, D::Error> {
        deserializer.deserialize_any(TreeVisitor)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Tree, A::Error> {
        let mut items = Vec::new();
        while let Some(item) = access.next_element()? {
            items.push(item);
        }
        Ok(Tree::List(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Tree, A::Error> {
        let mut entries = Vec::new();
        while let Some((key, value)) = access.next_entry::<Tree, Tree>()? {
            let key = match key {
                Tree::Text(text) if text == "<<" => {
                    entries.extend(merge_entries(value).ok_or_else(|| A::Error::custom(NOT_MERGED))?);
                    continue;
                }
                Tree::Text(text) => text,
                Tree::Bool(b) => b.to_string(),
                Tree::Number(n) => n.to_string(),
                other => other.json_name().to_owned(),
            };
            entries.push((key, value));
        }
        Ok(Tree::Map(entries))
    }
}

const NOT_MERGED: &str = "map merge requires map or sequence of maps as the value";

/// The entries that a merge key adds. As in etcd's library, later keys override them, and earlier maps in a list
/// override later ones.
fn merge_entries(value: Tree) -> Option<Vec<(String, Tree)>> {
    match value {
        Tree::Map(entries) => Some(entries),
        Tree::List(maps) => {
            let maps =
                maps.into_iter().rev().map(|map| if let Tree::Map(entries) = map { Some(entries) } else { None });
            maps.collect::<Option<Vec<_>>>().map(|maps| maps.concat())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parsers of YAML disagree on these. The second form is how etcd 3.7 reads the first.
    #[test]
    fn unusual_files_mean_what_they_mean_to_etcd() {
        for (unusual, plain) in [
            ("data-dir: >\n  mydata", "data-dir: mydata"),
            ("log-outputs: [\n\t\"stderr\"\n]\n", "log-outputs: [stderr]"),
            ("name: 861e4305", "name: '861e4305'"),
            ("name: 'a'# comment", "name: a"),
        ] {
            assert_eq!(format!("{:?}", parse(unusual).unwrap()), format!("{:?}", parse(plain).unwrap()));
        }
    }

    /// The expected texts are those of etcd 3.5.1.
    #[test]
    fn errors_have_the_texts_of_etcds_library() {
        for (document, error) in [
            ("name: [\n", "line 1: did not find expected node content"),
            ("a: b\nname: {\n", "line 2: did not find expected node content"),
            ("a: [1,2\nb: 3\n", "line 1: did not find expected ',' or ']'"),
            ("\n\nname: x\n}\n", "line 3: did not find expected key"),
            ("name: \"x\n", "line 2: found unexpected end of stream"),
            ("name: x\n  foo: y\n", "line 2: mapping values are not allowed in this context"),
            ("a: b: c\n", "mapping values are not allowed in this context"),
            ("name: @x\n", "found character that cannot start any token"),
            ("a: *x\n", "unknown anchor 'x' referenced"),
            ("b: 1\na: *long-name\n", "unknown anchor 'long-name' referenced"),
        ] {
            assert_eq!(parse(document).err(), Some(ConfigError::Yaml(error.to_owned())), "{document:?}");
        }
    }

    #[test]
    fn no_start_of_a_file_hides_its_later_keys() {
        let keys = |text: &str| match parse(text).unwrap() {
            Tree::Map(entries) => Vec::from_iter(entries.into_iter().map(|(key, _)| key)),
            other => panic!("{other:?}"),
        };
        for start in ["", "\u{feff}", "# comment\n\u{feff}", "---\n\u{feff}", "\n\u{feff}\u{feff}"] {
            for end in ["", "---\nc: 3\n", "---\nc: [\n"] {
                assert_eq!(keys(&format!("{start}a: 1\nb: 2\n{end}")), ["a", "b"], "{start:?} {end:?}");
            }
        }
        for complete in ["{\"a\": 1, \"b\": 2},\n", "a: 1\nb: 2\n...\nnote: x\n", "# c\r\u{feff}a: 1\rb: 2\r"] {
            assert_eq!(keys(complete), ["a", "b"], "{complete:?}");
        }
        for cut_off in
            ["# é\n a: 1\nb: 2\n", "\r a: 1\rb: 2\r", "\n a: 1\nx\nb: 2\n", "{\n\"a\": {\"c\": 1}}\n,\n\"b\": 2}\n"]
        {
            assert_eq!(parse(cut_off).err(), Some(ConfigError::Yaml(format!("line 3: {LOST_KEYS}"))), "{cut_off:?}");
        }
    }
}

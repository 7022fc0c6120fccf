//! Parses YAML into a tree. It keeps duplicate keys, of which etcd uses the last.

use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, MapAccess, SeqAccess, Visitor};

use crate::ConfigError;

/// Parses the first document; etcd ignores the others.
pub fn parse(text: &str) -> Result<Tree, ConfigError> {
    read(text).next().unwrap_or(Ok(Tree::Null)).map_err(|error| ConfigError::Yaml(error.to_string()))
}

/// All documents up to the first one that is invalid.
pub fn documents(text: &str) -> Vec<Tree> {
    read(text).map_while(Result::ok).collect()
}

fn read(text: &str) -> impl Iterator<Item = Result<Tree, serde_saphyr::Error>> {
    // This preset leaves duplicate keys, merge keys and the spellings of YAML 1.1 to `Tree`.
    let options = serde_saphyr::serde_yaml! {
        // An error must not quote the file, which may have passwords.
        with_snippet: false,
        // Like etcd, ignores a tag such as Ansible's `!unsafe`.
        local_tags_as_maps: false,
        // A mark before a key would make it an unknown key, which has no effect.
        bom_inside_document_as_content: false,
    };
    serde_saphyr::iter_from_str_with_options(text, options)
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

    /// etcd refuses these, too.
    #[test]
    fn errors_name_the_line_and_do_not_quote_it() {
        for (document, line) in [
            ("name: [secret\n", 1),
            ("a: secret\nname: {\n", 2),
            ("\n\nname: secret\n}\n", 4),
            ("name: \"secret\n", 1),
            ("name: secret\n  foo: y\n", 2),
            ("a: secret: c\n", 1),
            ("name: @secret\n", 1),
            ("b: secret\na: *x\n", 2),
        ] {
            let error = parse(document).expect_err(document).to_string();
            assert!(error.contains(&format!("line {line},")) && !error.contains("secret"), "{document:?}: {error}");
        }
    }
}

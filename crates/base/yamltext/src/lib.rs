//! Reads files of settings with `yaml_serde`, and avoids a fault of that library. This crate opens no file.
//!
//! In YAML, and so in etcd, an alias stands for the last anchor with its name before it. `yaml_serde` 0.10 gives a repeated anchor the
//! same number as the next anchor, so aliases silently get that one's value.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

/// Use this instead of `yaml_serde::from_str`.
pub fn from_str<T: DeserializeOwned>(text: &str) -> yaml_serde::Result<T> {
    yaml_serde::from_str(&with_unique_anchors(text))
}

/// Gives each repeated anchor of the first document a name of its own, and its aliases too. All lines keep their numbers. An invalid
/// text stays as it is, so that its error is right.
pub fn with_unique_anchors(text: &str) -> Cow<'_, str> {
    let mut counts = BTreeMap::<&str, usize>::new();
    text.match_indices('&').for_each(|(at, _)| *counts.entry(name_after(text, at)).or_default() += 1);
    counts.retain(|name, count| !name.is_empty() && *count > 1);
    if counts.is_empty() || !is_valid(text) {
        return Cow::Borrowed(text);
    }
    let mut separator = "_".to_owned();
    while text.contains(&separator) {
        separator.push('_');
    }
    let mut definitions = BTreeMap::<&str, usize>::new();
    let (mut renamed, mut copied) = (String::new(), 0);
    for (at, sign) in text.match_indices(['&', '*']) {
        let name = name_after(text, at);
        if counts.contains_key(name) && begins_token(text, at) {
            let number = definitions.entry(name).or_default();
            *number += usize::from(sign == "&");
            let end = at + 1 + name.len();
            renamed += &format!("{}{separator}{number}", &text[copied..end]);
            copied = end;
        }
    }
    Cow::Owned(renamed + &text[copied..])
}

fn name_after(text: &str, sign_at: usize) -> &str {
    let mut words = text[sign_at + 1..].split(|c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c));
    words.next().unwrap_or_default()
}

/// Asks the parser itself: `@` can't begin a token, and is an ordinary character in values and comments.
fn begins_token(text: &str, sign_at: usize) -> bool {
    !is_valid(&format!("{}@{}", &text[..sign_at], &text[sign_at + 1..]))
}

/// Whether the text is valid YAML. This check does not follow aliases.
fn is_valid(text: &str) -> bool {
    yaml_serde::Deserializer::from_str(text).next().is_some_and(|first| IgnoredAny::deserialize(first).is_ok())
}

#[cfg(test)]
mod tests {
    use yaml_serde::Value;

    use super::*;

    #[test]
    fn an_alias_has_the_value_of_the_last_anchor_before_it() {
        for (text, plain) in [
            ("[&a 1, *a, &a 2, &b 3, *a, *b]", "[1, 1, 2, 3, 2, 3]"),
            ("[&a 1, &a 2, *a, &a 3, *a]", "[1, 2, 2, 3, 3]"),
            ("[&a [&a é, *a], &b 2, *a]", "[[é, é], 2, é]"),
            ("[&a 1, &a 2, &a_1 3, &a__2 4, *a, *a_1, *a__2]", "[1, 2, 3, 4, 2, 3, 4]"),
            ("- &a k: 1\r\n  l: &a 2\r\n- &b 3\r\n- *a", "[{k: 1, l: 2}, 3, 2]"),
            ("- &a x &a *a # &a\n- '&a'\n- &a |\n  &a\n- &b \"*a\"\n- *a", r#"[x &a *a, '&a', "&a\n", '*a', "&a\n"]"#),
        ] {
            assert_eq!(from_str::<Value>(text).unwrap(), yaml_serde::from_str::<Value>(plain).unwrap(), "{text}");
        }
    }

    #[test]
    fn other_texts_stay_as_they_are() {
        for text in ["", "a: &a 1\nb: *a", "a: x?b&c=1\nb: x?b&c=2 && y", "a: &a 1\nb: &a 2\nc: *none", "[&a 1, &a 2"] {
            assert_eq!(with_unique_anchors(text), text);
        }
    }
}

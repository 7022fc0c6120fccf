//! Expands the lists, variables, generated values and quotes in the text of a step.

use crate::BoxError;
use base64::prelude::{BASE64_STANDARD, Engine};
use std::collections::BTreeMap;
use std::sync::LazyLock;
use testkit::Rng;

const LETTER_COUNT: usize = 1 << 20;
/// Values begin at one of this many offsets into the letters.
const OFFSET_COUNT: usize = 1 << 16;

/// Random letters, which no sort finds in order and no expectation finds by accident.
static LETTERS: LazyLock<String> = LazyLock::new(|| {
    let mut rng = Rng(1);
    (0..LETTER_COUNT).map(|_| char::from(b'a' + rng.below(26) as u8)).collect()
});

/// The generated value with this number.
pub fn value(number: usize, bytes: usize) -> Result<&'static str, BoxError> {
    let rest = &LETTERS[number % OFFSET_COUNT..];
    Ok(rest.get(..bytes).ok_or_else(|| format!("a value of {bytes} bytes is too large"))?)
}

#[derive(Default)]
pub struct Variables(BTreeMap<String, String>);

impl Variables {
    /// A number also defines `NAME_hex`, which is how commands take IDs.
    pub fn set(&mut self, name: &str, value: impl ToString) {
        let value = value.to_string();
        if let Ok(number) = value.parse::<u64>() {
            self.0.insert(format!("{name}_hex"), format!("{number:x}"));
        }
        self.0.insert(name.to_owned(), value);
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub fn expand(&self, text: &str) -> Result<String, BoxError> {
        let text = self.expand_lists(text)?;
        let text = self.expand_variables(&text)?;
        let generated = |bytes: &str| value(0, bytes.parse()?).map(str::to_owned);
        let text = replace_names(&text, '@', |letter| letter.is_ascii_digit(), generated)?;
        Ok(encode_quotes(&text))
    }

    fn expand_lists(&self, text: &str) -> Result<String, BoxError> {
        let Some((before, rest)) = text.split_once("<<") else { return Ok(text.to_owned()) };
        let (list, after) = rest.split_once(">>").ok_or("a list must end with >>")?;
        let (count, item) = list.split_once(' ').ok_or("a list needs a count and an item")?;
        let count: u64 = self.expand_variables(count)?.parse()?;
        let items = String::from_iter((0..count).map(|number| item.replace("$k", &format!("{number:06}"))));
        Ok([before, items.trim_end_matches(','), &self.expand_lists(after)?].concat())
    }

    fn expand_variables(&self, text: &str) -> Result<String, BoxError> {
        let known = |name: &str| Ok(self.get(name).ok_or_else(|| format!("unknown variable ${name}"))?.to_owned());
        replace_names(text, '$', |letter| letter.is_ascii_lowercase() || letter == '_', known)
    }
}

/// Replaces each `sign` together with the name after it.
fn replace_names(
    text: &str,
    sign: char,
    is_in_name: fn(char) -> bool,
    replacement: impl Fn(&str) -> Result<String, BoxError>,
) -> Result<String, BoxError> {
    let mut parts = text.split(sign);
    let mut replaced = String::from_iter(parts.next());
    for part in parts {
        let (name, rest) = part.split_at(part.find(|letter| !is_in_name(letter)).unwrap_or(part.len()));
        replaced += &replacement(name)?;
        replaced += rest;
    }
    Ok(replaced)
}

fn encode_quotes(text: &str) -> String {
    let mut encoded = String::new();
    for (index, part) in text.split('\'').enumerate() {
        if index.is_multiple_of(2) {
            encoded += part;
        } else {
            encoded += &format!("\"{}\"", BASE64_STANDARD.encode(part));
        }
    }
    encoded
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_notations_are_expanded() {
        let mut variables = Variables::default();
        variables.set("n", 2);
        variables.set("id", 255);
        assert_eq!(variables.expand("[<<$n a$k,>>] $id_hex 'a$n'").unwrap(), r#"[a000000,a000001] ff "YTI=""#);
        assert_eq!(variables.expand("(@$n)").unwrap(), format!("({})", value(0, 2).unwrap()));
        assert_eq!(variables.expand("$m").unwrap_err().to_string(), "unknown variable $m");
    }
}

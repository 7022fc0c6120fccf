//! `.env` files: lines of `NAME=value`. Variables in values are not expanded.

use super::text::Text;
use crate::{Entry, Error, Result, Sink};

pub fn read(mut text: Text, sink: Sink<'_>) -> Result<()> {
    while let Some(whole) = text.next_line()? {
        let (line, statement) = (text.line(), whole.trim_start());
        if statement.is_empty() || statement.starts_with('#') {
            continue;
        }
        let (name, rest) = statement.split_once('=').ok_or_else(|| Error::at(line, "expected NAME=value"))?;
        let name = match name.split_whitespace().collect::<Vec<_>>()[..] {
            [name] | ["export", name] => name,
            _ => return Err(Error::at(line, "expected one name before =")),
        };
        let value = match rest.trim_start().split_at_checked(1) {
            Some(("\"", inner)) => quoted(&mut text, inner, '"')?,
            Some(("'", inner)) => quoted(&mut text, inner, '\'')?,
            _ => without_comment(rest).trim().to_owned(),
        };
        sink(Entry { key: name.into(), line, value: value.into_bytes() })?;
    }
    Ok(())
}

/// A comment begins with `#` after a blank.
fn without_comment(text: &str) -> &str {
    let start = text.match_indices('#').map(|(at, _)| at).find(|at| text[..*at].ends_with([' ', '\t']));
    &text[..start.unwrap_or(text.len())]
}

/// Reads up to the closing quote, which may be in a later line. Only double quotes have escapes.
fn quoted(text: &mut Text, first: &str, quote: char) -> Result<String> {
    let (first_line, mut line, mut value) = (text.line(), first.to_owned(), String::new());
    loop {
        let mut chars = line.chars();
        while let Some(char) = chars.next() {
            match char {
                '\\' if quote == '"' => match chars.next() {
                    Some('n') => value.push('\n'),
                    Some('r') => value.push('\r'),
                    Some('t') => value.push('\t'),
                    Some(escaped @ ('"' | '\\' | '$')) => value.push(escaped),
                    other => value.extend(std::iter::once('\\').chain(other)),
                },
                _ if char != quote => value.push(char),
                _ if without_comment(chars.as_str()).trim().is_empty() => return Ok(value),
                _ => return Err(Error::at(text.line(), format!("text follows the quoted value of line {first_line}"))),
            }
        }
        line = text.next_line()?.ok_or_else(|| Error::at(first_line, "the quote is never closed"))?;
    }
}

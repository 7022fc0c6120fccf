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
            [name] | ["export", name] => name.strip_prefix('\'').and_then(|it| it.strip_suffix('\'')).unwrap_or(name),
            _ => return Err(Error::at(line, "expected one name before =")),
        };
        let value = match rest.trim_start().split_at_checked(1) {
            Some(("\"", inner)) => quoted(&mut text, inner, '"')?,
            Some(("'", inner)) => quoted(&mut text, inner, '\'')?,
            Some(("`", inner)) => quoted(&mut text, inner, '`')?,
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

/// Whether this rest of a line can follow a closing quote. In `"a"#b"`, it is unclear where the value ends.
fn is_end(rest: &str, quote: char) -> bool {
    let after = rest.trim_start();
    after.is_empty() || after.starts_with('#') && (after.len() < rest.len() || !rest.contains(quote))
}

/// The text after a single quote within single quotes, as shells and Python's dotenv write it. In `'C:\'` there is none.
fn after_inner_quote(text: &str) -> Option<&str> {
    let of_python = || text.strip_prefix(r"\'").filter(|rest| !is_end(rest, '\''));
    text.strip_prefix(r"'\''").or_else(|| text.strip_prefix(r#"'"'"'"#)).or_else(of_python)
}

/// Reads up to the closing quote, which may be in a later line. Only double quotes have escapes of other characters.
fn quoted(text: &mut Text, first: &str, quote: char) -> Result<String> {
    let (first_line, mut line, mut value) = (text.line(), first.to_owned(), String::new());
    loop {
        let mut chars = line.chars();
        loop {
            if let Some(rest) = after_inner_quote(chars.as_str()).filter(|_| quote == '\'') {
                value.push(quote);
                chars = rest.chars();
                continue;
            }
            let Some(char) = chars.next() else { break };
            match char {
                '\\' if quote == '"' => match chars.next() {
                    Some('n') => value.push('\n'),
                    Some('r') => value.push('\r'),
                    Some('t') => value.push('\t'),
                    Some(escaped @ ('"' | '\\' | '$')) => value.push(escaped),
                    other => value.extend(std::iter::once('\\').chain(other)),
                },
                _ if char != quote => value.push(char),
                _ if is_end(chars.as_str(), quote) => return Ok(value),
                _ => return Err(Error::at(text.line(), format!("text follows the quoted value of line {first_line}"))),
            }
        }
        line = text.next_line()?.ok_or_else(|| Error::at(first_line, "the quote is never closed"))?;
    }
}

//! Java's `.properties` files, by the rules of `java.util.Properties`. The last line with a key wins, so a file is read whole.

use std::collections::BTreeMap;

use crate::{Entry, Error, Result, Sink};

const BLANKS: [char; 3] = [' ', '\t', '\x0c'];

/// Like Java's resource bundles, this takes UTF-8 if the bytes are valid, and otherwise ISO 8859-1. Returns the number of
/// documents, which Spring separates by a comment.
pub fn read(bytes: Vec<u8>, sink: Sink<'_>) -> Result<u64> {
    // UTF-16 without a byte order mark is full of these, and would pass for other keys.
    if let Some(zero) = bytes.iter().position(|byte| *byte == 0) {
        let lines_before: u64 = bytes[..zero].iter().map(|byte| u64::from(*byte == b'\n')).sum();
        return Err(Error::at(lines_before + 1, "a zero byte; save the file as UTF-8"));
    }
    let text =
        String::from_utf8(bytes).unwrap_or_else(|error| error.as_bytes().iter().copied().map(char::from).collect());
    let text = usertext::strip_byte_order_mark(&text).replace("\r\n", "\n");
    let mut lines = (1..).zip(text.split(['\n', '\r']).map(|line| line.trim_start_matches(BLANKS)));
    let mut entries = BTreeMap::new();
    let mut documents = 1;
    while let Some((line, first)) = lines.next() {
        // After a lone backslash, the next line is still the start of a statement.
        if first.is_empty() || first == "\\" || first.starts_with(['#', '!']) {
            documents += u64::from(first[first.len().min(1)..].trim_end() == "---");
            continue;
        }
        let mut statement = first.to_owned();
        let mut last = first;
        while (last.len() - last.trim_end_matches('\\').len()) % 2 == 1 {
            statement.pop();
            last = lines.next().map_or("", |(_, next)| next);
            statement += last;
        }
        let (key, value) = split(&statement);
        entries.insert(unescaped(key, line)?, (line, unescaped(value, line)?));
    }
    entries.into_iter().try_for_each(|(key, (line, value))| sink(Entry { key, line, value }))?;
    Ok(documents)
}

/// The key ends at the first `=`, `:` or blank without a backslash before it.
fn split(statement: &str) -> (&str, &str) {
    let mut is_escaped = false;
    let is_end = |char: char| {
        let ends = !is_escaped && (matches!(char, '=' | ':') || BLANKS.contains(&char));
        is_escaped = !is_escaped && char == '\\';
        ends
    };
    let (key, rest) = statement.split_at(statement.find(is_end).unwrap_or(statement.len()));
    let rest = rest.trim_start_matches(BLANKS);
    (key, rest.strip_prefix(['=', ':']).unwrap_or(rest).trim_start_matches(BLANKS))
}

fn unescaped(text: &str, line: u64) -> Result<Vec<u8>> {
    let mut units = Vec::new();
    let mut chars = text.chars();
    while let Some(char) = chars.next() {
        let char = match (char, if char == '\\' { chars.next() } else { None }) {
            (_, Some('u')) => {
                let digits: String = chars.by_ref().take(4).filter(char::is_ascii_hexdigit).collect();
                let unit = u16::from_str_radix(&digits, 16).ok().filter(|_| digits.len() == 4);
                units.push(unit.ok_or_else(|| Error::at(line, r"\u needs four hexadecimal digits"))?);
                continue;
            }
            (_, Some('t')) => '\t',
            (_, Some('n')) => '\n',
            (_, Some('r')) => '\r',
            (_, Some('f')) => '\x0c',
            (_, Some(other)) | (other, None) => other,
        };
        units.extend_from_slice(char.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16(&units).map(String::into_bytes).map_err(|_| Error::at(line, "half of a surrogate pair"))
}

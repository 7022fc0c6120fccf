//! Makes foreign text safe for a table. It must not control the terminal, reorder its line, or push the other columns
//! away.

use gotext::quote_bytes;
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

/// The most columns that such a text takes.
const WIDTH_MAX: usize = 80;

/// The text as it is if a terminal shows it so, and otherwise in quotes, with escapes.
pub fn text(bytes: &[u8]) -> String {
    cut(&whole(bytes), WIDTH_MAX)
}

/// Like [`text`], however long it is.
pub fn whole(bytes: &[u8]) -> String {
    let quoted: String = quote_bytes(bytes).chars().map(escape_right_to_left).collect();
    let inner = &quoted[1..quoted.len() - 1];
    if inner.as_bytes() == bytes { inner.to_owned() } else { quoted }
}

/// A part of a value, to be read: quotes, backslashes and tabs stay, and what a terminal would not show is escaped.
pub fn escaped(bytes: &[u8]) -> String {
    let part = |part: &[u8]| {
        let (text, kept) = part.split_at(part.len() - usize::from(part.last().is_some_and(is_kept)));
        let quoted = quote_bytes(text);
        format!("{}{}", &quoted[1..quoted.len() - 1], String::from_utf8_lossy(kept))
    };
    bytes.split_inclusive(is_kept).map(part).collect()
}

/// Each byte as `\xNN`, for `--hex`.
pub fn hex(bytes: &[u8]) -> String {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    // Formatting each byte would take longer than receiving it.
    let escaped = |byte: &u8| [b'\\', b'x', DIGITS[usize::from(byte >> 4)], DIGITS[usize::from(byte & 15)]];
    let escapes: Vec<[u8; 4]> = bytes.iter().map(escaped).collect();
    String::from_utf8(escapes.into_flattened()).expect("invariant: the escapes are ASCII")
}

fn is_kept(byte: &u8) -> bool {
    matches!(byte, b'"' | b'\\' | b'\t')
}

/// Escapes right-to-left letters, because they would reorder the numbers beside them.
fn escape_right_to_left(char: char) -> String {
    match u32::from(char) {
        code @ (0x0590..=0x08ff | 0xfb1d..=0xfdff | 0xfe70..=0xfefe) => format!("\\u{code:04x}"),
        code @ (0x10800..=0x10fff | 0x1e800..=0x1efff) => format!("\\U{code:08x}"),
        _ => char.to_string(),
    }
}

/// The columns that a text takes in a terminal.
pub fn width(text: &str) -> usize {
    text.width()
}

/// The blanks that fill a text up to this many columns.
pub fn padding(text: &str, columns: usize) -> String {
    " ".repeat(columns.saturating_sub(width(text)))
}

/// At most this many columns of a text, with `…` in place of the rest.
pub fn cut(text: &str, columns: usize) -> String {
    if width(text) <= columns {
        return text.to_owned();
    }
    let mut used = 0;
    let fits = |char: &char| {
        used += char.width().unwrap_or(1).max(1);
        used < columns
    };
    text.chars().take_while(fits).chain(['…']).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_keeps_its_place() {
        assert_eq!(text("größe/日本".as_bytes()), "größe/日本");
        assert_eq!(text("a\u{202e}b\x1b".as_bytes()), r#""a\u202eb\x1b""#);
        assert_eq!(text("/\u{5d0}/".as_bytes()), r#""/\u05d0/""#);
        assert_eq!(escaped(b"\"a\\\"\t\x1b\xff"), "\"a\\\"\t\\x1b\\xff");
        assert_eq!(padding("日本", 5), " ");
        assert_eq!(cut("日本語", 5), "日本…");
        assert_eq!(width(&text(&[b'x'; 1000])), WIDTH_MAX);
    }
}

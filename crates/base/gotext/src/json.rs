//! Strings as Go's JSON encoders write them.

use std::fmt::Write as _;

/// The width of the vector registers that every supported CPU has.
const BLOCK_BYTES: usize = 16;

/// Appends a text as a JSON string. `also_escaped` selects characters besides those that JSON requires to be escaped;
/// they must be below U+10000.
pub fn push_json_string(out: &mut String, text: &str, also_escaped: impl Fn(char) -> bool) {
    out.reserve(text.len() + 2);
    out.push('"');
    let mut rest = text;
    while let Some((at, c)) = find(rest, |c| c < ' ' || c == '"' || c == '\\' || also_escaped(c)) {
        out.push_str(&rest[..at]);
        rest = &rest[at + c.len_utf8()..];
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            c => write!(out, "\\u{:04x}", u32::from(c)).expect("a string takes any text"),
        }
    }
    out.push_str(rest);
    out.push('"');
}

/// The first wanted character, and its offset.
fn find(text: &str, is_wanted: impl Fn(char) -> bool) -> Option<(usize, char)> {
    // Without an early exit from a block, the compiler checks all of its bytes at once.
    let is_skipped = |block: &&[u8; BLOCK_BYTES]| {
        block.iter().fold(true, |all, byte| all & byte.is_ascii() & !is_wanted((*byte).into()))
    };
    let skipped = text.as_bytes().as_chunks().0.iter().take_while(is_skipped).count() * BLOCK_BYTES;
    text[skipped..].char_indices().find(|(_, c)| is_wanted(*c)).map(|(at, c)| (skipped + at, c))
}

/// Whether JavaScript takes this character for a line break.
pub fn is_unsafe_in_script(c: char) -> bool {
    matches!(c, '\u{2028}' | '\u{2029}')
}

/// Whether Go's `encoding/json` escapes this character, so that its output can stand in a page of HTML.
pub fn is_unsafe_in_html(c: char) -> bool {
    matches!(c, '<' | '>' | '&') || is_unsafe_in_script(c)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_character_is_written_alike_wherever_it_stands() {
        let cases =
            [("\"", "\\\""), ("\n", "\\n"), ("\u{1}<", "\\u0001\\u003c"), ("é\u{2028}", "é\\u2028"), ("😀", "😀")];
        for (text, written) in cases {
            for before in 0..3 * BLOCK_BYTES {
                let (head, tail) = ("a".repeat(before), "z".repeat(2 * BLOCK_BYTES));
                let mut out = String::new();
                push_json_string(&mut out, &format!("{head}{text}{tail}{text}"), is_unsafe_in_html);
                assert_eq!(out, format!("\"{head}{written}{tail}{written}\""));
            }
        }
    }
}

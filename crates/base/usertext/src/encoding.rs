//! Turns the bytes of a file into text. They are UTF-8, unless a byte order mark at their start says that they are UTF-16,
//! as some shells of Windows write it.

use std::borrow::Cow;

use encoding_rs::{Encoding, UTF_8};

/// The text without its byte order mark. The error names the first line that is not text.
pub fn decode_text(bytes: impl AsRef<[u8]>) -> Result<String, String> {
    let (text, encoding, has_errors) = decode(bytes.as_ref());
    let line_of = |found: char| 1 + text.chars().take_while(|c| *c != found).filter(|c| *c == '\n').count();
    if has_errors {
        return Err(format!("line {}: the text is not {}", line_of(char::REPLACEMENT_CHARACTER), encoding.name()));
    }
    // Parsers take this character for the end of the file. UTF-16 without a mark is full of it.
    if text.contains('\0') {
        return Err(format!("line {}: a zero byte; save the file as UTF-8", line_of('\0')));
    }
    Ok(text.into_owned())
}

/// Like [`decode_text`], with U+FFFD in place of invalid bytes. This is only for formats whose content is ASCII, and whose
/// comments may be in any encoding.
pub fn decode_text_lossy(bytes: &[u8]) -> Cow<'_, str> {
    decode(bytes).0
}

/// Whether a stream with these first bytes needs [`decode_text`] before it can be read as UTF-8.
pub fn is_utf16(begin: &[u8]) -> bool {
    Encoding::for_bom(begin).is_some_and(|(encoding, _)| encoding != UTF_8)
}

/// For text that comes from a file in another way: line by line, or through a shell or a browser.
pub fn strip_byte_order_mark(text: &str) -> &str {
    Encoding::for_bom(text.as_bytes()).map_or(text, |(_, mark_bytes)| &text[mark_bytes..])
}

/// Returns the text, its encoding, and whether invalid bytes were replaced.
fn decode(bytes: &[u8]) -> (Cow<'_, str>, &'static Encoding, bool) {
    UTF_8.decode(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn utf16(text: &str, write: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(write).collect()
    }

    #[test]
    fn the_mark_chooses_the_encoding() {
        let (text, marked) = ("name: é\u{feff}\u{fffd}\n", "\u{feff}name: é\u{feff}\u{fffd}\n");
        for bytes in [text.into(), marked.into(), utf16(marked, u16::to_le_bytes), utf16(marked, u16::to_be_bytes)] {
            assert_eq!(is_utf16(&bytes), bytes.contains(&0), "{bytes:?}");
            assert_eq!(decode_text(bytes).as_deref(), Ok(text));
        }
        assert_eq!([text, marked].map(strip_byte_order_mark), [text; 2]);
        assert_eq!(decode_text("").as_deref(), Ok(""));
    }

    #[test]
    fn other_bytes_are_refused_with_their_line() {
        for (bytes, error) in [
            (b"a\nb\xe9\n".to_vec(), "line 2: the text is not UTF-8"),
            (b"\xff\xfea\0b".to_vec(), "line 1: the text is not UTF-16LE"),
            (b"a\n\0".to_vec(), "line 2: a zero byte; save the file as UTF-8"),
            (utf16("# a", u16::to_le_bytes), "line 1: a zero byte; save the file as UTF-8"),
        ] {
            assert_eq!(decode_text(bytes).unwrap_err(), error);
        }
    }
}

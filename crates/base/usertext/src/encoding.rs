//! Decodes files in the encodings that editors and shells write: UTF-8, or UTF-16 with or without a byte order mark.

/// U+FEFF, the byte order mark.
pub const BYTE_ORDER_MARK: char = '\u{feff}';

/// Decodes UTF-8 or UTF-16 and removes byte order marks. The error names the line of the first invalid byte.
pub fn decode_text(bytes: Vec<u8>) -> Result<String, String> {
    let text = match utf16_byte_order(&bytes) {
        Some(read) => decode_utf16(&bytes, read)?,
        None => String::from_utf8(bytes).map_err(|error| {
            let (good, rest) = error.as_bytes().split_at(error.utf8_error().valid_up_to());
            let line = 1 + good.iter().filter(|byte| **byte == b'\n').count();
            format!("line {line}: byte 0x{:02x} is not UTF-8", rest[0])
        })?,
    };
    // Concatenated files have byte order marks in the middle, too.
    Ok(if text.contains(BYTE_ORDER_MARK) { text.replace(BYTE_ORDER_MARK, "") } else { text })
}

/// Whether text with these first bytes is UTF-16.
pub fn is_utf16(begin: &[u8]) -> bool {
    utf16_byte_order(begin).is_some()
}

/// Returns the function that converts two bytes to a UTF-16 code unit, or `None` if the text is not UTF-16.
fn utf16_byte_order(begin: &[u8]) -> Option<fn([u8; 2]) -> u16> {
    match *begin {
        [0xff, 0xfe, ..] => Some(u16::from_le_bytes),
        [0xfe, 0xff, ..] => Some(u16::from_be_bytes),
        // Without a byte order mark, the first character of configuration files and scripts is ASCII, one byte of which
        // is zero in UTF-16. Text in UTF-8 has no zero bytes.
        [letter, 0, ..] if letter != 0 => Some(u16::from_le_bytes),
        [0, letter, ..] if letter != 0 => Some(u16::from_be_bytes),
        _ => None,
    }
}

fn decode_utf16(bytes: &[u8], read: fn([u8; 2]) -> u16) -> Result<String, String> {
    let (units, rest) = bytes.as_chunks();
    let text: Result<String, _> = char::decode_utf16(units.iter().map(|unit| read(*unit))).collect();
    text.ok().filter(|_| rest.is_empty()).ok_or_else(|| "the text is damaged UTF-16".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn decodes_all_encodings() {
        let text = "name: é\n";
        let units = |write: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(write).collect::<Vec<u8>>();
        let (little, big) = (units(u16::to_le_bytes), units(u16::to_be_bytes));
        for bytes in [
            text.as_bytes().to_vec(),
            [b"\xef\xbb\xbf", text.as_bytes()].concat(),
            [b"\xff\xfe", &little[..]].concat(),
            [b"\xfe\xff", &big[..]].concat(),
            little.clone(),
            big,
        ] {
            assert_eq!(is_utf16(&bytes), bytes.contains(&0), "{bytes:?}");
            assert_eq!(decode_text(bytes).as_deref(), Ok(text));
        }
        assert_eq!(decode_text("a\n\u{feff}b".into()).as_deref(), Ok("a\nb"));
        assert_eq!(decode_text(Vec::new()).as_deref(), Ok(""));
        assert_eq!(decode_text(b"a\nb\xe9\n".to_vec()).unwrap_err(), "line 2: byte 0xe9 is not UTF-8");
        assert!(decode_text(little[..3].to_vec()).is_err());
    }
}

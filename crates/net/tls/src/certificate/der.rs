//! A minimal DER reader that splits structures into elements.
//!
//! `x509-parser` does not read private keys, and returns algorithm identifiers parsed, whereas rustls compares their
//! encoded bytes.

/// The tag and content of the first element, and the remaining bytes. `None` if it is incomplete.
pub(crate) fn element(bytes: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (&tag, rest) = bytes.split_first()?;
    let (&first, rest) = rest.split_first()?;
    let (len, rest) = match first {
        0..=0x7f => (usize::from(first), rest),
        0x81..=0x84 => {
            let (digits, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
            (digits.iter().fold(0, |len, digit| len << 8 | usize::from(*digit)), rest)
        }
        _ => return None,
    };
    let (body, rest) = rest.split_at_checked(len)?;
    Some((tag, body, rest))
}

/// The content of a sequence, and the remaining bytes.
pub(crate) fn sequence(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    element(bytes).filter(|(tag, ..)| *tag == 0x30).map(|(_, body, rest)| (body, rest))
}

/// A sequence with this content.
pub(crate) fn encode_sequence(content: &[u8]) -> Vec<u8> {
    let digits = content.len().to_be_bytes();
    let length = match u8::try_from(content.len()) {
        Ok(short @ 0..=0x7f) => vec![short],
        _ => {
            let significant = &digits[content.len().leading_zeros() as usize / 8..];
            [&[0x80 | significant.len() as u8], significant].concat()
        }
    };
    [&[0x30], &length[..], content].concat()
}

/// The content of a bit string. `None` if it doesn't consist of whole bytes.
pub(crate) fn bit_string(bytes: &[u8]) -> Option<&[u8]> {
    let (tag, body, _) = element(bytes)?;
    body.split_first().filter(|(unused, _)| tag == 3 && **unused == 0).map(|(_, bits)| bits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_elements_are_parsed() {
        assert_eq!(element(&[0x30, 2, 1, 2, 9]), Some((0x30, &[1, 2][..], &[9][..])));
        let long = [&[0x04, 0x82, 0x01, 0x00][..], &[7; 256]].concat();
        assert_eq!(element(&long), Some((4, &[7; 256][..], &[][..])));
        for bad in [&[][..], &[0x30], &[0x30, 1], &[0x30, 0x80, 0, 0], &[0x30, 0x85, 0, 0, 0, 0, 0], &[0x30, 0x82, 1]] {
            assert_eq!(element(bad), None, "{bad:?}");
        }
        assert_eq!(bit_string(&[3, 2, 0, 5]), Some(&[5][..]));
        assert_eq!((bit_string(&[3, 2, 1, 4]), bit_string(&[3, 0]), bit_string(&[4, 2, 0, 5])), (None, None, None));
    }
}

//! The Huffman code of string literals (RFC 7541, appendix B).
//!
//! The code is canonical: codes of the same length are consecutive, in the order of their symbols, so the lengths alone
//! define it.

use super::Malformed;

/// The length of each symbol's code in bits. The last symbol is the end of the string, which is never encoded.
const LENGTHS: [u8; 257] = [
    13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 30, 28, 28, 28, 28, 28, 28,
    28, 28, 28, 6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6, 5, 5, 5, 6, 6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12,
    10, 13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6, 15, 5, 6,
    5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6, 6, 5, 6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28, 20, 22, 20, 20, 22, 22,
    22, 23, 22, 23, 23, 23, 23, 23, 24, 23, 24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24, 22, 21, 20,
    22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23, 21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22, 23, 22, 22, 23,
    26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25, 19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28,
    27, 27, 27, 20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23, 26, 27, 26, 26, 27, 27, 27, 27, 27, 28,
    27, 27, 27, 27, 27, 26, 30,
];
const END: u16 = 256;
const LENGTH_MIN: u32 = 5;
const LENGTH_MAX: u32 = 30;

/// The codes of one length.
#[derive(Clone, Copy)]
struct Codes {
    /// The first code after them, in the upper bits of a 32-bit word.
    end: u64,
    first: u32,
    /// The position of the first one's symbol in [`Table::symbols`].
    symbols_from: u16,
}

struct Table {
    lengths: [Codes; LENGTH_MAX as usize + 1],
    /// All symbols in the order of their codes.
    symbols: [u16; 257],
}

static TABLE: Table = table();

const fn table() -> Table {
    let mut lengths = [Codes { end: 0, first: 0, symbols_from: 0 }; LENGTH_MAX as usize + 1];
    let mut symbols = [0; 257];
    let (mut length, mut code, mut found) = (LENGTH_MIN, 0u32, 0);
    while length <= LENGTH_MAX {
        let (first, symbols_from) = (code, found as u16);
        let mut symbol = 0;
        while symbol < LENGTHS.len() {
            if LENGTHS[symbol] as u32 == length {
                symbols[found] = symbol as u16;
                found += 1;
                code += 1;
            }
            symbol += 1;
        }
        lengths[length as usize] = Codes { end: (code as u64) << (32 - length), first, symbols_from };
        code <<= 1;
        length += 1;
    }
    assert!(found == LENGTHS.len());
    Table { lengths, symbols }
}

/// Appends the decoded string.
pub(super) fn decode(encoded: &[u8], out: &mut Vec<u8>) -> Result<(), Malformed> {
    // The next bits, from the highest one down, and how many there are.
    let (mut bits, mut count) = (0u64, 0);
    let mut rest = encoded.iter();
    loop {
        while count <= 56 {
            let Some(byte) = rest.next() else { break };
            bits |= u64::from(*byte) << (56 - count);
            count += 8;
        }
        // With the padding, which must look like the beginning of the last code.
        let word = bits >> 32 | if count < 32 { (1 << (32 - count)) - 1 } else { 0 };
        let length = (LENGTH_MIN..=LENGTH_MAX).find(|length| word < TABLE.lengths[*length as usize].end);
        let Some(length) = length.filter(|length| *length <= count) else {
            let is_padding = count < 8 && word == u64::from(u32::MAX);
            return if is_padding { Ok(()) } else { Err(Malformed) };
        };
        let codes = TABLE.lengths[length as usize];
        let code = (word >> (32 - length)) as u32;
        match TABLE.symbols[codes.symbols_from as usize + (code - codes.first) as usize] {
            END => return Err(Malformed),
            symbol => out.push(symbol as u8),
        }
        bits <<= length;
        count -= length;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(encoded: &[u8]) -> Result<String, Malformed> {
        let mut out = Vec::new();
        decode(encoded, &mut out).map(|()| out.into_iter().map(char::from).collect())
    }

    fn encode(text: &[u8]) -> Vec<u8> {
        let mut bits = String::new();
        for byte in text {
            let length = u32::from(LENGTHS[usize::from(*byte)]);
            let codes = TABLE.lengths[length as usize];
            let place = TABLE.symbols[codes.symbols_from as usize..].iter().position(|s| *s == u16::from(*byte));
            let code = codes.first as usize + place.expect("a symbol of this length");
            bits.push_str(&format!("{code:0width$b}", width = length as usize));
        }
        while !bits.len().is_multiple_of(8) {
            bits.push('1');
        }
        (0..bits.len() / 8).map(|byte| u8::from_str_radix(&bits[byte * 8..][..8], 2).expect("bits")).collect()
    }

    #[test]
    fn the_examples_of_the_standard() {
        let www = [0xf1, 0xe3, 0xc2, 0xe5, 0xf2, 0x3a, 0x6b, 0xa0, 0xab, 0x90, 0xf4, 0xff];
        assert_eq!(decoded(&www).as_deref(), Ok("www.example.com"));
        assert_eq!(decoded(&[0xa8, 0xeb, 0x10, 0x64, 0x9c, 0xbf]).as_deref(), Ok("no-cache"));
        assert_eq!(decoded(&[0x64, 0x02]).as_deref(), Ok("302"));
        assert_eq!(decoded(&[]).as_deref(), Ok(""));
    }

    #[test]
    fn every_byte_decodes() {
        let all: Vec<u8> = (0..=255).collect();
        for text in (1..=9).flat_map(|size| all.chunks(size)).chain([&all[..]]) {
            let mut out = Vec::new();
            assert_eq!(decode(&encode(text), &mut out), Ok(()), "{text:?}");
            assert_eq!(out, text);
        }
    }

    #[test]
    fn wrong_padding_is_refused() {
        for wrong in [&[0xff][..], &[0x1f, 0xff], &[0x18], &[0xff; 4], &[0xff, 0xff, 0xff, 0xfc]] {
            assert_eq!(decoded(wrong), Err(Malformed), "{wrong:x?}");
        }
        assert_eq!(decoded(&[0x1f]).as_deref(), Ok("a"));
    }
}

//! PEM files: base64 between `-----BEGIN X-----` and `-----END X-----`, among other text.
//!
//! Like Go's `encoding/pem`, this skips a malformed block, for which the `pem` crate rejects the whole file.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";

/// A block with its label.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    pub label: String,
    pub bytes: Vec<u8>,
}

/// All valid blocks of a file.
pub fn blocks(file: &[u8]) -> Vec<Block> {
    let text = String::from_utf8_lossy(file);
    let mut lines = text.lines().map(str::trim);
    let mut blocks = Vec::new();
    while let Some(line) = lines.next() {
        let Some(label) = line.strip_prefix(BEGIN).and_then(|rest| rest.strip_suffix(DASHES)) else { continue };
        let body: String =
            lines.by_ref().take_while(|line| !line.starts_with(END)).filter(|l| !l.contains(':')).collect();
        if let Ok(bytes) = STANDARD.decode(body) {
            blocks.push(Block { label: label.to_owned(), bytes });
        }
    }
    blocks
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_are_found_among_text() {
        let file = b"subject: x\r\n-----BEGIN A-----\r\nHead: er\r\n\r\nAQ\r\nID\r\n-----END A-----\nmore\n\
                     -----BEGIN B B-----\n!\n-----END B B-----\n-----BEGIN C-----\n-----END C-----\n-----BEGIN D-----\nAQID";
        let found: Vec<(String, Vec<u8>)> = blocks(file).into_iter().map(|b| (b.label, b.bytes)).collect();
        let block = |label: &str, bytes: &[u8]| (label.to_owned(), bytes.to_vec());
        assert_eq!(found, [block("A", &[1, 2, 3]), block("C", &[]), block("D", &[1, 2, 3])]);
        assert_eq!(blocks(&[0xff, 0, 1]), []);
    }
}

//! The hashes between lines. A line is `{"seq":N,MEMBERS,"prev":"P","hash":"H"}`. H is the SHA-256 of the bytes before
//! `,"hash"`, and P is the H of the line before, or zeros. So each line can be checked alone, and against its
//! predecessor.

use aws_lc_rs::digest::{SHA256, digest};

const SEQ: &[u8] = b"{\"seq\":";
const PREV: &[u8] = b",\"prev\":\"";
const HASH: &[u8] = b",\"hash\":\"";
const END: &[u8] = b"\"}";
const DIGITS: usize = 64;

/// A SHA-256 in hexadecimal digits.
pub(crate) type Hash = [u8; DIGITS];

/// The number and the hash of the last line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Chain {
    pub(crate) seq: u64,
    pub(crate) hash: Hash,
}

impl Default for Chain {
    fn default() -> Chain {
        Chain { seq: 0, hash: [b'0'; DIGITS] }
    }
}

/// How an existing log continues.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resumed {
    /// `None` if the text has no line of a chain.
    pub chain: Option<Chain>,
    /// Whether the log ends in the middle of a line, so that a line break must be written first.
    pub needs_line_break: bool,
    /// The hash of that line, if it is incomplete.
    pub torn: Option<String>,
}

impl Chain {
    pub fn seq(&self) -> u64 {
        self.seq
    }

    pub fn hash(&self) -> String {
        String::from_utf8_lossy(&self.hash).into_owned()
    }

    /// Appends the next line, which has these JSON members, and a line break.
    pub fn append(&mut self, members: &str, out: &mut Vec<u8>) {
        self.seq = self.seq.saturating_add(1);
        let (begin, seq) = (out.len(), self.seq.to_string());
        for part in [SEQ, seq.as_bytes(), b",", members.as_bytes(), PREV, &self.hash, b"\""] {
            out.extend_from_slice(part);
        }
        self.hash = hash_of(&out[begin..]);
        for part in [HASH, &self.hash, END, b"\n"] {
            out.extend_from_slice(part);
        }
    }

    /// Finds the last line in the end of a log. That line is not checked: a damaged log must not prevent a start, and
    /// stays damaged for the [`Verifier`](crate::Verifier).
    pub fn resume(tail: &[u8]) -> Resumed {
        let mut lines = tail.rsplit(|byte| *byte == b'\n').peekable();
        let unfinished = lines.peek().copied().unwrap_or_default();
        let torn = is_torn(unfinished).then(|| String::from_utf8_lossy(&hash_of(unfinished)).into_owned());
        let chain = lines.find_map(Line::parse).map(|line| line.chain);
        Resumed { chain, needs_line_break: !unfinished.is_empty(), torn }
    }
}

/// Whether text after the last line break is the beginning of a line. A whole line with a wrong last byte is not.
pub(crate) fn is_torn(text: &[u8]) -> bool {
    text.split_last().is_some_and(|(_, before)| Line::parse(text).is_none() && Line::parse(before).is_none())
}

/// What a line claims about itself.
pub(crate) struct Line<'a> {
    pub chain: Chain,
    pub prev: Hash,
    hashed: &'a [u8],
}

impl Line<'_> {
    /// `text` is without its line break.
    pub fn parse(text: &[u8]) -> Option<Line<'_>> {
        let (rest, hash) = text.strip_suffix(END)?.split_last_chunk::<DIGITS>()?;
        let hashed = rest.strip_suffix(HASH)?;
        let (rest, prev) = hashed.strip_suffix(b"\"")?.split_last_chunk::<DIGITS>()?;
        let digits = rest.strip_suffix(PREV)?.strip_prefix(SEQ)?.split(|byte| *byte == b',').next()?;
        let seq = std::str::from_utf8(digits).ok()?.parse().ok()?;
        let is_hex = hash.iter().all(u8::is_ascii_hexdigit);
        is_hex.then_some(Line { chain: Chain { seq, hash: *hash }, prev: *prev, hashed })
    }

    pub fn is_intact(&self) -> bool {
        hash_of(self.hashed) == self.chain.hash
    }
}

/// The line without the header that syslog has added; `None` if the start of the line is missing.
pub(crate) fn from_its_beginning(text: &[u8]) -> Option<&[u8]> {
    text.windows(SEQ.len()).position(|window| window == SEQ).map(|begin| &text[begin..])
}

pub(crate) fn hash_of(bytes: &[u8]) -> Hash {
    const HEX: &[u8; 16] = b"0123456789abcdef";
    let mut hash = [0; DIGITS];
    for (pair, byte) in hash.as_chunks_mut::<2>().0.iter_mut().zip(digest(&SHA256, bytes).as_ref()) {
        pair.copy_from_slice(&[HEX[usize::from(byte >> 4)], HEX[usize::from(byte & 15)]]);
    }
    hash
}

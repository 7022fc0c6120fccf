//! The output buffer of a connection.

use bytes::{Buf, Bytes, BytesMut};
use std::collections::VecDeque;
use std::io::IoSlice;

/// Shorter parts are copied into one buffer, which costs less than a separate slice in a vectored write.
const COPIED_BYTES_MAX: usize = 4 << 10;

const KEPT_BYTES_MAX: usize = 64 << 10;

/// The bytes to write next.
#[derive(Default)]
pub struct Output {
    /// Complete parts, before `tail`.
    parts: VecDeque<Bytes>,
    parts_bytes: usize,
    tail: BytesMut,
    copies_all: bool,
}

impl Output {
    /// With `copies_all`, everything is in one slice: better for a transport without vectored writes.
    pub(crate) fn new(copies_all: bool) -> Output {
        Output { copies_all, ..Output::default() }
    }

    /// The number of bytes.
    pub fn len(&self) -> usize {
        self.parts_bytes + self.tail.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The buffer to which small parts are appended.
    pub(crate) fn tail(&mut self) -> &mut BytesMut {
        &mut self.tail
    }

    /// Appends a part without copying it if it is long.
    pub(crate) fn push(&mut self, part: Bytes) {
        if self.copies_all || part.len() <= COPIED_BYTES_MAX {
            self.tail.extend_from_slice(&part);
            return;
        }
        self.parts_bytes += self.tail.len() + part.len();
        if !self.tail.is_empty() {
            self.parts.push_back(self.tail.split().freeze());
        }
        self.parts.push_back(part);
    }

    /// Fills `slices` with the first parts. Returns how many there are.
    pub fn slices<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        let tail = (!self.tail.is_empty()).then_some(&self.tail[..]);
        let parts = self.parts.iter().map(|part| &part[..]).chain(tail);
        parts.zip(slices).map(|(part, slice)| *slice = IoSlice::new(part)).count()
    }

    /// The first part; empty only if there is nothing to write.
    pub fn first(&self) -> &[u8] {
        self.parts.front().map_or(&self.tail, |part| part)
    }

    /// Removes the first bytes, which were written.
    pub fn advance(&mut self, mut written: usize) {
        assert!(written <= self.len(), "{written} bytes written of {}", self.len());
        while let Some(part) = self.parts.front_mut() {
            let taken = written.min(part.len());
            self.parts_bytes -= taken;
            written -= taken;
            if taken < part.len() {
                part.advance(taken);
                return;
            }
            self.parts.pop_front();
        }
        if written == self.tail.len() {
            // Keeps the whole buffer for the next bytes, unless an idle connection would then hold much.
            self.tail.clear();
            if !self.copies_all && self.tail.try_reclaim(KEPT_BYTES_MAX) {
                self.tail = BytesMut::new();
            }
        } else {
            self.tail.advance(written);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bytes_keep_their_order_whatever_is_copied() {
        for copies_all in [false, true] {
            let mut output = Output::new(copies_all);
            let mut expected = Vec::new();
            for (number, length) in [3, 5000, 1, 4096, 9000, 2].into_iter().enumerate() {
                let part = vec![number as u8; length];
                expected.extend_from_slice(&part);
                output.push(part.into());
            }
            assert_eq!(output.len(), expected.len());
            let mut written = Vec::new();
            for step in (1..).map(|n| n * 7 % 3000) {
                let mut slices = [IoSlice::new(&[]); 2];
                let count = output.slices(&mut slices);
                assert!(count > 0 && slices[0][..] == *output.first());
                let bytes: Vec<u8> = slices[..count].iter().flat_map(|slice| slice.to_vec()).take(step).collect();
                written.extend_from_slice(&bytes);
                output.advance(bytes.len());
                if output.is_empty() {
                    break;
                }
            }
            assert!(written == expected);
        }
    }
}

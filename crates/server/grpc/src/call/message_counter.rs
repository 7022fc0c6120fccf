//! Counts the messages in the bytes of a gRPC body.

use crate::framing::{PREFIX_BYTES, Prefix};

/// Finds message boundaries in the bytes of a body.
#[derive(Debug, Default)]
pub struct MessageCounter {
    prefix: [u8; PREFIX_BYTES],
    prefix_len: usize,
    /// The bytes of the current message that are still missing.
    left: usize,
    length: usize,
    /// At least one message has begun.
    has_begun: bool,
}

impl MessageCounter {
    /// How many bytes of an incomplete message have arrived. Before the first message this is 0, not `None`, because
    /// the call waits for it.
    pub fn partial_len(&self) -> Option<usize> {
        let is_incomplete = self.left > 0 || self.prefix_len > 0 || !self.has_begun;
        is_incomplete.then(|| self.length - self.left)
    }

    /// Takes the next bytes. Returns how many messages begin in them, and the total length of those messages.
    pub fn count(&mut self, mut data: &[u8]) -> (u64, u64) {
        let mut messages = 0;
        let mut bytes = 0;
        loop {
            let passed = self.left.min(data.len());
            self.left -= passed;
            data = &data[passed..];
            if data.is_empty() {
                return (messages, bytes);
            }
            self.length = 0;
            let taken = (PREFIX_BYTES - self.prefix_len).min(data.len());
            self.prefix[self.prefix_len..self.prefix_len + taken].copy_from_slice(&data[..taken]);
            self.prefix_len += taken;
            data = &data[taken..];
            if let Some(Prefix { length, .. }) = Prefix::parse(&self.prefix[..self.prefix_len]) {
                self.prefix_len = 0;
                self.left = length;
                self.length = length;
                self.has_begun = true;
                messages += 1;
                bytes += length as u64;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(length: u32) -> Vec<u8> {
        let mut bytes = vec![0];
        bytes.extend_from_slice(&length.to_be_bytes());
        bytes.extend(std::iter::repeat_n(7, length as usize));
        bytes
    }

    #[test]
    fn messages_are_counted_regardless_of_how_the_body_is_split() {
        let bytes: Vec<u8> = [3, 0, 300, 5].into_iter().flat_map(message).collect();
        for size in [1, 2, 4, 5, 6, 7, 100, 1000] {
            let mut counter = MessageCounter::default();
            let parts = bytes.chunks(size).map(|part| counter.count(part));
            let sum = parts.fold((0, 0), |sum, part| (sum.0 + part.0, sum.1 + part.1));
            assert_eq!(sum, (4, 308), "in parts of {size}");
        }
    }

    #[test]
    fn the_length_of_a_partial_message_is_known() {
        let mut counter = MessageCounter::default();
        assert_eq!(counter.partial_len(), Some(0), "the first message is expected");
        let bytes = [message(300), message(2)].concat();
        let mut seen = Vec::new();
        for (from, to) in [(0, 3), (3, 5), (5, 105), (105, 305), (305, 308), (308, 311), (311, 312)] {
            counter.count(&bytes[from..to]);
            seen.push(counter.partial_len());
        }
        assert_eq!(seen, [Some(0), Some(0), Some(100), None, Some(0), Some(1), None]);
    }
}

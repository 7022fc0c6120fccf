//! A buffer for received bytes, from which decoders take frames.

use bytes::{Buf, Bytes, BytesMut};

/// Received bytes that were not taken yet. If a method returns `None`, the next call must be the same one, after more
/// bytes were added.
#[derive(Debug, Default)]
pub(crate) struct InputBuffer {
    /// The start of an incomplete frame. Shorter than the requested length.
    partial: BytesMut,
    chunk: Bytes,
}

impl InputBuffer {
    /// Adds received bytes.
    pub fn push(&mut self, chunk: Bytes) {
        if self.chunk.is_empty() {
            self.chunk = chunk;
        } else {
            let mut joined = BytesMut::from(&self.chunk[..]);
            joined.extend_from_slice(&chunk);
            self.chunk = joined.freeze();
        }
    }

    /// Whether no frame is incomplete.
    pub fn is_empty(&self) -> bool {
        self.partial.is_empty() && self.chunk.is_empty()
    }

    /// Takes the next `len` bytes. Copies them only if they arrived in several chunks.
    pub fn take(&mut self, len: usize) -> Option<Bytes> {
        if self.partial.is_empty() && self.chunk.len() >= len {
            return Some(self.chunk.split_to(len));
        }
        let missing = len.saturating_sub(self.partial.len());
        let part = self.chunk.split_to(missing.min(self.chunk.len()));
        self.partial.extend_from_slice(&part);
        (self.partial.len() >= len).then(|| self.partial.split_to(len).freeze())
    }

    /// Takes a big-endian number.
    pub fn take_u64(&mut self) -> Option<u64> {
        if self.partial.is_empty() && self.chunk.len() >= 8 {
            return Some(self.chunk.get_u64());
        }
        self.take(8).map(|mut bytes| bytes.get_u64())
    }

    /// Takes a byte.
    pub fn take_u8(&mut self) -> Option<u8> {
        if self.partial.is_empty() && !self.chunk.is_empty() {
            return Some(self.chunk.get_u8());
        }
        self.take(1).map(|mut byte| byte.get_u8())
    }

    /// Takes all bytes. There must be no incomplete frame.
    pub fn take_rest(&mut self) -> Bytes {
        debug_assert!(self.partial.is_empty(), "a frame is incomplete");
        std::mem::take(&mut self.chunk)
    }

    /// The memory reserved for an incomplete frame.
    #[cfg(test)]
    pub fn partial_capacity(&self) -> usize {
        self.partial.capacity()
    }
}

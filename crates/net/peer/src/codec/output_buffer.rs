//! A buffer for encoded messages.

use std::collections::VecDeque;

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, int32, uint64};
use proto::raftpb::{Entry, Message};

/// Entry data of at least this size are not copied.
const SHARED_BYTES_MIN: usize = 16 << 10;
/// The capacity that is reserved at a time.
const BUFFER_BYTES: usize = 32 << 10;
/// The field number of `Message.entries`. Its key takes one byte.
const ENTRIES_FIELD: u32 = 7;
/// The field number of `Entry.data`.
const DATA_FIELD: u32 = 4;
/// Four keys, each with a number.
const ENTRY_HEAD_BYTES_MAX: usize = 4 * 11;

/// Encoded bytes. Large values are shared with the entries instead of copied, and form parts of their own.
#[derive(Debug, Default)]
pub(crate) struct OutputBuffer {
    buffer: BytesMut,
    parts: VecDeque<Bytes>,
}

impl OutputBuffer {
    /// The buffer for the next bytes.
    pub fn buffer(&mut self) -> &mut BytesMut {
        if self.buffer.capacity() - self.buffer.len() < 1024 {
            self.buffer.reserve(BUFFER_BYTES);
        }
        &mut self.buffer
    }

    /// Makes all bytes available to [`OutputBuffer::next_part`].
    pub fn finish(&mut self) {
        if !self.buffer.is_empty() {
            self.parts.push_back(self.buffer.split().freeze());
        }
    }

    /// The next part to write.
    pub fn next_part(&mut self) -> Option<Bytes> {
        self.parts.pop_front()
    }

    fn put_shared(&mut self, bytes: &Bytes) {
        if bytes.len() < SHARED_BYTES_MIN {
            self.buffer.put_slice(bytes);
        } else {
            self.finish();
            self.parts.push_back(bytes.clone());
        }
    }

    /// Appends an entry with a length prefix of eight bytes. Returns the length.
    pub fn put_framed_entry(&mut self, entry: &Entry) -> u64 {
        let len = entry.encoded_len() as u64;
        self.buffer().put_u64(len);
        self.put_entry(entry);
        len
    }

    /// Appends a message with a length prefix of eight bytes. Returns the length.
    pub fn put_framed_message(&mut self, mut message: Message) -> u64 {
        let entries = std::mem::take(&mut message.entries);
        let lens = entries.iter().map(|entry| entry.encoded_len());
        let framed = |len: usize| 1 + encoded_len_varint(len as u64) + len;
        let head_len = message.encoded_len();
        let len = head_len + lens.map(framed).sum::<usize>();
        let buffer = self.buffer();
        buffer.put_u64(len as u64);
        // Protobuf allows any order of fields. The entries come last because their data may be shared.
        proto::encode(&message, head_len, buffer);
        for entry in &entries {
            let buffer = self.buffer();
            encode_key(ENTRIES_FIELD, WireType::LengthDelimited, buffer);
            encode_varint(entry.encoded_len() as u64, buffer);
            self.put_entry(entry);
        }
        len as u64
    }

    fn put_entry(&mut self, entry: &Entry) {
        // On the stack, since the buffer would check its capacity at each byte.
        let mut head = [0; ENTRY_HEAD_BYTES_MAX];
        let buffer = &mut &mut head[..];
        if entry.entry_type != 0 {
            int32::encode(1, &entry.entry_type, buffer);
        }
        if entry.term != 0 {
            uint64::encode(2, &entry.term, buffer);
        }
        if entry.index != 0 {
            uint64::encode(3, &entry.index, buffer);
        }
        if !entry.data.is_empty() {
            encode_key(DATA_FIELD, WireType::LengthDelimited, buffer);
            encode_varint(entry.data.len() as u64, buffer);
        }
        let head_len = ENTRY_HEAD_BYTES_MAX - buffer.len();
        self.buffer().put_slice(&head[..head_len]);
        self.put_shared(&entry.data);
    }
}

//! Decoding of a single message.

use bytes::{Buf, Bytes};
use prost::Message as _;
use prost::encoding::decode_varint;
use proto::raftpb::Message;

use super::CodecError;

/// Fields are counted only in frames of at least this size.
const COUNTED_FRAME_BYTES_MIN: usize = 1 << 20;
/// The lowest average size of a field. An entry of etcd takes at least ten bytes, and about sixty in memory.
const BYTES_PER_FIELD_MIN: usize = 8;

/// Decodes a message. Copies its data, because entries are kept for long and would otherwise keep the whole receive
/// buffer. Refuses large frames of tiny fields: an empty entry takes two bytes in the frame, but many times as much in
/// memory.
pub(crate) fn decode(frame: Bytes) -> Result<Message, CodecError> {
    if frame.len() >= COUNTED_FRAME_BYTES_MIN && count_fields(&frame) > frame.len() / BYTES_PER_FIELD_MIN {
        return Err(CodecError::TooLarge(frame.len() as u64));
    }
    Ok(Message::decode(&frame[..])?)
}

/// Counts the top-level fields up to the first invalid one, at which the decoder stops too.
fn count_fields(mut frame: &[u8]) -> usize {
    const FIXED64_BYTES: usize = 8;
    const FIXED32_BYTES: usize = 4;
    let mut count = 0;
    while let Ok(key) = decode_varint(&mut frame) {
        let skipped = match key & 7 {
            0 => decode_varint(&mut frame).map(|_| 0).ok(),
            1 => Some(FIXED64_BYTES),
            2 => decode_varint(&mut frame).ok().and_then(|len| usize::try_from(len).ok()),
            5 => Some(FIXED32_BYTES),
            _ => None,
        };
        let Some(skipped) = skipped.filter(|skipped| *skipped <= frame.len()) else { break };
        frame.advance(skipped);
        count += 1;
    }
    count
}

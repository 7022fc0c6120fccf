//! The message stream, and the message that precedes a database.

use bytes::{BufMut, Bytes, BytesMut};
use prost::Message as _;
use proto::raftpb::{Message, MessageType};

use super::{CodecError, Decoded, FRAME_BYTES_MAX, InputBuffer, OutputBuffer, SNAPSHOT_MESSAGE_BYTES_MAX, decode};

/// Encodes a message for a message stream and returns its size.
pub(crate) fn encode_message(message: Message, out: &mut OutputBuffer) -> u64 {
    out.put_framed_message(message)
}

/// Encodes a link heartbeat for a message stream, in the form that 3.7 sends, and returns its size.
pub(crate) fn encode_link_heartbeat(out: &mut OutputBuffer) -> u64 {
    let message = Message { msg_type: MessageType::MsgHeartbeat.into(), ..Message::default() };
    out.put_framed_message(message)
}

/// Decodes a message stream.
#[derive(Debug, Default)]
pub(crate) struct MessageDecoder {
    /// The length of the incomplete message.
    len: Option<u64>,
}

impl MessageDecoder {
    /// Returns the next message, or `None` if it is incomplete.
    pub fn next(&mut self, input: &mut InputBuffer) -> Result<Option<Decoded>, CodecError> {
        let Some(frame) = next_frame(&mut self.len, input, FRAME_BYTES_MAX)? else { return Ok(None) };
        let bytes = frame.len() as u64;
        Ok(Some(Decoded::new(decode(frame)?, bytes)))
    }
}

/// Encodes the message that precedes a database.
pub(crate) fn encode_snapshot_message(message: &Message) -> Bytes {
    let len = message.encoded_len();
    let mut buffer = BytesMut::with_capacity(8 + len);
    buffer.put_u64(len as u64);
    message.encode_raw(&mut buffer);
    buffer.freeze()
}

/// Decodes the message that precedes a database. Leaves the database in the input.
#[derive(Debug, Default)]
pub(crate) struct SnapshotMessageDecoder {
    len: Option<u64>,
}

impl SnapshotMessageDecoder {
    /// Returns the message, or `None` if it is incomplete.
    pub fn next(&mut self, input: &mut InputBuffer) -> Result<Option<Message>, CodecError> {
        let Some(frame) = next_frame(&mut self.len, input, SNAPSHOT_MESSAGE_BYTES_MAX)? else { return Ok(None) };
        Ok(Some(decode(frame)?))
    }
}

/// Returns the next frame without its length prefix, or `None` if it is incomplete. `len` keeps the length between
/// calls.
pub(super) fn next_frame(
    len: &mut Option<u64>,
    input: &mut InputBuffer,
    max: u64,
) -> Result<Option<Bytes>, CodecError> {
    let wanted = match *len {
        Some(len) => len,
        None => match input.take_u64() {
            Some(len) => len,
            None => return Ok(None),
        },
    };
    if wanted > max {
        return Err(CodecError::TooLarge(wanted));
    }
    *len = Some(wanted);
    let frame = usize::try_from(wanted).ok().and_then(|wanted| input.take(wanted));
    if frame.is_some() {
        *len = None;
    }
    Ok(frame)
}

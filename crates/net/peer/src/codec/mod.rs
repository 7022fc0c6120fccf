//! The encoding of streams, posted messages and snapshots. Does no I/O.
//!
//! ```text
//! message stream   u64 BE length | raftpb.Message
//! msgappv2 stream  0
//!                  1 | u64 BE n | n × (u64 BE length | raftpb.Entry) | u64 BE commit
//!                  2 | u64 BE length | raftpb.Message
//! snapshot         u64 BE length | raftpb.Message | database until the end of the body
//! ```
//!
//! Decoders accept chunks of any size and reserve no memory for bytes that have not arrived.

mod append;
mod decode;
mod input_buffer;
mod message;
mod output_buffer;
#[cfg(test)]
mod tests;
mod validate;

pub(crate) use append::{AppendDecoder, AppendEncoder};
pub(crate) use decode::decode;
pub(crate) use input_buffer::InputBuffer;
pub(crate) use message::{
    MessageDecoder, SnapshotMessageDecoder, encode_link_heartbeat, encode_message, encode_snapshot_message,
};
pub(crate) use output_buffer::OutputBuffer;
pub(crate) use validate::{InvalidMessage, clear_local_fields, validate};

use proto::raftpb::{Message, MessageType};

/// The largest message on a stream.
pub(crate) const FRAME_BYTES_MAX: u64 = 512 << 20;
/// The largest message that precedes a database: the limit of protobuf. The message contains the v2 store, in which
/// members up to 3.5 have keys. etcd 3.6 and later have no such keys and accept 64 MiB.
pub(crate) const SNAPSHOT_MESSAGE_BYTES_MAX: u64 = i32::MAX as u64;

/// A violation of the protocol. The connection is unusable after it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CodecError {
    #[error("a message of {0} bytes is too large")]
    TooLarge(u64),
    #[error("invalid message: {0}")]
    Malformed(#[from] prost::DecodeError),
    #[error("unknown message kind {0}")]
    UnknownKind(u8),
}

/// The content of a stream.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Decoded {
    /// A heartbeat of the stream itself, not of raft.
    LinkHeartbeat {
        bytes: u64,
    },
    Message {
        message: Message,
        bytes: u64,
    },
}

/// Whether this is a link heartbeat. Releases differ in the other fields.
fn is_link_heartbeat(message: &Message) -> bool {
    message.msg_type == MessageType::MsgHeartbeat as i32 && message.from == 0 && message.to == 0
}

impl Decoded {
    fn new(message: Message, bytes: u64) -> Decoded {
        if is_link_heartbeat(&message) { Decoded::LinkHeartbeat { bytes } } else { Decoded::Message { message, bytes } }
    }
}

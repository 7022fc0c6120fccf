//! The msgappv2 stream. Both ends remember the term and index of the last entry, so that most appends don't contain
//! them.

use bytes::BufMut;
use prost::Message as _;
use proto::raftpb::{Entry, Message, MessageType};

use super::message::next_frame;
use super::{CodecError, Decoded, FRAME_BYTES_MAX, InputBuffer, OutputBuffer, decode};

const LINK_HEARTBEAT: u8 = 0;
const APP_ENTRIES: u8 = 1;
const APP: u8 = 2;
/// Counted for each entry in addition to its encoded size, so that the limit also holds for many empty entries.
const ENTRY_OVERHEAD_BYTES: u64 = 64;

/// Encodes a msgappv2 stream.
#[derive(Debug, Default)]
pub(crate) struct AppendEncoder {
    term: u64,
    index: u64,
}

impl AppendEncoder {
    /// Encodes a `MsgApp` and returns its size.
    pub fn encode(&mut self, message: Message, out: &mut OutputBuffer) -> u64 {
        let follows = message.index == self.index && message.log_term == self.term && message.log_term == message.term;
        let entries = message.entries.iter().zip(self.index.saturating_add(1)..);
        // The compact form has no terms or indexes, so it is only possible for consecutive entries of the leader's own
        // term.
        if follows && self.term != 0 && entries.clone().all(|(entry, index)| entry.index == index) {
            return self.encode_entries(&message, out);
        }
        self.term = message.term;
        self.index = message.entries.last().map_or(message.index, |last| last.index);
        out.buffer().put_u8(APP);
        out.put_framed_message(message)
    }

    fn encode_entries(&mut self, message: &Message, out: &mut OutputBuffer) -> u64 {
        let buffer = out.buffer();
        buffer.put_u8(APP_ENTRIES);
        buffer.put_u64(message.entries.len() as u64);
        let mut bytes = 16;
        for entry in &message.entries {
            bytes += out.put_framed_entry(entry) + 8;
        }
        out.buffer().put_u64(message.commit);
        self.index += message.entries.len() as u64;
        bytes
    }

    /// Encodes a link heartbeat and returns its size.
    pub fn encode_link_heartbeat(out: &mut OutputBuffer) -> u64 {
        out.buffer().put_u8(LINK_HEARTBEAT);
        1
    }
}

/// Decodes a msgappv2 stream.
#[derive(Debug)]
pub(crate) struct AppendDecoder {
    local: u64,
    remote: u64,
    term: u64,
    index: u64,
    stage: DecodeStage,
    len: Option<u64>,
}

/// The next part to read.
#[derive(Debug)]
enum DecodeStage {
    Kind,
    App,
    Count,
    Entries { left: u64, entries: Vec<Entry>, bytes: u64 },
    Commit { entries: Vec<Entry>, bytes: u64 },
}

impl AppendDecoder {
    /// Creates a decoder for a stream from `remote` to this member.
    pub fn new(local: u64, remote: u64) -> AppendDecoder {
        AppendDecoder { local, remote, term: 0, index: 0, stage: DecodeStage::Kind, len: None }
    }

    /// Returns the next message, or `None` if it is incomplete. After an error, the stream is unusable.
    pub fn next(&mut self, input: &mut InputBuffer) -> Result<Option<Decoded>, CodecError> {
        loop {
            match &mut self.stage {
                DecodeStage::Kind => match input.take_u8() {
                    None => return Ok(None),
                    Some(LINK_HEARTBEAT) => return Ok(Some(Decoded::LinkHeartbeat { bytes: 1 })),
                    Some(APP_ENTRIES) => self.stage = DecodeStage::Count,
                    Some(APP) => self.stage = DecodeStage::App,
                    Some(other) => return Err(CodecError::UnknownKind(other)),
                },
                DecodeStage::App => {
                    let Some(frame) = next_frame(&mut self.len, input, FRAME_BYTES_MAX)? else { return Ok(None) };
                    let bytes = frame.len() as u64;
                    let message = decode(frame)?;
                    self.term = message.term;
                    self.index = message.entries.last().map_or(message.index, |last| last.index);
                    self.stage = DecodeStage::Kind;
                    return Ok(Some(Decoded::new(message, bytes)));
                }
                DecodeStage::Count => {
                    let Some(left) = input.take_u64() else { return Ok(None) };
                    self.stage = DecodeStage::Entries { left, entries: Vec::new(), bytes: 16 };
                }
                DecodeStage::Entries { left: 0, entries, bytes } => {
                    self.stage = DecodeStage::Commit { entries: std::mem::take(entries), bytes: *bytes };
                }
                DecodeStage::Entries { left, entries, bytes } => {
                    let total = entries.len() as u64 * ENTRY_OVERHEAD_BYTES + *bytes;
                    let max = FRAME_BYTES_MAX.checked_sub(total).ok_or(CodecError::TooLarge(total))?;
                    let Some(frame) = next_frame(&mut self.len, input, max)? else { return Ok(None) };
                    *bytes += frame.len() as u64 + 8;
                    *left -= 1;
                    // Copied for the same reason as in `decode`.
                    entries.push(Entry::decode(&frame[..])?);
                }
                DecodeStage::Commit { .. } => {
                    let Some(commit) = input.take_u64() else { return Ok(None) };
                    return Ok(Some(self.message(commit)));
                }
            }
        }
    }

    /// Builds the message from the entries and the commit index.
    fn message(&mut self, commit: u64) -> Decoded {
        let DecodeStage::Commit { entries, bytes } = std::mem::replace(&mut self.stage, DecodeStage::Kind) else {
            unreachable!("called when the commit index is read")
        };
        let index = self.index;
        // An overflow implies entries with invalid indexes. `validate` refuses them.
        self.index = index.saturating_add(entries.len() as u64);
        let message = Message {
            msg_type: MessageType::MsgApp.into(),
            from: self.remote,
            to: self.local,
            term: self.term,
            log_term: self.term,
            index,
            entries,
            commit,
            ..Message::default()
        };
        Decoded::Message { message, bytes }
    }
}

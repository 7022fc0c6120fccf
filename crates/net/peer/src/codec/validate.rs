//! Checks of received messages before they reach raft. Raft does all further checks itself.

use proto::raftpb::{Message, MessageType};

/// The reason why a message is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidMessage {
    #[error("members don't send each other type {0}")]
    Type(i32),
    #[error("it is for member {0:x}")]
    To(u64),
    #[error("it claims to be from member {0:x}")]
    From(u64),
    #[error("it is this member's own request, which can come back when the leader changes")]
    Returned,
    #[error("a snapshot must come with its database")]
    Snapshot,
    #[error("its entries have gaps")]
    Gap,
}

/// Checks a message to this member, and removes its local fields. `remote` is the sender, or `None` if the request
/// doesn't name it.
pub(crate) fn validate(mut message: Message, local: u64, remote: Option<u64>) -> Result<Message, InvalidMessage> {
    let kind = match MessageType::try_from(message.msg_type) {
        Ok(kind) => kind,
        Err(_) => return Err(InvalidMessage::Type(message.msg_type)),
    };
    match kind {
        local if local.is_local() => return Err(InvalidMessage::Type(message.msg_type)),
        // No release sends it.
        MessageType::MsgForgetLeader => return Err(InvalidMessage::Type(message.msg_type)),
        MessageType::MsgSnap => return Err(InvalidMessage::Snapshot),
        // Followers forward these with the ID of the original sender.
        MessageType::MsgProp | MessageType::MsgReadIndex | MessageType::MsgTransferLeader => {
            if message.from == local {
                return Err(InvalidMessage::Returned);
            }
        }
        // All others are sent by the member in `from`.
        _ => {
            if remote.is_some_and(|remote| remote != message.from) || message.from == 0 {
                return Err(InvalidMessage::From(message.from));
            }
        }
    }
    if message.to != local {
        return Err(InvalidMessage::To(message.to));
    }
    if message.from == local {
        return Err(InvalidMessage::From(message.from));
    }
    let mut next = message.index;
    let mut follows = |index: u64| {
        next = next.wrapping_add(1);
        index == next && index != 0
    };
    if kind == MessageType::MsgApp && !message.entries.iter().all(|entry| follows(entry.index)) {
        return Err(InvalidMessage::Gap);
    }
    clear_local_fields(&mut message);
    Ok(message)
}

/// Clears the fields that raft uses only within a member.
pub(crate) fn clear_local_fields(message: &mut Message) {
    message.vote = 0;
    message.responses.clear();
}

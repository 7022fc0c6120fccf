//! Converts a large response to Range to JSON in parts, so that it is never in memory as a whole. Each part is a message
//! of some keys, and the parts' arrays of keys are joined.

use super::responses::{Responses, to_json};
use bytes::Bytes;
use futures_util::{Stream, stream};
use prost::encoding::decode_varint;
use protojson::Escape;
use tonic::Status;

/// A response up to this size is converted at once, and has a `Content-Length`.
pub const WHOLE_BYTES_MAX: usize = 1 << 20;
const PART_BYTES: usize = 256 << 10;
/// The tags of the fields `header` and `kvs`. All others follow the keys.
const HEADER_TAG: u8 = 0x0a;
const KVS_TAG: u8 = 0x12;
const KVS_BEGIN: &[u8] = br#"{"kvs":["#;
const KVS_END: &[u8] = b"]}";

/// The JSON of a message of `len` bytes whose prefix was read. An error ends the connection, since the status has been
/// sent.
pub fn parts(responses: Responses, len: usize) -> impl Stream<Item = Result<Bytes, Status>> + Send {
    stream::try_unfold((responses, len), move |(mut responses, unread)| async move {
        if unread == 0 {
            return Ok(None);
        }
        let wire = next_part(&mut responses, unread).await?;
        let (is_first, unread) = (unread == len, unread - wire.len());
        let mut json = Bytes::from(to_json(responses.message, wire, Escape::Minimal).await?);
        if !is_first {
            json = [b",", json.strip_prefix(KVS_BEGIN).ok_or_else(unexpected)?].concat().into();
        }
        if unread == 0 {
            // A call may still fail after its message.
            responses.next().await?;
        } else {
            json.truncate(json.strip_suffix(KVS_END).ok_or_else(unexpected)?.len());
        }
        Ok(Some((json, (responses, unread))))
    })
}

fn unexpected() -> Status {
    Status::internal("invariant: each part of a range has keys")
}

async fn next_part(responses: &mut Responses, unread: usize) -> Result<Bytes, Status> {
    loop {
        let buffer = &mut responses.buffer;
        let end = match buffer.len() {
            len if len >= unread => Some(unread),
            PART_BYTES.. => last_boundary(buffer),
            _ => None,
        };
        if let Some(end) = end {
            return Ok(buffer.split_to(end).freeze());
        }
        if !responses.read_more().await? {
            return Err(Status::internal("a call has ended within its response"));
        }
    }
}

/// The last position between two keys.
fn last_boundary(wire: &[u8]) -> Option<usize> {
    let (mut rest, mut boundary) = (wire, None);
    while let Some((&tag, mut field)) = rest.split_first().filter(|(tag, _)| [HEADER_TAG, KVS_TAG].contains(tag))
        && let Ok(len) = decode_varint(&mut field)
        && let Some(after) = field.get(len as usize..)
    {
        if tag == KVS_TAG && after.first() == Some(&KVS_TAG) {
            boundary = Some(wire.len() - after.len());
        }
        rest = after;
    }
    boundary
}

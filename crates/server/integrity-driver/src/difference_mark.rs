//! The file that keeps [`integrity::lasting_facts`] for the next process: their message, and its CRC-32C.

use prost::Message;
use proto::quoratepb::IntegrityFacts;

/// Empty if there is nothing to keep.
pub(crate) fn encode(own: &IntegrityFacts) -> Vec<u8> {
    let Some(message) = integrity::lasting_facts(own).map(|facts| facts.encode_to_vec()) else { return Vec::new() };
    [&message[..], &crc32c::crc32c(&message).to_le_bytes()].concat()
}

/// `None` if the content is damaged, or of another member.
pub(crate) fn decode(content: &[u8], own_id: u64) -> Option<IntegrityFacts> {
    let (message, crc) = content.split_last_chunk()?;
    let facts = IntegrityFacts::decode(message).ok()?;
    (crc32c::crc32c(message) == u32::from_le_bytes(*crc) && facts.id == own_id).then_some(facts)
}

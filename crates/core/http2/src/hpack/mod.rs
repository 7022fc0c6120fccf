//! Header compression (RFC 7541).

mod decoder;
mod encoder;
mod field;
mod huffman;
mod repeated;

pub(crate) use decoder::Decoder;
pub(crate) use encoder::Encoder;
pub(crate) use field::{Field, Name};
pub(crate) use repeated::RepeatedBlocks;

/// The size of a dynamic table unless the other side sets another one, and the largest that this side keeps.
pub(crate) const TABLE_BYTES: usize = 4096;
/// The overhead of an entry in the size of the table.
const ENTRY_OVERHEAD_BYTES: usize = 32;

/// A header block that violates the format. The tables of both sides may differ from then on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Malformed;

//! What failing disks do to a file.

use rng::Rng;

pub const PAGE_BYTES: usize = 4096;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    FlippedBit,
    ZeroedPage,
    /// A page was written to the place of another one.
    MisplacedWrite,
    /// A page still has what it had earlier.
    LostWrite,
    Truncation,
}

pub const KINDS: [Kind; 5] =
    [Kind::FlippedBit, Kind::ZeroedPage, Kind::MisplacedWrite, Kind::LostWrite, Kind::Truncation];

/// Damages the content of a file, at a place before its final zeros. `earlier` is an older content of the same file.
pub fn spoil(content: &mut Vec<u8>, earlier: &[u8], kind: Kind, seed: u64) {
    let mut rng = Rng(seed);
    let Some(last) = content.iter().rposition(|byte| *byte != 0) else { return };
    let offset = rng.between_usize(0, last);
    let start = offset / PAGE_BYTES * PAGE_BYTES;
    let page_of = |bytes: &[u8], start: usize| bytes.iter().skip(start).take(PAGE_BYTES).copied().collect::<Vec<u8>>();
    let replacement = match kind {
        Kind::FlippedBit => return content[offset] ^= 1 << rng.between_usize(0, 7),
        Kind::Truncation => return content.truncate(offset),
        Kind::ZeroedPage => Vec::new(),
        Kind::MisplacedWrite => page_of(content, rng.between_usize(0, last / PAGE_BYTES) * PAGE_BYTES),
        Kind::LostWrite => page_of(earlier, start),
    };
    for (position, byte) in content[start..].iter_mut().take(PAGE_BYTES).enumerate() {
        *byte = replacement.get(position).copied().unwrap_or(0);
    }
}

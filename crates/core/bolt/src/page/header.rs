//! The header of a page, the constants of the format, and access to numbers.

use bytes::BufMut;

pub(crate) const HEADER: usize = 16;
pub(crate) const ELEMENT: usize = 16;
/// Size of root id and sequence number, which precede the page of an inline bucket.
pub(crate) const BUCKET_HEADER: usize = 16;

pub(crate) const BRANCH: u16 = 0x01;
pub(crate) const LEAF: u16 = 0x02;
pub(crate) const META: u16 = 0x04;
pub(crate) const FREE_LIST: u16 = 0x10;

/// Leaf element flag: the value is a bucket.
pub(crate) const BUCKET_VALUE: u32 = 1;

/// Reads `N` bytes at `at` with a single bounds check. The caller guarantees that they exist.
fn chunk_at<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    *bytes[at..].first_chunk().expect("`Page::decode` has checked that elements are inside the page")
}

pub(crate) fn u16_at(bytes: &[u8], at: usize) -> u16 {
    u16::from_le_bytes(chunk_at(bytes, at))
}

pub(crate) fn u32_at(bytes: &[u8], at: usize) -> u32 {
    u32::from_le_bytes(chunk_at(bytes, at))
}

pub(crate) fn u64_at(bytes: &[u8], at: usize) -> u64 {
    u64::from_le_bytes(chunk_at(bytes, at))
}

/// The first 16 bytes of every page.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) id: u64,
    pub(crate) flags: u16,
    pub(crate) count: u16,
    /// The number of additional pages that belong to this one.
    pub(crate) overflow: u32,
}

impl Header {
    /// Requires at least [`HEADER`] bytes.
    pub(crate) fn decode(bytes: &[u8]) -> Header {
        Header { id: u64_at(bytes, 0), flags: u16_at(bytes, 8), count: u16_at(bytes, 10), overflow: u32_at(bytes, 12) }
    }

    pub(crate) fn encode(&self, to: &mut impl BufMut) {
        to.put_u64_le(self.id);
        to.put_u16_le(self.flags);
        to.put_u16_le(self.count);
        to.put_u32_le(self.overflow);
    }

    /// The total number of pages, including this one.
    pub(crate) fn pages(&self) -> u64 {
        u64::from(self.overflow) + 1
    }
}

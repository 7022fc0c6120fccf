//! A hook that lets the owner of a database record the free pages elsewhere, commit by commit.

use std::ops::Range;

use bytes::Bytes;

use super::plan::Plan;
use crate::open::stamped_fingerprint;
use crate::page::Meta;

/// Is called for each commit before its meta page is written, so also for a commit that a crash then prevents.
pub trait Journal: Send + Sync {
    /// Returns the stamp for the meta page, or 0 for none. If it is a checksum of all that the journal says, then no
    /// other commit, of this file or another one, has the same fingerprint.
    fn record(&self, commit: &PlannedCommit<'_>) -> u32;
}

/// The free pages after a commit are those before it, without the written ones and those from the high-water mark on,
/// and with the freed ones.
pub struct PlannedCommit<'a>(pub(super) &'a Plan);

impl PlannedCommit<'_> {
    /// In ascending order.
    pub fn written(&self) -> impl ExactSizeIterator<Item = Range<u64>> {
        let page_size = self.0.meta.page_size as usize;
        self.0.images.iter().map(move |(id, image)| *id..id + (image.len() / page_size) as u64)
    }

    /// In ascending order.
    pub fn freed(&self) -> &[u64] {
        &self.0.freed
    }

    pub fn high_water(&self) -> u64 {
        self.0.meta.high_water
    }

    /// What [`crate::LockedFile::fingerprint`] will return if the commit gets this stamp, which must not be 0.
    pub fn fingerprint(&self, stamp: u32) -> Bytes {
        stamped_fingerprint(&Meta { stamp, ..self.0.meta })
    }
}

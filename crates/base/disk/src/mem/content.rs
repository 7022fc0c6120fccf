//! The content of a file: as seen by programs, as durably stored, and the unsynced changes in between.
//!
//! After a power failure, each 512-byte sector has the content of *some* moment since the last sync; the writes to a
//! sector are never reordered. The same applies to the length of the file.

use std::collections::{BTreeMap, BTreeSet};

use rng::Rng;

use super::sparse::{Sparse, touched};

/// The size of an atomic disk write.
pub const SECTOR: u64 = 512;

/// An unsynced change.
#[derive(Clone)]
enum Change {
    Write { offset: u64, data: Vec<u8> },
    Resize { len: u64 },
}

#[derive(Clone, Default)]
pub(super) struct Content {
    pub(super) now: Sparse,
    durable: Sparse,
    pending: Vec<Change>,
    /// Whether a sync has failed, so that clean pages may contain data that were never written.
    failed: bool,
}

impl Content {
    pub(super) fn write(&mut self, offset: u64, data: &[u8]) {
        let end = offset + data.len() as u64;
        if end > self.now.len() {
            self.now.set_len(end);
        }
        self.now.write(offset, data);
        self.pending.push(Change::Write { offset, data: data.to_vec() });
    }

    /// Whether the file already contains these bytes.
    pub(super) fn holds(&self, offset: u64, data: &[u8]) -> bool {
        let mut found = vec![0; data.len()];
        self.now.read(offset, &mut found) == data.len() && found == data
    }

    pub(super) fn resize(&mut self, len: u64) {
        if len != self.now.len() {
            self.now.set_len(len);
            self.pending.push(Change::Resize { len });
        }
    }

    /// Makes all changes durable.
    pub(super) fn sync(&mut self) {
        let mut dirty = BTreeSet::new();
        for change in self.pending.drain(..) {
            match change {
                Change::Write { offset, data } => dirty.extend(touched(offset, data.len())),
                Change::Resize { len } => self.durable.set_len(len),
            }
        }
        self.durable.set_len(self.now.len());
        for number in dirty {
            self.durable.adopt(&self.now, number);
        }
    }

    /// Simulates a failed sync: any part of the changes may have been written, and later syncs do not retry the rest,
    /// because the kernel considers the pages clean.
    pub(super) fn fail_sync(&mut self, rng: &mut Rng) {
        self.durable = self.survivor(rng);
        self.failed |= !self.pending.is_empty();
        self.pending.clear();
    }

    /// Drops clean pages, as the kernel may do at any time, so that changes lost in a failed sync are no longer
    /// visible. Keeps pages that wait for a sync. Returns whether the visible content has changed.
    pub(super) fn evict(&mut self) -> bool {
        if !std::mem::take(&mut self.failed) {
            return false;
        }
        let mut dirty = BTreeSet::new();
        for change in &self.pending {
            if let Change::Write { offset, data } = change {
                dirty.extend(touched(*offset, data.len()));
            }
        }
        let mut now = self.durable.clone();
        // The length is not part of the page cache.
        now.set_len(self.now.len());
        dirty.into_iter().for_each(|number| now.adopt(&self.now, number));
        self.now = now;
        true
    }

    /// Reduces the content to what survives a power failure.
    pub(super) fn lose_power(&mut self, rng: &mut Rng) {
        self.durable = self.survivor(rng);
        self.now = self.durable.clone();
        self.failed = false;
        self.pending.clear();
    }

    /// Flips bits both on the disk and in memory, like a failing medium.
    pub(super) fn corrupt(&mut self, offset: u64, xor: u8) {
        for state in [&mut self.now, &mut self.durable] {
            let mut byte = [0];
            if state.read(offset, &mut byte) == 1 {
                state.write(offset, &[byte[0] ^ xor]);
            }
        }
    }

    fn survivor(&self, rng: &mut Rng) -> Sparse {
        let mut survivor = self.durable.clone();
        if self.pending.is_empty() {
            return survivor;
        }
        let mut sectors = Sectors::draw(self.pending.len(), rng);
        // Changes of length before this position are durable.
        let lengths_kept = sectors.common(rng);
        // Writes at or after this offset went to blocks that do not belong to the durable file.
        let mut unknown_from = u64::MAX;
        let mut len_seen = self.durable.len();
        for (position, change) in self.pending.iter().enumerate() {
            let kept = position < lengths_kept;
            match change {
                Change::Resize { len } if kept => survivor.set_len(*len),
                Change::Resize { len } if *len < len_seen => unknown_from = unknown_from.min(*len),
                Change::Resize { .. } => {}
                Change::Write { offset, data } => {
                    let end = offset + data.len() as u64;
                    if kept && end > survivor.len() {
                        survivor.set_len(end);
                    }
                    let visible = survivor.len().min(unknown_from);
                    sectors.write(&mut survivor, position, *offset, data, visible, rng);
                }
            }
            len_seen = match change {
                Change::Resize { len } => *len,
                Change::Write { offset, data } => len_seen.max(offset + data.len() as u64),
            };
        }
        survivor
    }
}

/// How many of the changes reached each sector before the power failure.
enum Sectors {
    /// The same number for all sectors: none, all, or some of the first ones.
    Together { moment: usize },
    /// A separate number for each sector.
    Apart { changes: usize, moments: BTreeMap<u64, usize> },
}

impl Sectors {
    fn draw(changes: usize, rng: &mut Rng) -> Sectors {
        match rng.below(6) {
            0 => Sectors::Together { moment: 0 },
            1 => Sectors::Together { moment: changes },
            2 => Sectors::Together { moment: rng.below(changes as u64 + 1) as usize },
            _ => Sectors::Apart { changes, moments: BTreeMap::new() },
        }
    }

    fn common(&self, rng: &mut Rng) -> usize {
        match self {
            Sectors::Together { moment } => *moment,
            Sectors::Apart { changes, .. } => match rng.below(3) {
                0 => *changes,
                _ => rng.below(*changes as u64 + 1) as usize,
            },
        }
    }

    fn moment(&mut self, sector: u64, rng: &mut Rng) -> usize {
        match self {
            Sectors::Together { moment } => *moment,
            Sectors::Apart { changes, moments } => {
                *moments.entry(sector).or_insert_with(|| rng.below(*changes as u64 + 1) as usize)
            }
        }
    }

    /// Applies the sectors of the write at `position` that were written in time, below the offset `visible`.
    fn write(&mut self, to: &mut Sparse, position: usize, offset: u64, data: &[u8], visible: u64, rng: &mut Rng) {
        let end = (offset + data.len() as u64).min(visible);
        let mut at = offset;
        while at < end {
            let stop = ((at / SECTOR + 1) * SECTOR).min(end);
            if position < self.moment(at / SECTOR, rng) {
                to.write(at, &data[(at - offset) as usize..(stop - offset) as usize]);
            }
            at = stop;
        }
    }
}

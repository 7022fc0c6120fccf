//! The history of one key in the index: its name and its changes since the last compaction.
//!
//! A short key with few changes is packed into a byte string, which is replaced as a whole:
//!
//! ```text
//! key length | key | hidden | [origin] | change*
//! hidden   0, or 1 + the number of puts in the first change's generation that were compacted
//! origin   main revision of the first change minus the creation revision of its generation; present if hidden > 0
//! change   (main revision - previous main revision) << 2 | tombstone << 1 | has sub | [sub] | [lengths]
//! lengths  of the value and lease of a put, see `FieldLengths`
//! ```
//!
//! All numbers are encoded as in `varint`. A key with many changes keeps them in a persistent vector, so that a put
//! stays cheap. A generation runs from the creation of a key to its tombstone; versions count its puts from 1.

use std::cmp::Ordering;
use std::sync::Arc;

use crate::index::{KeyMeta, varint};
use crate::record::FieldLengths;
use crate::revision::Revision;

/// The most changes in a packed history.
const PACKED_CHANGES_MAX: usize = 48;
/// The longest key in a packed history. Packed histories are copied with their leaf of the index.
const PACKED_KEY_BYTES_MAX: usize = 512;
/// The first main revision that does not fit into a packed history, which needs two bits of the number for flags.
const PACKED_MAIN_END: i64 = 1 << 60;
/// A key's part of the nodes of the index.
const NODE_BYTES_PER_KEY: usize = 16;
/// The elements in a chunk of `imbl::Vector`.
const CHUNK_CHANGES: usize = 64;

/// One change of a key. Version 0 is a tombstone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Change {
    pub revision: Revision,
    /// Main revision at which the generation was created.
    pub created: i64,
    pub version: i64,
    /// Default for a tombstone.
    pub lengths: FieldLengths,
}

impl Change {
    pub fn is_tombstone(&self) -> bool {
        self.version == 0
    }

    /// `None` for a tombstone.
    pub fn value_len(&self) -> Option<usize> {
        self.put_lengths().map(FieldLengths::value)
    }

    /// Whether compaction at `at` keeps it, if it is the newest change by then.
    fn is_kept_at(&self, at: i64) -> bool {
        !self.is_tombstone() || self.revision.main == at
    }

    fn meta(self) -> Option<KeyMeta> {
        let Change { revision, created, version, lengths } = self;
        (!self.is_tombstone()).then_some(KeyMeta { create_revision: created, revision, version, lengths })
    }

    /// The lengths if the change is a put, as [`next_change`] takes them.
    fn put_lengths(&self) -> Option<FieldLengths> {
        (!self.is_tombstone()).then_some(self.lengths)
    }
}

/// A key with its changes, borrowed from the index or from an [`OwnedHistory`].
#[derive(Clone, Copy, Debug)]
pub enum KeyHistory<'a> {
    Packed(&'a [u8]),
    Unpacked(&'a Arc<UnpackedHistory>),
}

/// A history outside the index.
#[derive(Clone, Debug)]
pub enum OwnedHistory {
    Packed(Vec<u8>),
    Unpacked(Arc<UnpackedHistory>),
}

#[derive(Clone, Debug)]
pub struct UnpackedHistory {
    key: Arc<[u8]>,
    changes: imbl::Vector<Change>,
}

impl OwnedHistory {
    /// A key with its first known change.
    pub fn new(key: &[u8], first: Change) -> OwnedHistory {
        OwnedHistory::from_changes(key, [first].into_iter())
    }

    /// A key with at least one change, oldest first.
    pub fn from_changes(key: &[u8], changes: impl ExactSizeIterator<Item = Change> + Clone) -> OwnedHistory {
        let too_long = changes.len() > PACKED_CHANGES_MAX || key.len() > PACKED_KEY_BYTES_MAX;
        if too_long || !can_pack(changes.clone()) {
            return OwnedHistory::Unpacked(Arc::new(UnpackedHistory { key: key.into(), changes: changes.collect() }));
        }
        let mut bytes = Vec::with_capacity(key.len() + 16 + 6 * changes.len());
        varint::push(&mut bytes, key.len() as u64);
        bytes.extend_from_slice(key);
        let mut main = None;
        for change in changes {
            if main.is_none() {
                push_head(&mut bytes, change);
            }
            push_change(&mut bytes, main.unwrap_or(0), change);
            main = Some(change.revision.main);
        }
        OwnedHistory::Packed(bytes)
    }

    pub fn borrowed(&self) -> KeyHistory<'_> {
        match self {
            OwnedHistory::Packed(bytes) => KeyHistory::Packed(bytes),
            OwnedHistory::Unpacked(long) => KeyHistory::Unpacked(long),
        }
    }
}

impl<'a> KeyHistory<'a> {
    pub fn owned(self) -> OwnedHistory {
        match self {
            KeyHistory::Packed(bytes) => OwnedHistory::Packed(bytes.to_vec()),
            KeyHistory::Unpacked(long) => OwnedHistory::Unpacked(long.clone()),
        }
    }

    pub fn key(self) -> &'a [u8] {
        match self {
            KeyHistory::Packed(bytes) => {
                // Most keys are shorter than 128 bytes; this is the inner loop of every search.
                if let [length @ 0..0x80, rest @ ..] = bytes {
                    return &rest[..usize::from(*length)];
                }
                let mut rest = bytes;
                let length = varint::take(&mut rest) as usize;
                &rest[..length]
            }
            KeyHistory::Unpacked(long) => &long.key,
        }
    }

    /// An estimate of what it takes in the index.
    pub fn memory_bytes(self) -> usize {
        let own = match self {
            KeyHistory::Packed(bytes) => bytes.len(),
            KeyHistory::Unpacked(long) => long.memory_bytes(),
        };
        own + NODE_BYTES_PER_KEY
    }

    /// All changes, oldest first.
    pub fn changes(self) -> Changes<'a> {
        match self {
            KeyHistory::Packed(bytes) => Changes::Packed(PackedChanges::new(bytes)),
            KeyHistory::Unpacked(long) => Changes::Unpacked(long.changes.iter()),
        }
    }

    /// The newest change at or before main revision `at`.
    pub fn change_at(&self, at: i64) -> Option<Change> {
        match self {
            KeyHistory::Packed(bytes) => {
                PackedChanges::new(bytes).take_while(|change| change.revision.main <= at).last()
            }
            KeyHistory::Unpacked(long) => {
                // fast path: most reads are of the current revision
                if let Some(last) = long.changes.last().filter(|last| last.revision.main <= at) {
                    return Some(*last);
                }
                long.changes.get(long.position_after(at).checked_sub(1)?).copied()
            }
        }
    }

    /// The newest change.
    pub fn last(&self) -> Change {
        self.change_at(i64::MAX).expect("a key history holds at least one change")
    }

    /// The number of changes after main revision `at`.
    pub fn changes_after(&self, at: i64) -> usize {
        match self {
            KeyHistory::Packed(bytes) => PackedChanges::new(bytes).filter(|change| change.revision.main > at).count(),
            KeyHistory::Unpacked(long) => long.changes.len() - long.position_after(at),
        }
    }

    /// The key as of main revision `at`; `None` if it did not exist then.
    pub fn meta_at(&self, at: i64) -> Option<KeyMeta> {
        self.change_at(at)?.meta()
    }

    /// Appends the change that `next` derives from the newest one.
    pub fn with(&self, next: impl FnOnce(Change) -> Change) -> OwnedHistory {
        let (count, last) = self.count_and_last();
        self.append(count, last, next(last))
    }

    /// The number of changes and the newest one, from one pass over a packed history.
    fn count_and_last(&self) -> (usize, Change) {
        let (count, last) = match self {
            KeyHistory::Packed(block) => {
                PackedChanges::new(block).fold((0, None), |(count, _), change| (count + 1, Some(change)))
            }
            KeyHistory::Unpacked(long) => (long.changes.len(), long.changes.last().copied()),
        };
        (count, last.expect("a key history holds at least one change"))
    }

    fn append(&self, count: usize, last: Change, change: Change) -> OwnedHistory {
        match self {
            KeyHistory::Packed(block) => {
                // A packed history can only hold changes that follow from the one before by the rules of a generation.
                // A damaged or foreign file may contain others, which need the unpacked form.
                let expressible = can_pack([last, change].into_iter());
                if count >= PACKED_CHANGES_MAX || !expressible {
                    let mut changes: imbl::Vector<Change> = PackedChanges::new(block).collect();
                    changes.push_back(change);
                    return OwnedHistory::Unpacked(Arc::new(UnpackedHistory { key: self.key().into(), changes }));
                }
                let mut bytes = Vec::with_capacity(block.len() + 8);
                bytes.extend_from_slice(block);
                push_change(&mut bytes, last.revision.main, change);
                OwnedHistory::Packed(bytes)
            }
            KeyHistory::Unpacked(long) => {
                let mut changes = long.changes.clone();
                changes.push_back(change);
                OwnedHistory::Unpacked(Arc::new(UnpackedHistory { key: long.key.clone(), changes }))
            }
        }
    }

    /// The change that compaction at `at` keeps: the newest at or before `at`, unless it is a tombstone older than
    /// `at`.
    pub fn kept_at(&self, at: i64) -> Option<Change> {
        self.change_at(at).filter(|change| change.is_kept_at(at))
    }

    /// The numbers of changes that compaction at `at` drops and leaves.
    pub fn count_compacted(&self, at: i64) -> (usize, usize) {
        let (older, len, newest_older) = match self {
            KeyHistory::Packed(bytes) => {
                PackedChanges::new(bytes).fold((0, 0, None), |(older, len, newest), change| {
                    if change.revision.main <= at {
                        (older + 1, len + 1, Some(change))
                    } else {
                        (older, len + 1, newest)
                    }
                })
            }
            KeyHistory::Unpacked(long) => (long.position_after(at), long.changes.len(), self.change_at(at)),
        };
        let dropped = older - usize::from(newest_older.is_some_and(|change| change.is_kept_at(at)));
        (dropped, len - dropped)
    }

    /// What compaction at `at` leaves: [`KeyHistory::kept_at`] and everything newer.
    pub fn compacted(&self, at: i64) -> CompactOutcome {
        let (drop, left) = self.count_compacted(at);
        match (self, left) {
            _ if drop == 0 => CompactOutcome::Unchanged,
            (_, 0) => CompactOutcome::Removed,
            (KeyHistory::Unpacked(long), rest) if rest > PACKED_CHANGES_MAX => {
                let changes = long.changes.clone().split_off(drop);
                CompactOutcome::Shortened(OwnedHistory::Unpacked(Arc::new(UnpackedHistory {
                    key: long.key.clone(),
                    changes,
                })))
            }
            (_, _) => {
                let rest: Vec<Change> = self.changes().skip(drop).collect();
                CompactOutcome::Shortened(OwnedHistory::from_changes(self.key(), rest.into_iter()))
            }
        }
    }
}

/// The result of [`KeyHistory::compacted`].
#[derive(Debug)]
pub enum CompactOutcome {
    Unchanged,
    Shortened(OwnedHistory),
    Removed,
}

/// Whether a packed history can hold these changes: each must follow from the one before by the rules of a generation.
fn can_pack(mut changes: impl Iterator<Item = Change>) -> bool {
    let Some(mut before) = changes.next() else { return true };
    let fits = |change: &Change| (0..PACKED_MAIN_END).contains(&change.revision.main);
    fits(&before)
        && changes.all(|change| {
            let expected = next_change(before, change.revision, change.put_lengths());
            before = change;
            fits(&change) && change == expected
        })
}

/// The put (`Some`) or tombstone (`None`) after `last`, by the rules of a generation.
pub fn next_change(last: Change, revision: Revision, put: Option<FieldLengths>) -> Change {
    let (created, version) = match (put, last.is_tombstone()) {
        (None, _) => (last.created, 0),
        (Some(_), true) => (revision.main, 1),
        (Some(_), false) => (last.created, last.version.wrapping_add(1)),
    };
    Change { revision, created, version, lengths: put.unwrap_or_default() }
}

impl UnpackedHistory {
    /// The vector holds one change in place, and up to a chunk in one allocation. Beyond that it has four chunks as buffers.
    fn memory_bytes(&self) -> usize {
        let places = match self.changes.len() {
            0..=1 => 0,
            2..=CHUNK_CHANGES => CHUNK_CHANGES,
            len => len + 3 * CHUNK_CHANGES,
        };
        size_of::<UnpackedHistory>() + self.key.len() + places * size_of::<Change>()
    }

    /// The number of changes at or before main revision `at`.
    fn position_after(&self, at: i64) -> usize {
        let order = |change: &Change| if change.revision.main <= at { Ordering::Less } else { Ordering::Greater };
        match self.changes.binary_search_by(order) {
            Ok(position) | Err(position) => position,
        }
    }
}

fn push_head(bytes: &mut Vec<u8>, first: Change) {
    let hidden = first.version.max(1) - 1;
    let origin = first.revision.main.wrapping_sub(first.created);
    // If a tombstone is the first change, the versions of its generation are gone and nothing reads its origin.
    if first.is_tombstone() || (hidden == 0 && origin == 0) {
        bytes.push(0);
        return;
    }
    varint::push(bytes, hidden as u64 + 1);
    varint::push(bytes, origin as u64);
}

fn push_change(bytes: &mut Vec<u8>, main_before: i64, change: Change) {
    let sub = change.revision.sub;
    let distance = (change.revision.main - main_before) as u64;
    varint::push(bytes, distance << 2 | u64::from(change.is_tombstone()) << 1 | u64::from(sub != 0));
    if sub != 0 {
        varint::push(bytes, sub as u64);
    }
    if let Some(lengths) = change.put_lengths() {
        varint::push(bytes, lengths.0);
    }
}

/// See [`KeyHistory::changes`].
pub enum Changes<'a> {
    Packed(PackedChanges<'a>),
    Unpacked(imbl::vector::Iter<'a, Change, imbl::shared_ptr::DefaultSharedPtr>),
}

impl Iterator for Changes<'_> {
    type Item = Change;

    fn next(&mut self) -> Option<Change> {
        match self {
            Changes::Packed(changes) => changes.next(),
            Changes::Unpacked(changes) => changes.next().copied(),
        }
    }
}

/// Decodes the changes of a packed history.
pub struct PackedChanges<'a> {
    bytes: &'a [u8],
    before: Option<Change>,
    hidden: u64,
    origin: u64,
}

impl<'a> PackedChanges<'a> {
    fn new(block: &'a [u8]) -> PackedChanges<'a> {
        let mut bytes = block;
        let length = varint::take(&mut bytes) as usize;
        bytes = &bytes[length..];
        let head = varint::take(&mut bytes);
        let (hidden, origin) = if head == 0 { (0, 0) } else { (head - 1, varint::take(&mut bytes)) };
        PackedChanges { bytes, before: None, hidden, origin }
    }
}

impl Iterator for PackedChanges<'_> {
    type Item = Change;

    #[inline(always)]
    fn next(&mut self) -> Option<Change> {
        if self.bytes.is_empty() {
            return None;
        }
        let head = varint::take(&mut self.bytes);
        let (distance, tombstone) = ((head >> 2) as i64, head & 2 != 0);
        let sub = if head & 1 != 0 { varint::take(&mut self.bytes) as i64 } else { 0 };
        let put = (!tombstone).then(|| FieldLengths(varint::take(&mut self.bytes)));
        let change = match self.before {
            Some(before) => next_change(before, Revision { main: before.revision.main + distance, sub }, put),
            None => Change {
                revision: Revision { main: distance, sub },
                created: distance.wrapping_sub(self.origin as i64),
                version: if tombstone { 0 } else { self.hidden as i64 + 1 },
                lengths: put.unwrap_or_default(),
            },
        };
        self.before = Some(change);
        Some(change)
    }
}

//! Consecutive changes of one key, packed into bytes. A run can be decoded without the changes before it.
//!
//! ```text
//! run      main | version | [origin] | change*
//! main     main revision of the first change
//! version  of the first change; 0 if that creates the key, and at least 1 otherwise
//! origin   `main` minus the creation revision of the first change's generation; present if version > 0
//! change   (main revision - previous main revision) << 2 | tombstone << 1 | has sub | [sub] | [lengths]
//! lengths  of the value and lease of a put, see `FieldLengths`
//! ```
//!
//! All numbers are encoded as in `varint`. A generation runs from the creation of a key to its tombstone; versions count its puts
//! from 1.

use super::{KeyMeta, varint};
use crate::record::FieldLengths;
use crate::revision::Revision;

/// The first distance between main revisions that leaves no room for the flags.
const DISTANCE_END: i64 = 1 << 60;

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

    /// The put (`Some`) or tombstone (`None`) after this change, by the rules of a generation.
    pub(super) fn next(self, revision: Revision, put: Option<FieldLengths>) -> Change {
        let (created, version) = match (put, self.is_tombstone()) {
            (None, _) => (self.created, 0),
            (Some(_), true) => (revision.main, 1),
            (Some(_), false) => (self.created, self.version.wrapping_add(1)),
        };
        Change { revision, created, version, lengths: put.unwrap_or_default() }
    }

    /// Whether it can stand after `last` in a run. A damaged or foreign file may have changes that break the rules of a
    /// generation.
    pub(super) fn follows(self, last: Change) -> bool {
        let distance = self.revision.main.checked_sub(last.revision.main);
        distance.is_some_and(|distance| (0..DISTANCE_END).contains(&distance))
            && self == last.next(self.revision, self.put_lengths())
    }

    pub(super) fn meta(self) -> Option<KeyMeta> {
        let Change { revision, created, version, lengths } = self;
        (!self.is_tombstone()).then_some(KeyMeta { create_revision: created, revision, version, lengths })
    }

    fn put_lengths(&self) -> Option<FieldLengths> {
        (!self.is_tombstone()).then_some(self.lengths)
    }
}

/// Begins a run at the end of `bytes`.
pub(super) fn begin(bytes: &mut Vec<u8>, first: Change) {
    let main = first.revision.main;
    varint::push(bytes, main as u64);
    let (version, origin) = (if first.is_tombstone() { 1 } else { first.version }, main.wrapping_sub(first.created));
    if (version, origin) == (1, 0) {
        bytes.push(0);
    } else {
        varint::push(bytes, version as u64);
        varint::push(bytes, origin as u64);
    }
    extend(bytes, first, first);
}

/// Appends a change that [follows](Change::follows) `last` to the run at the end of `bytes`.
pub(super) fn extend(bytes: &mut Vec<u8>, last: Change, change: Change) {
    let sub = change.revision.sub;
    let distance = (change.revision.main - last.revision.main) as u64;
    varint::push(bytes, distance << 2 | u64::from(change.is_tombstone()) << 1 | u64::from(sub != 0));
    if sub != 0 {
        varint::push(bytes, sub as u64);
    }
    if let Some(lengths) = change.put_lengths() {
        varint::push(bytes, lengths.0);
    }
}

/// The main revision of a run's first change.
pub(super) fn first_main(mut run: &[u8]) -> i64 {
    varint::take(&mut run) as i64
}

/// The changes of a run, oldest first.
pub(super) struct Run<'a> {
    bytes: &'a [u8],
    /// The state after the previous change. The initial values are chosen so that the first change follows from them.
    main: i64,
    created: i64,
    version: i64,
    is_deleted: bool,
}

impl<'a> Run<'a> {
    #[inline]
    pub fn new(mut bytes: &'a [u8]) -> Run<'a> {
        let main = varint::take(&mut bytes) as i64;
        let (version, origin) = match varint::take(&mut bytes) as i64 {
            0 => (1, 0),
            version => (version, varint::take(&mut bytes) as i64),
        };
        Run { bytes, main, created: main.wrapping_sub(origin), version: version.wrapping_sub(1), is_deleted: false }
    }
}

impl Iterator for Run<'_> {
    type Item = Change;

    #[inline(always)]
    fn next(&mut self) -> Option<Change> {
        if self.bytes.is_empty() {
            return None;
        }
        let head = varint::take(&mut self.bytes);
        let is_tombstone = head & 2 != 0;
        self.main += (head >> 2) as i64;
        let sub = if head & 1 != 0 { varint::take(&mut self.bytes) as i64 } else { 0 };
        let lengths = if is_tombstone { FieldLengths::default() } else { FieldLengths(varint::take(&mut self.bytes)) };
        if self.is_deleted && !is_tombstone {
            self.created = self.main;
        }
        self.version = if is_tombstone { 0 } else { self.version.wrapping_add(1) };
        self.is_deleted = self.version == 0;
        Some(Change {
            revision: Revision { main: self.main, sub },
            created: self.created,
            version: self.version,
            lengths,
        })
    }
}

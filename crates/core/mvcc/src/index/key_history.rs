//! The history of one key in the index: its name and its changes since the last compaction.
//!
//! The changes are packed into [runs](super::run). A leaf of the index holds the key and its newest run, and each put copies that leaf:
//!
//! ```text
//! 1 + key length | key | run
//! ```
//!
//! Older runs would make these copies slow, so all copies share them in an [`Overflow`]. A long key is kept there too. The leaf
//! then has a 0 in place of the length, and no key.

use std::sync::Arc;

use super::older_runs::OlderRun;
use super::run::{self, Change, Run};
use super::{KeyMeta, varint};

/// The most changes in a run. A read or a put decodes one run.
const RUN_CHANGES_MAX: usize = 32;
/// The longest key that stands in a leaf.
const INLINE_KEY_BYTES_MAX: usize = 512;
/// A key's part of the nodes of the index.
const NODE_BYTES_PER_KEY: usize = 16;

/// A key with at least one change, borrowed from the index or from an [`OwnedHistory`].
#[derive(Clone, Copy, Debug)]
pub struct KeyHistory<'a> {
    pub(super) inline: &'a [u8],
    pub(super) overflow: Option<&'a Overflow>,
}

/// The parts of a history that are not in its leaf.
#[derive(Clone, Debug, Default)]
pub struct Overflow {
    key: Option<Arc<[u8]>>,
    older: Option<Arc<OlderRun>>,
}

impl Overflow {
    /// Whether both have the same parts. Equal copies don't count.
    pub(super) fn is_same(&self, other: &Overflow) -> bool {
        let addresses = |it: &Overflow| (it.key.as_deref().map(<[u8]>::as_ptr), it.older.as_ref().map(Arc::as_ptr));
        addresses(self) == addresses(other)
    }
}

/// A history outside the index.
#[derive(Clone, Debug)]
pub struct OwnedHistory {
    inline: Vec<u8>,
    overflow: Overflow,
}

/// The result of [`KeyHistory::compacted`].
#[derive(Debug)]
pub enum CompactOutcome {
    Unchanged,
    Shortened(OwnedHistory),
    Removed,
}

impl OwnedHistory {
    /// A key with its first known change.
    pub fn new(key: &[u8], first: Change) -> OwnedHistory {
        let mut history = OwnedHistory { inline: Vec::new(), overflow: Overflow::default() };
        if key.len() > INLINE_KEY_BYTES_MAX {
            history.overflow.key = Some(key.into());
            history.inline.push(0);
        } else {
            history.inline.reserve(key.len() + 24);
            varint::push(&mut history.inline, key.len() as u64 + 1);
            history.inline.extend_from_slice(key);
        }
        run::begin(&mut history.inline, first);
        history
    }

    /// A key with at least one change, oldest first.
    pub fn from_changes(key: &[u8], mut changes: impl Iterator<Item = Change>) -> OwnedHistory {
        let first = changes.next().expect("a key history holds at least one change");
        let mut history = OwnedHistory::new(key, first);
        changes.fold((1, first), |(run_len, last), change| (history.push(run_len, last, change), change));
        history
    }

    pub fn borrowed(&self) -> KeyHistory<'_> {
        let has_overflow = self.overflow.key.is_some() || self.overflow.older.is_some();
        KeyHistory { inline: &self.inline, overflow: has_overflow.then_some(&self.overflow) }
    }

    /// Appends a change to a newest run of `run_len` changes that ends with `last`. Returns the new length of the newest run.
    fn push(&mut self, run_len: usize, last: Change, change: Change) -> usize {
        if run_len < RUN_CHANGES_MAX && change.follows(last) {
            run::extend(&mut self.inline, last, change);
            return run_len + 1;
        }
        self.end_run(run_len);
        run::begin(&mut self.inline, change);
        1
    }

    /// Moves the newest run, which has `run_len` changes, to the older runs. The caller must then add a new run.
    fn end_run(&mut self, run_len: usize) {
        let start = self.inline.len() - self.borrowed().newest_run().len();
        self.overflow.older = Some(OlderRun::push(self.overflow.older.take(), self.inline[start..].into(), run_len));
        self.inline.truncate(start);
    }
}

impl<'a> KeyHistory<'a> {
    pub fn owned(self) -> OwnedHistory {
        // With room for one more change.
        let mut inline = Vec::with_capacity(self.inline.len() + 8);
        inline.extend_from_slice(self.inline);
        OwnedHistory { inline, overflow: self.overflow.cloned().unwrap_or_default() }
    }

    #[inline]
    pub fn key(self) -> &'a [u8] {
        // Most keys are short; this is the inner loop of every search.
        if let [length @ 1..0x80, rest @ ..] = self.inline {
            return &rest[..usize::from(*length) - 1];
        }
        self.overflow.and_then(|overflow| overflow.key.as_deref()).unwrap_or_else(|| self.split_inline().0)
    }

    /// The key, which is empty if it is in the overflow, and the newest run.
    #[inline]
    fn split_inline(self) -> (&'a [u8], &'a [u8]) {
        let mut rest = self.inline;
        let key_len = varint::take(&mut rest).saturating_sub(1);
        rest.split_at(key_len as usize)
    }

    fn newest_run(self) -> &'a [u8] {
        self.split_inline().1
    }

    fn older(self) -> Option<&'a OlderRun> {
        self.overflow?.older.as_deref()
    }

    fn older_len(self) -> usize {
        self.older().map_or(0, OlderRun::changes)
    }

    /// An estimate of what it takes in the index.
    pub fn memory_bytes(self) -> usize {
        let overflow_bytes = self.overflow.map_or(0, |Overflow { key, older }| {
            size_of::<Overflow>()
                + key.as_deref().map_or(0, <[u8]>::len)
                + older.as_deref().map_or(0, OlderRun::memory_bytes)
        });
        self.inline.len() + overflow_bytes + NODE_BYTES_PER_KEY
    }

    /// The number of changes.
    pub fn len(self) -> usize {
        self.older_len() + Run::new(self.newest_run()).count()
    }

    /// All changes, oldest first.
    pub fn changes(self) -> impl Iterator<Item = Change> + use<'a> {
        self.changes_from_position(0)
    }

    /// The changes after main revision `at`, oldest first.
    pub fn changes_since(self, at: i64) -> impl Iterator<Item = Change> + use<'a> {
        self.changes_from_position(self.up_to(at).0)
    }

    /// The changes after the oldest `position` ones, oldest first.
    pub fn changes_from_position(self, position: usize) -> impl Iterator<Item = Change> + use<'a> {
        let older = self.older_runs_from(position);
        let older = older.flat_map(move |run| run.run().skip(position.saturating_sub(run.changes_before())));
        older.chain(Run::new(self.newest_run()).skip(position.saturating_sub(self.older_len())))
    }

    /// The older runs that have changes from this position on, oldest first.
    fn older_runs_from(self, position: usize) -> impl Iterator<Item = &'a OlderRun> + use<'a> {
        let run_at = move |position| Some(self.older().filter(|all| position < all.changes())?.containing(position));
        std::iter::successors(run_at(position), move |run| run_at(run.changes()))
    }

    /// The number of changes at or before main revision `at`, and the newest of them.
    #[inline]
    fn up_to(self, at: i64) -> (usize, Option<Change>) {
        let newest = self.newest_run();
        let (before, run) = if run::first_main(newest) <= at {
            (self.older_len(), Run::new(newest))
        } else {
            let Some(older) = self.older().and_then(|older| older.newest_by(at)) else { return (0, None) };
            (older.changes_before(), older.run())
        };
        let changes = run.take_while(|change| change.revision.main <= at);
        changes.fold((before, None), |(count, _), change| (count + 1, Some(change)))
    }

    /// The newest change at or before main revision `at`.
    pub fn change_at(&self, at: i64) -> Option<Change> {
        self.up_to(at).1
    }

    /// The newest change.
    pub fn last(&self) -> Change {
        Run::new(self.newest_run()).last().expect("a run has at least one change")
    }

    /// The number of changes after main revision `at`.
    pub fn changes_after(&self, at: i64) -> usize {
        self.len() - self.up_to(at).0
    }

    /// The key as of main revision `at`; `None` if it did not exist then.
    pub fn meta_at(&self, at: i64) -> Option<KeyMeta> {
        self.change_at(at)?.meta()
    }

    /// Appends the change that `next` derives from the newest one.
    pub fn with(&self, next: impl FnOnce(Change) -> Change) -> OwnedHistory {
        let (position, last) = Run::new(self.newest_run()).enumerate().last().expect("a run has at least one change");
        let mut history = self.owned();
        history.push(position + 1, last, next(last));
        history
    }

    /// The change that compaction at `at` keeps: the newest at or before `at`, unless it is a tombstone older than
    /// `at`.
    pub fn kept_at(&self, at: i64) -> Option<Change> {
        self.change_at(at).filter(|change| is_kept(*change, at))
    }

    /// The number of changes that compaction at `at` drops. They are the oldest.
    pub fn dropped_len(&self, at: i64) -> usize {
        let (count, newest) = self.up_to(at);
        count - usize::from(newest.is_some_and(|change| is_kept(change, at)))
    }

    /// What compaction at `at` leaves: [`KeyHistory::kept_at`] and everything newer. Only the run that it cuts is
    /// repacked.
    pub fn compacted(&self, at: i64) -> CompactOutcome {
        let dropped = self.dropped_len(at);
        if dropped == 0 {
            return CompactOutcome::Unchanged;
        } else if dropped == self.len() {
            return CompactOutcome::Removed;
        }
        let mut older = self.older_runs_from(dropped);
        let Some(cut) = older.next() else {
            return CompactOutcome::Shortened(OwnedHistory::from_changes(
                self.key(),
                self.changes_from_position(dropped),
            ));
        };
        let mut history = OwnedHistory::from_changes(self.key(), cut.run().skip(dropped - cut.changes_before()));
        history.end_run(cut.changes() - dropped);
        history.overflow.older = older.fold(history.overflow.older.take(), |stack, run| Some(run.push_onto(stack)));
        history.inline.extend_from_slice(self.newest_run());
        CompactOutcome::Shortened(history)
    }
}

/// Whether compaction at `at` keeps a change that is the newest by then.
fn is_kept(change: Change, at: i64) -> bool {
    !change.is_tombstone() || change.revision.main == at
}

//! Sweeping: deleting compacted records and index entries in slices between raft entries.
//!
//! A compaction takes effect for all readers when its entry is applied; the sweep does not change the result of any
//! read. Compactions are swept one after the other and each to its end, so that the hash of a compaction depends only
//! on its revision and the previous one. A sweep first collects the dropped records from the index, then deletes
//! them in revision order, then compacts the index, and finally writes `finishedCompactRev`.
//!
//! It reads the records that it drops, for the digest. Only for etcd's hash does it read those that stay too.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::backend::file_view::LEAF_BYTES_MIN;
use crate::backend::{Bucket, MetaKey};
use crate::error::Result;
use crate::revision::{RecordKey, Revision};
use crate::store::Store;
use crate::store::damage::sweep::Survey;
use crate::store::digest::Note;
use crate::store::dropped::{self, Dropped};
use crate::view::{CompactionHash, HashKv, Image};

/// Compaction hashes that the store remembers.
const HASHES_MAX: usize = 10;
/// The number of index keys and changes that take as long to visit as one record.
const KEYS_PER_RECORD: usize = 10;
/// The same for keys that are compacted.
const COMPACTED_KEYS_PER_RECORD: usize = 4;
/// A damaged file can hold a put and a tombstone with the same revision, which slices of one record would never pass.
const SLICE_RECORDS_MIN: usize = 2;
/// Compactions waiting to be swept. Above this number, the oldest ones are merged and leave no hash.
const PENDING_COMPACTIONS_MAX: usize = 64;
/// About what a record takes in the file beyond its key and value.
const RECORD_OVERHEAD_BYTES: u64 = 64;

/// The approximate limit on the file's growth by one commit of a sweep. It is small because people compact when the
/// disk is nearly full.
const GROWTH_BYTES_MAX: usize = 512 << 10;
/// A commit that copies more holds it all in memory, and its sync delays those of the log.
const COPIED_BYTES_MAX: usize = 8 << 20;
/// This many bytes of dropped values are prefetched ahead of the sweep, because entries are not applied while a slice
/// waits for the device.
const PREFETCHED_BYTES: usize = 4 << 20;

/// The result of one slice of a sweep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SweepProgress {
    /// Nothing is left to sweep.
    Idle,
    /// More slices are needed.
    More,
    /// This slice finished the sweep of a compaction. Other compactions may wait.
    Finished { revision: i64 },
}

/// The part of the store that the next slice of a sweep works on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SweepStage {
    Records,
    /// For the compaction at this revision.
    Index {
        revision: i64,
    },
}

/// The compactions that are not swept yet.
#[derive(Default)]
pub(super) struct Sweeper {
    waiting: VecDeque<Compaction>,
    current: Option<Sweep>,
    /// Records deleted since the store was opened.
    pub(super) records: u64,
    /// The same when the last sweep ended.
    records_before: u64,
    /// The sum over the hashes of the records that the unfinished sweep has deleted.
    pub(super) swept_sum: u64,
    /// See [`crate::RecordDigest::swept_revision`].
    pub(super) finished: Option<i64>,
    /// `None` until a sweep has to do with damage.
    pub(super) survey: Option<Survey>,
    /// Whether a sweep has failed since the last one that has ended. The hash would lack the records that it has deleted.
    has_failed: bool,
    /// See [`Store::set_hashed_bytes_max`].
    hashed_bytes_max: Option<u64>,
}

#[derive(Clone, Copy)]
struct Compaction {
    revision: i64,
    /// The revision of the previous compaction.
    previous: i64,
    /// Whether to remember the hash: false if records that it covers are missing.
    remember: bool,
    /// The size of the present keys when it was applied. Unlike the size of the file, it is equal on all members.
    present_bytes: u64,
}

struct Sweep {
    compaction: Compaction,
    stage: Stage,
    dropped: Dropped,
    /// `None` once it is certain that the compaction leaves no hash.
    hash: Option<CompactionHash>,
}

enum Stage {
    /// Collects dropped records from the index.
    Gathering(dropped::Position),
    /// Deletes records from this revision on.
    Records(Revision),
    /// Compacts the index from this key on.
    Index(Bytes),
}

/// What one slice has found among the records.
#[derive(Default)]
struct SweptRecords {
    removed: Vec<RecordKey>,
    removed_sums: Note,
    removed_bytes: usize,
    /// The approximate size of the records that remain in the same leaves as removed ones.
    copied_bytes: usize,
    hash: Option<CompactionHash>,
    /// Where the next slice begins, if this one has become full.
    next: Option<Revision>,
}

impl SweptRecords {
    fn remove(&mut self, key: RecordKey, value: &Bytes) {
        self.removed.push(key);
        self.removed_sums.add(key, value);
        self.removed_bytes += value.len();
    }
}

/// The size of a slice.
#[derive(Clone, Copy)]
struct Budget {
    records: usize,
    bytes: usize,
}

impl Budget {
    fn is_spent(self, records: usize, bytes: usize) -> bool {
        records >= self.records || (records >= SLICE_RECORDS_MIN && bytes >= self.bytes)
    }
}

impl Sweeper {
    /// Resumes a compaction that an earlier process did not finish. Some of its records may be gone already.
    pub fn new(scheduled: i64, finished: i64) -> Sweeper {
        if scheduled <= finished {
            return Sweeper { finished: Some(finished), ..Sweeper::default() };
        }
        let resumed = Compaction { revision: scheduled, previous: finished, remember: false, present_bytes: 0 };
        Sweeper { waiting: VecDeque::from([resumed]), ..Sweeper::default() }
    }

    pub fn is_idle(&self) -> bool {
        self.current.is_none() && self.waiting.is_empty()
    }

    /// What the next slice will go through.
    pub fn next(&self) -> SweepStage {
        match &self.current {
            Some(Sweep { stage: Stage::Index(..), compaction, .. }) => {
                SweepStage::Index { revision: compaction.revision }
            }
            _ => SweepStage::Records,
        }
    }

    /// Adds the compaction that `image` has just got to the queue.
    pub fn schedule(&mut self, image: &Image, previous: i64) {
        let present = image.usage(b"");
        let present_bytes = present.bytes as u64 + present.keys as u64 * RECORD_OVERHEAD_BYTES;
        self.push(Compaction { revision: image.compact_revision, previous, remember: true, present_bytes });
    }

    fn push(&mut self, compaction: Compaction) {
        if self.waiting.len() >= PENDING_COMPACTIONS_MAX
            && let Some(oldest) = self.waiting.pop_front()
        {
            self.waiting[0] = Compaction { previous: oldest.previous, remember: false, ..self.waiting[0] };
        }
        self.waiting.push_back(compaction);
    }
}

impl Store {
    /// Sweeps about `budget` records or keys. Does not change the result of any read.
    pub fn sweep(&mut self, budget: usize) -> Result<SweepProgress> {
        self.sweep_within(budget, usize::MAX)
    }

    /// Like [`Store::sweep`], and also ends after about `bytes_max` bytes of records. After an error, the sweep of that
    /// compaction is abandoned, and the next compaction or start completes it.
    pub fn sweep_within(&mut self, budget: usize, bytes_max: usize) -> Result<SweepProgress> {
        assert!(self.options.loads_keys, "without the keys, a sweep would keep no record");
        if self.sweep_awaits_commit() {
            return Ok(SweepProgress::More);
        }
        self.sweep_slice(budget, bytes_max).inspect_err(|_| self.sweeper.has_failed = true)
    }

    /// A sweep computes etcd's hash of its compaction only if the present keys took at most this many bytes when that was
    /// applied, because it must read all records for it. `None`, the default, means no limit. If any slice of a sweep runs
    /// without hashing, that sweep produces no hash.
    pub fn set_hashed_bytes_max(&mut self, bytes_max: Option<u64>) {
        self.sweeper.hashed_bytes_max = bytes_max;
    }

    /// Whether the sweep should pause until its deletions are sealed, so that its later commits can reuse the pages that this one
    /// frees. It may go further if the file has room, and to keep up with heavy writes. Never true without a deletion, since an idle
    /// member would make no commit.
    pub fn has_swept_enough(&self) -> bool {
        let live = &self.image.layers.live;
        let free_bytes = self.image.layers.file.free_bytes() as usize;
        !live.swept().is_empty()
            && live.copied_bytes
                >= (free_bytes / 2).clamp(GROWTH_BYTES_MAX, COPIED_BYTES_MAX).max(4 * live.data_bytes())
    }

    fn sweep_slice(&mut self, budget: usize, bytes_max: usize) -> Result<SweepProgress> {
        let Some(mut sweep) = self.next_sweep() else { return Ok(SweepProgress::Idle) };
        let (revision, mark) = (sweep.compaction.revision, self.image.compact_revision);
        assert!(revision <= mark, "the sweep up to {revision} would delete what readers see from {mark} on");
        let is_too_large = self.sweeper.hashed_bytes_max.is_some_and(|max| sweep.compaction.present_bytes > max);
        sweep.hash.take_if(|_| is_too_large);
        self.image.swept_revision = self.image.swept_revision.max(revision);
        let budget = Budget { records: budget.max(SLICE_RECORDS_MIN), bytes: bytes_max };
        sweep.stage = match &sweep.stage {
            Stage::Gathering(from) => {
                let steps_max = budget.records.saturating_mul(KEYS_PER_RECORD);
                match sweep.dropped.gather(&self.image.index, revision, from, steps_max) {
                    Some(next) => Stage::Gathering(next),
                    None => {
                        self.survey_known_damage()?;
                        self.sweep_records(&mut sweep, Revision::default(), budget)?
                    }
                }
            }
            &Stage::Records(from) => self.sweep_records(&mut sweep, from, budget)?,
            Stage::Index(from) => {
                let keys_max = budget.records.saturating_mul(COMPACTED_KEYS_PER_RECORD);
                let Some(next) = self.image.index.compact_slice(revision, from, keys_max) else {
                    self.finish_sweep(sweep.compaction, sweep.hash);
                    return Ok(SweepProgress::Finished { revision });
                };
                Stage::Index(next.into())
            }
        };
        self.sweeper.current = Some(sweep);
        Ok(SweepProgress::More)
    }

    fn next_sweep(&mut self) -> Option<Sweep> {
        if let Some(sweep) = self.sweeper.current.take() {
            return Some(sweep);
        }
        let compaction = self.sweeper.waiting.pop_front()?;
        let hash = (compaction.remember && !self.sweeper.has_failed).then(|| CompactionHash::new(compaction.previous));
        Some(Sweep {
            compaction,
            stage: Stage::Gathering(dropped::Position::default()),
            dropped: Dropped::default(),
            hash,
        })
    }

    fn sweep_records(&mut self, sweep: &mut Sweep, from: Revision, budget: Budget) -> Result<Stage> {
        let revision = sweep.compaction.revision;
        let end = Revision::first_of(revision.saturating_add(1));
        let readable_end = self.readable_until(from);
        if from >= end {
            return Ok(Stage::Index(Bytes::new()));
        } else if from == readable_end {
            sweep.hash = None;
            return Ok(Stage::Records(self.sweep_hole(from, revision)?));
        }
        let sorted_end = sweep.dropped.advance(from, budget.records).unwrap_or(end);
        let slice_end = end.min(readable_end).min(sorted_end);
        let swept = match sweep.hash {
            Some(hash) => self.read_all(from..slice_end, &sweep.dropped, hash, budget),
            None => self.read_dropped(slice_end, &mut sweep.dropped, budget),
        };
        let swept = match swept {
            Ok(swept) => swept,
            Err(error) => return self.locate_hole(from, error).map(|()| Stage::Records(from)),
        };
        sweep.hash = swept.hash;
        self.image.layers.live.copied_bytes += swept.copied_bytes;
        self.sweeper.records += swept.removed.len() as u64;
        self.sweeper.swept_sum = self.sweeper.swept_sum.wrapping_add(swept.removed_sums.sum);
        self.note.sum = self.note.sum.wrapping_sub(swept.removed_sums.sum);
        self.note.index_sum = self.note.index_sum.wrapping_sub(swept.removed_sums.index_sum);
        self.image.layers.live.sweep(&swept.removed);
        let next = swept.next.unwrap_or(slice_end);
        Ok(if next < end { Stage::Records(next) } else { Stage::Index(Bytes::new()) })
    }

    /// Reads the dropped records before `end`, and no others.
    fn read_dropped(&self, end: Revision, dropped: &mut Dropped, budget: Budget) -> Result<SweptRecords> {
        dropped.prefetch_ahead(PREFETCHED_BYTES, |records| self.image.layers.file.prefetch(records.iter().copied()));
        let (mut swept, mut lookup) = (SweptRecords::default(), bolt::SequentialLookup::uncached());
        for (seen, key) in dropped.keys().take_while(|key| key.revision < end).enumerate() {
            if budget.is_spent(seen, swept.removed_bytes.max(lookup.leaves_bytes())) {
                swept.next = Some(key.revision);
                break;
            }
            // A sweep that was interrupted may have deleted it.
            if let Some(value) = self.image.layers.record_sequential(key, &mut lookup)? {
                swept.remove(key, &value);
            }
        }
        let changed_bytes = if swept.removed.is_empty() { 0 } else { lookup.leaves_bytes() };
        swept.copied_bytes = changed_bytes.saturating_sub(swept.removed_bytes);
        Ok(swept)
    }

    /// Reads all records of these revisions, and adds them to the hash.
    fn read_all(
        &self,
        revisions: Range<Revision>,
        dropped: &Dropped,
        mut hash: CompactionHash,
        budget: Budget,
    ) -> Result<SweptRecords> {
        let (mut swept, mut dropped) = (SweptRecords::default(), dropped.keys().peekable());
        let (mut kept_bytes, mut leaf_bytes) = (0, LEAF_BYTES_MIN);
        for (seen, record) in self.image.layers.records(revisions.start, revisions.end).enumerate() {
            let (key, value) = match record {
                Err(error) if self.is_at_next_hole(revisions.start, &error) => break,
                record => record?,
            };
            if budget.is_spent(seen, swept.removed_bytes + kept_bytes) {
                swept.next = Some(key.revision);
                break;
            }
            while dropped.next_if(|earlier| *earlier < key).is_some() {}
            let is_kept = dropped.peek() != Some(&key);
            hash.record(key, &value, is_kept)?;
            if is_kept {
                kept_bytes += value.len();
                leaf_bytes = leaf_bytes.max(value.len());
            } else {
                swept.remove(key, &value);
            }
        }
        Ok(SweptRecords { copied_bytes: kept_bytes.min(swept.removed.len() * leaf_bytes), hash: Some(hash), ..swept })
    }

    fn finish_sweep(&mut self, compaction: Compaction, hash: Option<CompactionHash>) {
        let key = Bytes::from_static(MetaKey::FinishedCompact.bytes());
        let mark = Bytes::copy_from_slice(&Revision::first_of(compaction.revision).to_bytes());
        failpoint::hit!("compactBeforeSetFinishedCompact");
        self.image.layers.live.set(Bucket::Meta, key, Some(mark));
        failpoint::hit!("compactAfterSetFinishedCompact");
        self.image.layers.live.compacted_records += self.sweeper.records - self.sweeper.records_before;
        self.sweeper.records_before = self.sweeper.records;
        self.sweeper.swept_sum = 0;
        self.sweeper.finished = Some(compaction.revision);
        self.sweeper.has_failed = false;
        if let Some(hash) = hash {
            let hash = HashKv {
                hash: hash.finish(),
                hash_revision: compaction.revision,
                compact_revision: compaction.previous,
                current_revision: 0,
                is_ambiguous: hash.is_ambiguous(),
            };
            let hashes = &self.image.compaction_hashes;
            let forgotten = (hashes.len() + 1).saturating_sub(HASHES_MAX);
            self.image.compaction_hashes = hashes.iter().skip(forgotten).copied().chain([hash]).collect::<Arc<[_]>>();
            // Until readers see the hash, they answer differently from members that have it.
            self.republish();
        }
    }
}

#[cfg(test)]
mod tests;

//! How a sweep gets past a page that it can't read.
//!
//! The index says which records of the page the compaction drops. If it keeps no put there, the whole page is removed.
//! Otherwise the remaining puts must be proven by checksums. If they aren't, the sweep fails at this page. It must not
//! continue, because it could delete a later tombstone and leave the put before it.

use bytes::Bytes;

use super::{Hole, NEVER, Proven, as_pairs, changes_within, divide, index_sum_of, read_around_holes, sum_of};
use crate::backend::record_log::Record;
use crate::error::{Error, Result};
use crate::record;
use crate::revision::{RecordKey, Revision};
use crate::store::Store;
use crate::view::KeptRevisions;

/// The result of reading the whole file. Later sweeps use it too.
pub struct Survey {
    /// In revision order.
    holes: Vec<Hole>,
    /// The part of the sum over all records that no readable record accounts for.
    hidden_sum: u64,
    /// The same for the sum that leaves out the values.
    hidden_index_sum: u64,
}

impl Store {
    /// Whether the sweep waits for the commit that replaces a damaged page.
    pub fn sweep_awaits_commit(&self) -> bool {
        self.image.layers.overlays().any(|overlay| overlay.stand_in().is_some())
    }

    /// Call this before a sweep reads its first records. The cache can hide damage from a sweep, whose commit would
    /// then fail.
    pub(in crate::store) fn survey_known_damage(&mut self) -> Result<()> {
        let tx = self.image.layers.file.tx();
        self.sweeper.survey.take_if(|survey| !survey.holes.iter().all(|hole| hole.page.is_in_use(tx)));
        let has_damage = self.note.has_excess || tx.damage().is_some_and(|damage| !damage.is_corrected);
        if has_damage && self.sweeper.survey.is_none() { self.survey() } else { Ok(()) }
    }

    /// The first revision from `from` on that may be in a hole.
    pub(in crate::store) fn readable_until(&self, from: Revision) -> Revision {
        self.next_hole(from).map_or(NEVER, |hole| hole.revisions.start.max(from))
    }

    /// Whether a scan from `from` on has failed at the next hole, and so has had all records before that.
    pub(in crate::store) fn is_at_next_hole(&self, from: Revision, error: &Error) -> bool {
        let Error::Bolt(bolt::Error::Corrupt { page, .. }) = error else { return false };
        self.next_hole(from).is_some_and(|hole| hole.page.failing_id == *page)
    }

    /// Looks for the hole at which a scan from `from` on has failed. Returns the error if there is none.
    pub(in crate::store) fn locate_hole(&mut self, from: Revision, error: Error) -> Result<()> {
        if error.is_damage() && self.db.note().is_some() {
            self.survey()?;
            let Error::Bolt(bolt::Error::Corrupt { page, .. }) = error else { return Err(error) };
            let mut holes = self.sweeper.survey.iter().flat_map(|survey| &survey.holes);
            if holes.any(|hole| hole.page.failing_id == page && hole.revisions.end > from) {
                return Ok(());
            }
        }
        Err(error)
    }

    /// Sweeps the hole that has the revision `from`, for the compaction at `at`. Returns the revision after it.
    pub(in crate::store) fn sweep_hole(&mut self, from: Revision, at: i64) -> Result<Revision> {
        let (Some(hole), Some(survey)) = (self.next_hole(from).cloned(), &self.sweeper.survey) else { return Ok(from) };
        let keep = KeptRevisions::new(&self.image.index, at);
        let (kept, dropped): (Vec<_>, Vec<_>) = changes_within(&self.image.index, |it| hole.revisions.contains(&it))
            .into_iter()
            .partition(|(key, change)| change.revision.main > at || keep.by_compaction(key, change.revision));
        if dropped.is_empty() {
            return Ok(hole.revisions.end);
        }
        let tx = self.image.layers.file.tx();
        let position = survey.holes.partition_point(|other| other.revisions.end <= from);
        let hidden_sum = divide(tx, &survey.holes, survey.hidden_sum).map(|sums| sums[position]);
        let proven = hole.prove(tx, hidden_sum);
        let remaining = kept.iter().map(|(key, change)| {
            let record_key = RecordKey { revision: change.revision, tombstone: change.is_tombstone() };
            if record_key.tombstone {
                return Some((record_key, record::encode_tombstone(key).0));
            }
            proven.as_ref()?.sound.iter().find(|(sound, _)| *sound == record_key).cloned()
        });
        let Some(remaining) = remaining.collect::<Option<Vec<Record>>>().filter(|_| hole.page.is_leaf) else {
            let reason = "it is damaged, and may have values that the compaction keeps".to_owned();
            return Err(bolt::Error::Corrupt { page: hole.page.failing_id, reason }.into());
        };
        let whole_sum = proven.filter(|proven| proven.damaged.is_none()).map(|Proven { sound, .. }| sum_of(&sound));
        self.forget_hole(&hole, hidden_sum.or(whole_sum), &remaining);
        self.sweeper.records += dropped.len() as u64;
        for (_, change) in dropped {
            self.image.layers.live.sweep(&[RecordKey { revision: change.revision, tombstone: change.is_tombstone() }]);
        }
        self.image.layers.live.set_stand_in(hole.page, as_pairs(&remaining));
        Ok(hole.revisions.end)
    }

    fn next_hole(&self, from: Revision) -> Option<&Hole> {
        self.sweeper.survey.as_ref()?.holes.iter().find(|hole| hole.revisions.end > from)
    }

    fn survey(&mut self) -> Result<()> {
        let layers = &self.image.layers;
        let mut hidden = self.note;
        let mut account_for = |key: RecordKey, record: &Bytes| {
            if !layers.is_swept(key) {
                hidden.subtract(key, record);
            }
        };
        let mut holes = read_around_holes(layers.file.tx(), |key, record| {
            account_for(key, &record);
            Ok(())
        })?;
        layers
            .overlays()
            .flat_map(|overlay| overlay.records().iter())
            .for_each(|(key, record)| account_for(*key, record));
        let file_end = layers.first_unwritten().unwrap_or(Revision::first_of(self.image.revision + 1));
        holes.iter_mut().for_each(|hole| hole.revisions.end = hole.revisions.end.min(file_end));
        if holes.is_empty() {
            self.note.index_sum = self.note.index_sum.wrapping_sub(std::mem::take(&mut hidden.index_sum));
            if self.note.has_excess {
                self.subtract_hidden(std::mem::take(&mut hidden.sum), true);
            }
        }
        self.sweeper.survey = Some(Survey { holes, hidden_sum: hidden.sum, hidden_index_sum: hidden.index_sum });
        Ok(())
    }

    /// `hole_sum` is the sum over the records that the hole had, if that is known.
    fn forget_hole(&mut self, hole: &Hole, hole_sum: Option<u64>, remaining: &[Record]) {
        let remaining_sum = sum_of(remaining);
        let Some(survey) = &mut self.sweeper.survey else { return };
        survey.holes.retain(|other| other.page.id != hole.page.id);
        survey.hidden_sum = survey.hidden_sum.wrapping_sub(hole_sum.unwrap_or(remaining_sum));
        let is_last = survey.holes.is_empty();
        // If more than values is damaged, this sum is wrong. It proves nothing until the last hole corrects it.
        let index_sum = if is_last { survey.hidden_index_sum } else { index_sum_of(&hole.unchecked_records()) };
        survey.hidden_index_sum = survey.hidden_index_sum.wrapping_sub(index_sum);
        self.note.index_sum = self.note.index_sum.wrapping_sub(index_sum).wrapping_add(index_sum_of(remaining));
        match hole_sum {
            Some(sum) => self.subtract_hidden(sum.wrapping_sub(remaining_sum), is_last),
            None => self.note.has_excess = true,
        }
    }

    /// The last hole also subtracts what was left over from the earlier holes.
    fn subtract_hidden(&mut self, sum: u64, is_last: bool) {
        self.note.sum = self.note.sum.wrapping_sub(sum);
        self.sweeper.swept_sum = self.sweeper.swept_sum.wrapping_add(sum);
        if is_last && std::mem::take(&mut self.note.has_excess) {
            // The excess may be from an earlier compaction, so the digest is only right again after this one.
            self.sweeper.finished = None;
        }
    }
}

//! Copies everything intact from a damaged database to a new one, and reports what is missing.
//!
//! A lost put whose key is known becomes a put of [`LOST_VALUE`]. So no older value takes its place, and later entries of the
//! log find the revisions and versions that they expect. The caller deletes the keys that keep this value.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::Path;
use std::sync::Arc;

use bolt::{Db, LockedFile, ReadTx, WriteTx};
use bytes::Bytes;
use disk::Disk;

use super::guess::Guesser;
use super::{Fit, Hole, NEVER, changes_within, divide, fit, read_bucket_around_holes};
use crate::backend::file_view::{last_entry, meta_revision};
use crate::backend::record_log::Record;
use crate::backend::{Bucket, MetaKey};
use crate::error::Result;
use crate::index::Change;
use crate::record;
use crate::revision::{RecordKey, Revision};
use crate::store::digest::Note;
use crate::store::rebuild::{self, LoadedKeys, change_of};
use crate::store::{EntryId, index_file};

/// The placeholder for the value of a lost put.
pub const LOST_VALUE: &[u8] = b"\0this value was lost with a damaged page\0";
/// The size of one commit of the copy.
const BATCH_BYTES: usize = 8 << 20;

/// A put in an entry of the log, whether or not it has taken effect.
#[derive(Clone)]
pub struct LoggedPut {
    pub index: u64,
    pub value: Bytes,
    pub lease: i64,
}

/// What [`DamagedFile::copy_to`] has found.
#[derive(Debug, Default)]
pub struct Salvaged {
    /// Pages whose records are back, from the log or from their own bytes.
    pub rebuilt_pages: usize,
    /// The puts that have [`LOST_VALUE`] in the copy, as key and revision.
    pub lost_puts: Vec<(Bytes, i64)>,
    /// Revisions in which changes of unknown keys may be lost. The last may end with `i64::MAX`.
    pub lost_revisions: Vec<RangeInclusive<i64>>,
    /// The keys decoded from the damaged bytes of those revisions. The names may be wrong.
    pub suspected_keys: Vec<Bytes>,
    /// Existing keys that those revisions may have changed or deleted.
    pub doubtful_keys: Vec<Bytes>,
    /// Other buckets that lack pairs.
    pub incomplete_buckets: Vec<String>,
}

impl Salvaged {
    /// Whether this is among the incomplete buckets.
    pub fn lacks(&self, bucket: Bucket) -> bool {
        self.incomplete_buckets.iter().any(|name| name == bucket.name())
    }
}

/// The last commit of a database, or the one before it.
pub struct DamagedFile {
    tx: ReadTx,
    /// The buckets by name. Those that are lost have an unreadable root.
    buckets: BTreeMap<Bytes, bolt::Bucket>,
    has_lost_buckets: bool,
    applied: EntryId,
    /// The last compaction that was swept.
    finished: i64,
    note: Option<Note>,
    keys: Option<LoadedKeys>,
}

impl DamagedFile {
    /// Opening may truncate or remove the key index file, so `disk` should not pass writes on to the real files.
    pub fn open(disk: &Arc<dyn Disk>, db: &Path, checksums: &Path, index: &Path) -> Result<DamagedFile> {
        let open = |previous_commit| {
            let checksums = Some(checksums.to_owned());
            let options = bolt::Options {
                read_only: true,
                may_lack_pages: true,
                previous_commit,
                checksums,
                ..bolt::Options::default()
            };
            DamagedFile::open_commit(disk, db, index, options)
        };
        let last = open(false);
        if last.as_ref().map_or_else(|error| !error.is_damage(), |file| !file.has_lost_buckets) {
            return last;
        }
        // Each commit has a list of buckets of its own. Only checksums show that no page of an older one has been reused.
        let is_better =
            |previous: &DamagedFile| previous.note.is_some() && (last.is_err() || !previous.has_lost_buckets);
        open(true).ok().filter(is_better).map_or(last, Ok)
    }

    fn open_commit(disk: &Arc<dyn Disk>, db: &Path, index: &Path, options: bolt::Options) -> Result<DamagedFile> {
        let file = LockedFile::open(disk, db, options.clone())?;
        let (note, noted_entry) = file.note().and_then(|bytes| Note::decode(&bytes)).unzip();
        let mut keys = index_file::read(&**disk, index, &file, false).map(|saved| saved.keys);
        let tx = Db::open(disk.clone(), db, options)?.read();
        let (buckets, mut has_lost_buckets) = find_buckets(&tx)?;
        let meta = buckets.get(Bucket::Meta.name().as_bytes());
        let stored = last_entry(meta).and_then(|entry| Ok((entry, meta_revision(meta, MetaKey::FinishedCompact)?)));
        has_lost_buckets |= stored.is_err();
        let (applied, finished) = match (stored, noted_entry.flatten()) {
            (Err(error), Some(entry)) if error.is_damage() => (entry, -1),
            (stored, _) => stored?,
        };
        keys.iter_mut().for_each(|keys| drop(keys.index.compact_slice(finished, b"", usize::MAX)));
        Ok(DamagedFile { tx, buckets, has_lost_buckets, applied, finished, note, keys })
    }

    /// The last entry that the commit contains.
    pub fn applied(&self) -> EntryId {
        self.applied
    }

    /// The highest revision of the records that can be read. Reads them all.
    pub fn revision_min(&self) -> Result<i64> {
        let Some(records) = self.buckets.get(Bucket::Key.name().as_bytes()) else { return Ok(0) };
        let mut revision = 0;
        read_bucket_around_holes(records, |key, _| {
            revision = key.revision.main;
            Ok(())
        })?;
        Ok(revision)
    }

    /// See [`crate::Store::is_verified`].
    pub fn is_verified(&self) -> bool {
        self.note.is_some_and(|note| note.is_verified)
    }

    /// Creates the database `path`. `puts_of` returns the puts of a key in the log, oldest first.
    pub fn copy_to(
        &self,
        disk: Arc<dyn Disk>,
        path: &Path,
        puts_of: &dyn Fn(&[u8]) -> Vec<LoggedPut>,
    ) -> Result<Salvaged> {
        let mut copy =
            NewFile { db: Db::open(disk, path, bolt::Options::default())?, tx: None, bytes: 0, sums: Note::default() };
        let mut salvaged = Salvaged::default();
        for (name, bucket) in &self.buckets {
            copy.tx()?.create_bucket_if_missing(name)?;
            if name != Bucket::Key.name() && !bucket.salvage(&mut |key, value| copy.put(name, key, value))?.is_empty() {
                salvaged.incomplete_buckets.push(String::from_utf8_lossy(name).into_owned());
            }
        }
        if salvaged.lacks(Bucket::Meta) {
            for (key, number) in [(MetaKey::ConsistentIndex, self.applied.index), (MetaKey::Term, self.applied.term)] {
                copy.put(Bucket::Meta.name().as_bytes(), key.bytes().into(), number.to_be_bytes().to_vec().into())?;
            }
        }
        let Some(records) = self.buckets.get(Bucket::Key.name().as_bytes()) else {
            return copy.commit().map(|()| salvaged);
        };
        // Without checksums, damage can also show as a record that has no valid form.
        let mut invalid = Vec::new();
        let holes = read_bucket_around_holes(records, |key, record| match record::decode(record.clone()) {
            Ok(_) => copy.put_record((key, record)),
            Err(_) => {
                invalid.push(key.revision.main..=key.revision.main);
                Ok(())
            }
        })?;
        salvaged.lost_revisions = invalid;
        let applied_puts_of =
            |key: &[u8]| puts_of(key).into_iter().filter(|put| put.index <= self.applied.index).collect();
        self.fill(holes, &Guesser { tx: &self.tx, puts_of: &applied_puts_of }, &mut copy, &mut salvaged)?;
        copy.commit()?;
        if let Some(last) =
            salvaged.lost_revisions.iter().map(|lost| *lost.end()).max().filter(|last| *last > self.finished)
        {
            let index = rebuild::from_db(&copy.db)?.index;
            let older = index.from(b"").filter(|it| !it.last().is_tombstone() && it.last().revision.main <= last);
            salvaged.doubtful_keys =
                older.map(|it| Bytes::copy_from_slice(it.key())).filter(|key| !key.is_empty()).collect();
        }
        Ok(salvaged)
    }

    /// Adds what can be known of the records in the holes.
    fn fill(&self, holes: Vec<Hole>, guesser: &Guesser<'_>, copy: &mut NewFile, salvaged: &mut Salvaged) -> Result<()> {
        let is_hidden = |revision| {
            holes
                .get(holes.partition_point(|hole| hole.revisions.end <= revision))
                .is_some_and(|hole| hole.revisions.contains(&revision))
        };
        let changes = self.keys.as_ref().map(|keys| changes_within(&keys.index, is_hidden)).unwrap_or_default();
        let mut missing: BTreeMap<Revision, (Bytes, Change)> =
            changes.into_iter().map(|it| (it.1.revision, it)).collect();
        let are_leaves_found = self.copy_orphans(&holes, copy, &mut missing)?;
        // The sums also tell a lost list of buckets from a lost leaf, and compacted records of the index from missing ones.
        if self.note.is_some_and(|note| (note.sum, note.index_sum) == (copy.sums.sum, copy.sums.index_sum)) {
            return Ok(());
        }
        let mut left = Vec::new();
        for hole in holes.iter().filter(|hole| hole.page.is_leaf || !are_leaves_found) {
            let changes: Vec<_> = missing.range(hole.revisions.clone()).map(|(_, change)| change.clone()).collect();
            let by_index = || guesser.by_index(hole, &self.keys.as_ref()?.index, &changes);
            let as_read = hole.prove(&self.tx, None).map(|proven| proven.sound);
            let Some(records) = as_read.or_else(by_index).or_else(|| guesser.by_similarity(hole)) else {
                left.push(hole.clone());
                continue;
            };
            records.into_iter().try_for_each(|record| copy.put_record(record))?;
            missing.retain(|revision, _| !hole.revisions.contains(revision));
            salvaged.rebuilt_pages += 1;
        }
        let sums = self.note.and_then(|note| divide(&self.tx, &left, note.sum.wrapping_sub(copy.sums.sum)));
        let prove = |(hole, sum): (&Hole, u64)| hole.prove(&self.tx, Some(sum));
        if let Some(all) = sums.and_then(|sums| left.iter().zip(sums).map(prove).collect::<Option<Vec<_>>>()) {
            for record in all.iter().flat_map(|proven| &proven.sound) {
                missing.remove(&record.0.revision);
                copy.put_record(record.clone())?;
            }
            for damaged in all.into_iter().filter_map(|proven| proven.damaged).filter(|_| self.keys.is_none()) {
                self.replace_damaged(damaged, copy, salvaged)?;
            }
            left.clear();
        }
        let Some(keys) = &self.keys else {
            left.iter().for_each(|hole| report_unknown(hole, salvaged));
            return Ok(());
        };
        let missing: Vec<_> = missing.into_values().collect();
        let hidden_sum = self.note.map(|note| note.sum.wrapping_sub(copy.sums.sum));
        if let Some(records) = hidden_sum.and_then(|sum| guesser.by_sum(&keys.index, &missing, sum)) {
            salvaged.rebuilt_pages += left.len();
            return records.into_iter().try_for_each(|record| copy.put_record(record));
        }
        missing.into_iter().try_for_each(|(key, change)| {
            copy.put_lost(&key, change, keys.leases.get(&key).copied().unwrap_or(0), salvaged)
        })
    }

    /// Copies the leaves below unreadable branches. Returns whether that has found them all.
    fn copy_orphans(
        &self,
        holes: &[Hole],
        copy: &mut NewFile,
        missing: &mut BTreeMap<Revision, (Bytes, Change)>,
    ) -> Result<bool> {
        let branches: Vec<&Hole> = holes.iter().filter(|hole| !hole.page.is_leaf).collect();
        if branches.is_empty() {
            return Ok(true);
        }
        let mut outcome = Ok(());
        let unreadable = self.tx.salvage_leaves(&mut |key, record| {
            // The key of another bucket could look like a revision, but its value would not be the record of that revision.
            let (Ok(key), Ok(kv)) = (RecordKey::from_bytes(&key), record::decode(record.clone())) else { return };
            let is_record = key.tombstone || record.is_empty() || kv.mod_revision == key.revision.main;
            if outcome.is_ok() && is_record && branches.iter().any(|hole| hole.revisions.contains(&key.revision)) {
                missing.remove(&key.revision);
                outcome = copy.put_record((key, record));
            }
        });
        // A page that has counted as a branch may be a leaf, if nothing has shown the depth of the tree.
        let has_all_puts = self.note.is_some_and(|note| note.sum == copy.sums.sum);
        let is_known = |id: &u64| holes.iter().any(|hole| hole.page.id == *id);
        outcome.map(|()| has_all_puts && unreadable.is_some_and(|ids| ids.iter().all(is_known)))
    }

    /// Without a key index, the other records of a key confirm that the damaged one is of that key.
    fn replace_damaged(&self, (key, record): Record, copy: &mut NewFile, salvaged: &mut Salvaged) -> Result<()> {
        copy.commit()?;
        let index = rebuild::from_db(&copy.db)?.index;
        match record::decode(record) {
            Ok(kv) if fit(&index, &kv.key, change_of(key, record::Outline::of(&kv)), self.finished) != Fit::None => {
                copy.put_lost(&kv.key, change_of(key, record::Outline::of(&kv)), kv.lease, salvaged)
            }
            Ok(_) | Err(_) => {
                salvaged.lost_revisions.push(key.revision.main..=key.revision.main);
                Ok(())
            }
        }
    }
}

/// Also returns whether any of etcd's buckets is lost.
fn find_buckets(tx: &ReadTx) -> Result<(BTreeMap<Bytes, bolt::Bucket>, bool)> {
    let open = |name: Bytes| tx.bucket(&name).map(|bucket| Some((name, bucket?))).transpose();
    let mut buckets = match tx.buckets().and_then(|names| names.into_iter().filter_map(open).collect()) {
        Ok(buckets) => return Ok((buckets, false)),
        Err(error) if error.is_corruption() => tx.salvage_buckets().ok_or(error)?,
        Err(error) => return Err(error.into()),
    };
    let found = buckets.len();
    // A database with checksums has had them all.
    for bucket in Bucket::ALL {
        buckets.entry(bucket.name().into()).or_insert_with(|| tx.lost_bucket());
    }
    let has_lost_buckets = buckets.len() > found;
    Ok((buckets, has_lost_buckets))
}

fn report_unknown(hole: &Hole, salvaged: &mut Salvaged) {
    let (start, end) = (hole.revisions.start, hole.revisions.end);
    let last = if end.sub == 0 && end != NEVER { end.main - 1 } else { end.main };
    salvaged.lost_revisions.push(start.main..=last);
    let records = hole.unchecked_records().into_iter().filter(|(key, _)| hole.revisions.contains(&key.revision));
    salvaged.suspected_keys.extend(records.filter_map(|(_, record)| record::key_of(&record).ok()));
}

/// Writes the new database.
struct NewFile {
    db: Db,
    tx: Option<WriteTx>,
    /// Since the last commit.
    bytes: usize,
    /// Over the records so far.
    sums: Note,
}

impl NewFile {
    fn tx(&mut self) -> Result<&mut WriteTx> {
        let tx = self.tx.take().map_or_else(|| self.db.write(), Ok)?;
        Ok(self.tx.insert(tx))
    }

    fn put(&mut self, bucket: &[u8], key: Bytes, value: Bytes) -> Result<()> {
        self.bytes += key.len() + value.len();
        self.tx()?.set_fill_percent(bucket, 90)?;
        self.tx()?.put(bucket, key, value)?;
        if self.bytes >= BATCH_BYTES { self.commit() } else { Ok(()) }
    }

    fn put_record(&mut self, (key, record): Record) -> Result<()> {
        self.sums.add(key, &record);
        self.put(Bucket::Key.name().as_bytes(), Bytes::copy_from_slice(key.to_bytes().as_slice()), record)
    }

    /// Nothing is lost for a deletion, or for the keyless record that raises the revision.
    fn put_lost(&mut self, key: &Bytes, change: Change, lease: i64, salvaged: &mut Salvaged) -> Result<()> {
        let record_key = RecordKey { revision: change.revision, tombstone: change.is_tombstone() };
        if record_key.tombstone || key.is_empty() {
            return self.put_record((record_key, record::encode_tombstone(key).0));
        }
        salvaged.lost_puts.push((key.clone(), change.revision.main));
        let (record, _) = record::encode(key, LOST_VALUE, lease, change.created, change.revision.main, change.version);
        self.put_record((record_key, record))
    }

    fn commit(&mut self) -> Result<()> {
        self.bytes = 0;
        self.tx.take().map(WriteTx::commit).transpose()?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_copy_is_committed_in_batches() {
        let db = Db::open(Arc::new(disk::MemDisk::new(1)), Path::new("/new"), bolt::Options::default()).unwrap();
        let mut copy = NewFile { db, tx: None, bytes: 0, sums: Note::default() };
        copy.tx().unwrap().create_bucket_if_missing(b"bucket").unwrap();
        for (key, value_len, is_committed) in [("k1", BATCH_BYTES - 5, false), ("k2", 1, true), ("k3", 1, false)] {
            copy.put(b"bucket", key.into(), vec![0; value_len].into()).unwrap();
            assert_eq!(copy.tx.is_none(), is_committed, "{key}");
        }
    }
}

//! Opening a store: creates missing buckets and loads the key index.

use std::path::Path;
use std::sync::Arc;

use disk::Disk;

use crate::backend::file_view::FileView;
use crate::backend::layers::Layers;
use crate::backend::overlay::Overlay;
use crate::backend::{Bucket, MetaKey};
use crate::error::{Error, Result};
use crate::index::Index;
use crate::revision::RecordKey;
use crate::store::compact::Sweeper;
use crate::store::damage::start::{open_around_damage, readable_index_sum};
use crate::store::digest::Note;
use crate::store::index_file::{self, IndexFile, Saved, SealedIndex};
use crate::store::rebuild::{self, LoadedKeys};
use crate::store::{Options, Store};
use crate::view::{Image, Reader, View};

/// The highest revision accepted on opening. Normal operation never reaches it, and new revisions cannot overflow from
/// here.
pub(super) const REVISION_MAX: i64 = i64::MAX / 2;

/// Keys of a loaded index that are compacted together.
const COMPACTED_KEYS_MAX: usize = 4096;

impl Store {
    /// Opens the file, creates it and its buckets if absent, and loads the index. [`Store::sweep`] resumes a
    /// compaction that was scheduled but not finished.
    pub fn open(disk: Arc<dyn Disk>, path: &Path, options: Options) -> Result<Store> {
        assert!(options.loads_keys || options.index_path.is_none(), "the key index file would get no keys");
        let OpenedFile { db, mut loaded, compacted, index_file, note } = open_file(&disk, path, &options)?;
        let file = FileView::pin(&db)?;
        let scheduled = file.meta_revision(MetaKey::ScheduledCompact)?;
        let finished = file.meta_revision(MetaKey::FinishedCompact)?;
        let revision = last_main_revision(&file, &loaded.index)?.max(scheduled).max(finished).max(1);
        if revision > REVISION_MAX {
            return Err(Error::Corrupt { bucket: "key", what: format!("revision {revision} leaves no room above it") });
        }
        let mut from = compacted.filter(|compacted| *compacted < finished).map(|_| Vec::new());
        while let Some(key) = from {
            from = loaded.index.compact_slice(finished, &key, COMPACTED_KEYS_MAX);
        }
        let lease_attachments: Vec<_> = loaded.leases.into_iter().collect();
        if let Some(index_file) = index_file.as_ref().filter(|file| file.wants_index()) {
            let leases = lease_attachments.clone();
            let sealed = SealedIndex { index: loaded.index.clone(), revision, leases: Some(Box::new(|| leases)) };
            index_file.advance(&db, Some(sealed), true);
        }
        let applied = file.last();
        let image = Image {
            layers: Layers { file, frozen: Arc::new([]), live: Overlay::default() },
            index: loaded.index,
            revision,
            compact_revision: scheduled.max(finished),
            swept_revision: scheduled.max(finished),
            applied,
            compaction_hashes: Arc::new([]),
            borrowed_bytes: 0,
        };
        let reader = Reader::new(View::new(image.clone()));
        Ok(Store {
            db,
            index_file,
            has_loaded_index: compacted.is_some(),
            note,
            is_commit_requested: false,
            options,
            image,
            sealed: applied,
            reader,
            events: Vec::new(),
            unpublished: false,
            sweeper: Sweeper::new(scheduled, finished),
            undo: Vec::new(),
            lease_attachments,
            shrinker: Some(Box::default()),
        })
    }
}

struct OpenedFile {
    db: bolt::Db,
    loaded: LoadedKeys,
    /// [`Saved::compacted`], if the keys come from the key index file.
    compacted: Option<i64>,
    index_file: Option<Arc<IndexFile>>,
    note: Note,
}

fn open_file(disk: &Arc<dyn Disk>, path: &Path, options: &Options) -> Result<OpenedFile> {
    let bolt_options = bolt::Options {
        page_cache_bytes: options.cache_bytes,
        read_only: options.read_only,
        is_durable: options.is_durable,
        checksums: options.checksums_path.clone(),
        initial_buckets: Bucket::ALL.map(|bucket| bucket.name().as_bytes()).into(),
        ..bolt::Options::default()
    };
    if options.read_only {
        let db = bolt::Db::open(disk.clone(), path, bolt_options)?;
        let loaded = rebuild::from_db(&db)?;
        return Ok(OpenedFile { db, loaded, compacted: None, index_file: None, note: Note::default() });
    }
    let file = bolt::LockedFile::open(disk, path, bolt_options.clone())?;
    let stored = file.note().and_then(|bytes| Note::decode(&bytes));
    let needs_checksums = options.checksums_path.is_some() && stored.is_none();
    let (mut note, noted_entry) = stored.unwrap_or_default();
    let saved = options.index_path.as_ref().and_then(|path| index_file::read(&**disk, path, &file, needs_checksums));
    let ((db, loaded), compacted, current) = match saved {
        Some(Saved { free, keys, compacted, file: current }) => {
            ((file.resume(&free)?, keys), Some(compacted), Some(current))
        }
        None => match rebuild::while_opening(file, needs_checksums.then_some(&mut note), options.loads_keys) {
            Err(error) if error.is_damage() && stored.is_some() => {
                let file = bolt::LockedFile::open(disk, path, bolt_options)?;
                // The first error names the damaged page.
                (open_around_damage(file, note).ok().flatten().ok_or(error)?, None, None)
            }
            opened => (opened?, None, None),
        },
    };
    if needs_checksums {
        // Nothing can be wrong with a database that has no content.
        note.is_verified = is_empty(&db)?;
        db.write_checksums(note.encode(FileView::pin(&db)?.last()))?;
    } else if stored.is_some() && noted_entry.is_none() {
        note.index_sum = readable_index_sum(&db)?;
    }
    let index_file = options.index_path.clone();
    let index_file =
        index_file.map(|path| Arc::new(IndexFile::new(disk.clone(), path, options.index_changes_min, current)));
    index_file.iter().for_each(|file| db.set_journal(file.clone()));
    create_buckets(&db)?;
    Ok(OpenedFile { db, loaded, compacted, index_file, note })
}

fn is_empty(db: &bolt::Db) -> Result<bool> {
    let tx = db.read();
    for name in tx.buckets()? {
        if let Some(bucket) = tx.bucket(&name)?
            && bucket.cursor().first()?.is_some()
        {
            return Ok(false);
        }
    }
    Ok(true)
}

/// 0 without records.
fn last_main_revision(file: &FileView, index: &Index) -> Result<i64> {
    let Some(mut cursor) = file.cursor(Bucket::Key) else { return Ok(0) };
    let fails_at = |first: bolt::Result<_>, last| {
        first.is_err_and(|error| !matches!(error, bolt::Error::Corrupt { page, .. } if page != last))
    };
    match cursor.last() {
        // Commits can append after a damaged leaf, unless it is the only one.
        Err(bolt::Error::Corrupt { page, .. }) if !fails_at(cursor.first(), page) => {
            Ok(index.from(b"").map(|history| history.last().revision.main).max().unwrap_or(0))
        }
        last => last?.map_or(Ok(0), |(key, _)| Ok(RecordKey::from_bytes(&key)?.revision.main)),
    }
}

/// Creates missing buckets. The only write outside an entry; it does not change existing data.
fn create_buckets(db: &bolt::Db) -> Result<()> {
    let tx = db.read();
    let mut missing = Vec::new();
    for bucket in Bucket::ALL {
        let name = bucket.name().as_bytes();
        if tx.bucket(name)?.is_none() {
            missing.push(name);
        }
    }
    drop(tx);
    if missing.is_empty() {
        return Ok(());
    }
    let mut tx = db.write()?;
    for name in missing {
        tx.create_bucket_if_missing(name)?;
    }
    tx.commit()?;
    Ok(())
}

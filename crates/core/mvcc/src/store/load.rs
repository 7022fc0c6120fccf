//! Opening a store: creates missing buckets and loads the key index.

use std::path::Path;
use std::sync::Arc;

use disk::Disk;

use crate::backend::file_view::FileView;
use crate::backend::layers::Layers;
use crate::backend::overlay::Overlay;
use crate::backend::{Bucket, MetaKey};
use crate::error::{Error, Result};
use crate::revision::{RecordKey, Revision};
use crate::store::compact::Sweeper;
use crate::store::rebuild::{self, LoadedKeys};
use crate::store::{Options, Store, index_file};
use crate::view::{Image, Reader, View};

/// The highest revision accepted on opening. Normal operation never reaches it, and new revisions cannot overflow from
/// here.
pub(super) const REVISION_MAX: i64 = i64::MAX / 2;

impl Store {
    /// Opens the file, creates it and its buckets if absent, and loads the index. [`Store::sweep`] resumes a
    /// compaction that was scheduled but not finished.
    pub fn open(disk: Arc<dyn Disk>, path: &Path, options: Options) -> Result<Store> {
        let (db, loaded) = open_file(&disk, path, &options)?;
        let file = FileView::pin(&db)?;
        let scheduled = read_meta_revision(&file, MetaKey::ScheduledCompact)?;
        let finished = read_meta_revision(&file, MetaKey::FinishedCompact)?;
        let mut sweeper = Sweeper::default();
        if scheduled > finished {
            sweeper.resume(scheduled, finished);
        }
        let revision = last_main_revision(&file)?.max(scheduled).max(finished).max(1);
        if revision > REVISION_MAX {
            return Err(Error::Corrupt { bucket: "key", what: format!("revision {revision} leaves no room above it") });
        }
        let applied = file.last();
        let image = Image {
            layers: Layers { file, frozen: Arc::new([]), live: Overlay::default() },
            index: loaded.index,
            revision,
            compact_revision: scheduled.max(finished),
            applied,
            compaction_hashes: Arc::new([]),
        };
        let reader = Reader::new(View::new(image.clone()));
        Ok(Store {
            disk,
            db,
            options,
            image,
            sealed: applied,
            reader,
            events: Vec::new(),
            unpublished: false,
            sweeper,
            undo: Vec::new(),
            lease_attachments: loaded.leases.into_iter().collect(),
            shrinking: false,
            shrink_progress: None,
        })
    }
}

fn open_file(disk: &Arc<dyn Disk>, path: &Path, options: &Options) -> Result<(bolt::Db, LoadedKeys)> {
    let (page_cache_bytes, read_only) = (options.cache_bytes, options.read_only);
    let bolt_options = bolt::Options { page_cache_bytes, read_only, ..bolt::Options::default() };
    if read_only {
        let db = bolt::Db::open(disk.clone(), path, bolt_options)?;
        return rebuild::from_db(&db).map(|loaded| (db, loaded));
    }
    let file = bolt::LockedFile::open(&**disk, path, bolt_options)?;
    let saved = options.index_path.as_ref().and_then(|path| index_file::take(&**disk, path, &file));
    let (db, loaded) = match saved {
        Some((free, loaded)) => (file.resume(&free)?, loaded),
        None => rebuild::while_opening(file)?,
    };
    create_buckets(&db)?;
    Ok((db, loaded))
}

/// 0 without records.
fn last_main_revision(file: &FileView) -> Result<i64> {
    let Some(mut cursor) = file.cursor(Bucket::Key) else { return Ok(0) };
    cursor.last()?.map_or(Ok(0), |(key, _)| Ok(RecordKey::from_bytes(&key)?.revision.main))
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

/// A revision in the `meta` bucket; -1 if absent.
fn read_meta_revision(file: &FileView, key: MetaKey) -> Result<i64> {
    let Some(value) = file.get(Bucket::Meta, key.bytes())? else { return Ok(-1) };
    match Revision::from_bytes(&value) {
        Some(revision) => Ok(revision.main),
        None => Err(Error::Corrupt {
            bucket: Bucket::Meta.name(),
            what: format!("{} is no revision: {value:02x?}", key.name()),
        }),
    }
}

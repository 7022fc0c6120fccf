//! The read half of the store: snapshots in O(1), read on any thread.

mod events;
mod hash;
mod image;
mod kv_fields;
mod listing;
mod query;
mod range;
mod selected;
mod sort;
mod sort_by_value;
mod usage;

use std::borrow::Borrow;
use std::ops::Deref;
use std::sync::Arc;

use nonpoison::Mutex;

use crate::error::{Error, Result};
use crate::revision::Revision;

pub use events::EventScan;
pub use hash::{HashKv, HashRule};
pub use image::Image;
pub use kv_fields::KvFields;
pub use listing::KeyChange;
pub use query::{KeysOnly, RangeQuery, SortOrder, SortTarget};
pub use range::{Range, RangeItem};
pub use usage::{UsageQuery, UsageRows};

pub(crate) use hash::{CompactionHash, KeptRevisions};

/// A shared [`Image`]. Prevents the reuse of freed pages in the file, so drop it soon.
#[derive(Clone, Debug)]
pub struct View(Arc<Image>);

impl Deref for View {
    type Target = Image;

    fn deref(&self) -> &Image {
        &self.0
    }
}

impl Borrow<Image> for View {
    fn borrow(&self) -> &Image {
        &self.0
    }
}

impl View {
    pub(crate) fn new(image: Image) -> View {
        View(Arc::new(image))
    }

    /// Like [`Image::range`], with a result that owns the view.
    pub fn range(&self, query: &RangeQuery) -> Result<Range<View>> {
        Range::new(self.clone(), query)
    }

    /// All changes from main revision `from` up to the view's current revision, in revision order. The scan reads the
    /// file as it is advanced; it can be dropped at any point and continued with a new scan from the next revision.
    ///
    /// Fails with `Compacted` if `from` is below the compacted revision. Changes at the compacted revision itself are
    /// available.
    pub fn events(&self, from: i64) -> Result<EventScan> {
        if from < self.compact_revision() {
            return Err(Error::Compacted);
        }
        Ok(EventScan::new(self.clone(), Revision::first_of(from.max(0))))
    }

    /// This view without the compactions that have deleted nothing yet; `None` if there is no such compaction.
    pub(crate) fn before_compaction(&self) -> Option<View> {
        let compact_revision = self.swept_revision;
        (compact_revision < self.compact_revision).then(|| View::new(Image { compact_revision, ..Image::clone(self) }))
    }

    /// Whether a read at this revision has the same result in `newer`.
    pub fn is_kept_in(&self, newer: &View, revision: i64) -> bool {
        newer.revision >= self.revision && newer.compact_revision <= revision.max(self.compact_revision)
    }
}

/// Returns views of the last published state, on any thread.
#[derive(Clone)]
pub struct Reader {
    published: Arc<Mutex<View>>,
}

impl Reader {
    pub(crate) fn new(view: View) -> Reader {
        Reader { published: Arc::new(Mutex::new(view)) }
    }

    /// The last published state in O(1). The lock is held only to clone a pointer.
    pub fn view(&self) -> View {
        self.published.lock().clone()
    }

    pub(crate) fn publish(&self, view: View) {
        let mut published = self.published.lock();
        let before = std::mem::replace(&mut *published, view);
        // drops the old view outside the lock, because that may free much memory
        drop(published);
        drop(before);
    }
}

#[cfg(test)]
mod tests;

//! Plans a commit: its pages, its meta page and the freed pages. Does not write anything.

use std::ops::Range;

use bytes::{BufMut, Bytes, BytesMut};

use super::commit::OnPhase;
use super::tree_editor::{Change, TreeEditor};
use super::{FreeList, WriteTx};
use crate::error::{Error, Result};
use crate::page::{FREE_LIST, HEADER, Header, Meta, NO_FREE_LIST};
use crate::page_store::PageStore;

/// The options of a commit.
#[derive(Default)]
pub(crate) struct CommitOptions {
    /// Sorted changes to the tree of buckets.
    pub(crate) changes: Vec<(Bytes, Change)>,
    /// Whether to remove the free pages at the end of the file.
    pub(crate) trim: bool,
    /// Whether to write a meta page even without changes.
    pub(crate) force: bool,
    /// Cancels the commit if a tree page would have to be allocated at or above this id.
    pub(crate) ids_below: Option<u64>,
    /// Pages that the commit must not use, even if they are free.
    pub(crate) avoided: Range<u64>,
    /// See [`WriteTx::set_note`]. `None` keeps the last one.
    pub(crate) note: Option<Bytes>,
}

pub(crate) struct Plan {
    pub(crate) meta: Meta,
    /// Page images in ascending order of id.
    pub(crate) images: Vec<(u64, Bytes)>,
    /// Ascending ids of pages that are unreachable in the new state.
    pub(crate) freed: Vec<u64>,
    pub(crate) undo: Undo,
}

/// Restores the free list after a failed commit.
pub(crate) struct Undo {
    allocated: Vec<(u64, u64)>,
    /// Free pages that were removed with the end of the file.
    pub(crate) trimmed: Range<u64>,
}

impl Undo {
    pub(crate) fn undo(self, free: &mut FreeList) {
        for (id, count) in self.allocated {
            free.add(id, count);
        }
        free.add(self.trimmed.start, self.trimmed.end - self.trimmed.start);
    }
}

impl Plan {
    /// Allocates the pages for the commit from `free`. Returns `None` if there is nothing to do. In that case, and
    /// after an error, `free` is unchanged.
    pub(crate) fn make(
        tx: &WriteTx,
        free: &mut FreeList,
        options: &CommitOptions,
        on_phase: OnPhase<'_>,
    ) -> Result<Option<Plan>> {
        let base = tx.base.meta();
        let start = if options.trim { free.trim(base.high_water) } else { base.high_water };
        let avoided = free.take_all(options.avoided.clone());
        let mut editor = TreeEditor::new(tx, start, free, on_phase);
        let outcome = edit(tx, &mut editor, options, start < base.high_water);
        let (images, mut freed) = (std::mem::take(&mut editor.images), std::mem::take(&mut editor.freed));
        let high_water = editor.high_water;
        let undo = Undo { allocated: editor.allocated, trimmed: start..base.high_water };
        avoided.into_iter().for_each(|id| free.add(id, 1));
        freed.sort_unstable();
        let checked = match outcome {
            Ok(Some(outcome)) => check_freed(&freed, free, base.high_water).map(|()| Some(outcome)),
            other => other,
        };
        let EditResult { root, free_list_pages } = match checked {
            Ok(Some(edit)) => edit,
            other => {
                undo.undo(free);
                return other.map(|_| None);
            }
        };
        let mut plan = Plan {
            meta: Meta { root, free_list: NO_FREE_LIST, high_water, txid: base.txid + 1, stamp: 0, seal: 0, ..*base },
            images,
            freed,
            undo,
        };
        if let Some(run) = free_list_pages {
            plan.meta.free_list = run.start;
            let image = free_list_page(run.clone(), base.page_size, free, &plan.freed);
            plan.images.push((run.start, image));
        }
        plan.images.sort_unstable_by_key(|(id, _)| *id);
        Ok(Some(plan))
    }
}

/// The result of editing the trees.
struct EditResult {
    root: u64,
    /// The pages allocated for the free list, if it is stored.
    free_list_pages: Option<Range<u64>>,
}

fn edit(
    tx: &WriteTx,
    editor: &mut TreeEditor<'_>,
    options: &CommitOptions,
    trimmed: bool,
) -> Result<Option<EditResult>> {
    let base = tx.base.meta();
    let root = editor.edit_top(base.root, &options.changes)?;
    let mut ends = editor.images.iter().map(|(id, image)| id + image.len() as u64 / u64::from(base.page_size));
    let fits = options.ids_below.is_none_or(|ids_below| ends.all(|end| end <= ids_below));
    let changed = root != base.root || trimmed || options.force;
    if !changed || !fits {
        return Ok(None);
    }
    editor.freed.extend(stored_free_list(&tx.shared().store, base)?);
    let free_list_pages = tx.shared().options.freelist_sync.then(|| {
        let avoided = options.avoided.end - options.avoided.start;
        let ids = editor.free_and_pending() + avoided + editor.freed.len() as u64 + 1;
        let pages = (HEADER as u64 + 8 * ids).div_ceil(u64::from(base.page_size));
        let id = editor.allocate(pages);
        id..id + pages
    });
    Ok(Some(EditResult { root, free_list_pages }))
}

/// The pages of a state's stored free list. Every commit writes a new one.
pub(crate) fn stored_free_list(store: &PageStore, meta: &Meta) -> Result<Range<u64>> {
    let id = meta.free_list;
    if id == NO_FREE_LIST {
        return Ok(0..0);
    }
    let header = Header::decode(&store.read_raw(id, meta.high_water)?);
    if header.id != id || header.flags != FREE_LIST || header.pages() > meta.high_water - id {
        return Err(Error::corrupt(id, "it is no free list"));
    }
    Ok(id..id + header.pages())
}

/// Checks that each freed page was in use and is freed only once. A damaged file can violate that.
fn check_freed(freed: &[u64], free: &FreeList, high_water: u64) -> Result<()> {
    for (i, id) in freed.iter().enumerate() {
        if *id < 2 || *id >= high_water || free.is_free(*id) || (i > 0 && freed[i - 1] == *id) {
            return Err(Error::corrupt(*id, "it would be freed although it is not in use"));
        }
    }
    Ok(())
}

fn free_list_page(run: Range<u64>, page_size: u32, free: &FreeList, freed: &[u64]) -> Bytes {
    let mut ids = free.all_ids();
    ids.extend(freed);
    ids.sort_unstable();
    let pages = run.end - run.start;
    let len = pages as usize * page_size as usize;
    let mut image = BytesMut::with_capacity(len);
    let count = u16::try_from(ids.len()).unwrap_or(u16::MAX);
    Header { id: run.start, flags: FREE_LIST, count, overflow: (pages - 1) as u32 }.encode(&mut image);
    if count == u16::MAX {
        image.put_u64_le(ids.len() as u64);
    }
    for id in ids {
        image.put_u64_le(id);
    }
    assert!(image.len() <= len, "{} bytes of free list in {len}", image.len());
    image.resize(len, 0);
    image.freeze()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_pages_in_use_may_be_freed_and_only_once() {
        let free: FreeList = [5].into_iter().collect();
        let refused = |freed: &[u64]| match check_freed(freed, &free, 10) {
            Err(Error::Corrupt { page, .. }) => Some(page),
            _ => None,
        };
        assert_eq!(refused(&[2, 3, 4, 6, 9]), None);
        for (freed, page) in
            [([0, 3, 4], 0), ([1, 3, 4], 1), ([3, 5, 6], 5), ([3, 4, 10], 10), ([3, 3, 4], 3), ([3, 4, 4], 4)]
        {
            assert_eq!(refused(&freed), Some(page), "{freed:?}");
        }
    }

    #[test]
    fn from_65535_ids_on_a_free_list_begins_with_its_count() {
        for (ids, header_count, first_word) in
            [(0xFFFE, 0xFFFE, 1000), (0xFFFF, 0xFFFF, 0xFFFF), (0x10000, 0xFFFF, 0x10000)]
        {
            let page = free_list_page(7..520, 1024, &FreeList::default(), &Vec::from_iter(1000..1000 + ids));
            assert_eq!(Header::decode(&page), Header { id: 7, flags: FREE_LIST, count: header_count, overflow: 512 });
            assert_eq!((crate::page::u64_at(&page, HEADER), page.len()), (first_word, 513 * 1024));
        }
    }
}

//! Prefetches pages, so that look-ups don't wait for the device one after another. Errors are ignored here, because the
//! look-ups report them.

use std::borrow::Cow;
use std::ops::Range;

use super::Bucket;
use crate::page::{DEPTH_MAX, Page};

/// Leaves are fetched in one read if at most this many pages lie between them. These are usually overflow pages of the
/// first leaf.
const GAP_PAGES_MAX: u64 = 8;
/// Allowed for the other values in a leaf.
const NEIGHBOURS_BYTES_MAX: usize = 128 << 10;
/// Many disks limit the number of reads per second, so a shorter read costs as much as one of this length.
const READ_COST_BYTES_MIN: usize = 64 << 10;

impl Bucket {
    /// Whether a look-up of this key would wait for the device. Caches the pages that it can read without waiting.
    pub fn would_wait_for(&self, key: &[u8]) -> bool {
        let (tx, Ok(top)) = (self.tx(), self.top()) else { return false };
        let store = &tx.shared().store;
        let mut page = Cow::Borrowed(top);
        for _ in 0..DEPTH_MAX {
            if page.is_leaf() {
                break;
            }
            let id = page.child(page.child_for(key));
            page = Cow::Owned(match tx.cached_page(id) {
                Some(child) => child,
                None if store.file.would_wait_at(id.saturating_mul(store.page_size as u64)) => return true,
                None => match tx.load_page(id) {
                    Ok(child) => child,
                    Err(_) => break,
                },
            });
        }
        false
    }

    /// Lets the device fetch the leaves of these keys at the same time. Each key comes with the length of its value. Returns
    /// what that costs the device, in bytes.
    pub fn prefetch<K: AsRef<[u8]>>(&self, keys: impl IntoIterator<Item = (K, usize)>) -> usize {
        let mut leaves = self.uncached_leaves(keys);
        leaves.sort_unstable_by_key(|pages| pages.start);
        leaves.dedup_by(|next, joined| {
            let is_near = next.start <= joined.end.saturating_add(GAP_PAGES_MAX);
            joined.end = if is_near { joined.end.max(next.end) } else { joined.end };
            is_near
        });
        let store = &self.tx().shared().store;
        let bytes = |pages: u64| pages.saturating_mul(store.page_size as u64);
        let mut cost_bytes = 0;
        for pages in leaves {
            let len = bytes(pages.end - pages.start);
            store.file.prefetch(bytes(pages.start), len);
            cost_bytes += READ_COST_BYTES_MIN.max(len as usize);
        }
        cost_bytes
    }

    /// The likely pages of these keys' leaves. A leaf of large values usually has two of them.
    fn uncached_leaves<K: AsRef<[u8]>>(&self, keys: impl IntoIterator<Item = (K, usize)>) -> Vec<Range<u64>> {
        let (mut keys, mut leaves) = (keys.into_iter().peekable(), Vec::<Range<u64>>::new());
        let Some(depth) = keys.peek().and_then(|_| self.depth_of_lowest_branches()) else { return leaves };
        let (page_size, mut parent) = (self.tx().shared().store.page_size, None::<Page>);
        for (key, value_len) in keys {
            let key = key.as_ref();
            parent = parent.filter(|page| page.spans(key)).or_else(|| self.branch_for(key, depth).ok());
            let Some(branch) = parent.as_ref().filter(|page| !page.is_leaf()) else { break };
            let id = branch.child(branch.child_for(key));
            let leaf_bytes = value_len + value_len.min(NEIGHBOURS_BYTES_MAX) + 1;
            let end = id.saturating_add(leaf_bytes.div_ceil(page_size) as u64);
            match leaves.last_mut() {
                Some(same) if same.start == id => same.end = same.end.max(end),
                _ if self.tx().cached_page(id).is_some() => {}
                _ => leaves.push(id..end),
            }
        }
        leaves
    }

    /// Follows the greatest keys, whose pages are cached in a bucket that grows at its end. `None` without a branch.
    fn depth_of_lowest_branches(&self) -> Option<usize> {
        self.leaf_for(&[u8::MAX]).ok()?.0.map(|parent| parent.depth)
    }
}

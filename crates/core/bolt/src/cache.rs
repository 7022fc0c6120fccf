//! A bounded page cache. It consists of shards, each with its own lock and clock eviction.
//!
//! The key is the page id. That is correct because the content of a page only changes while no reader can reach it,
//! and the commit that changes it replaces the cached page before it publishes the new root.

use std::collections::HashMap;
use std::hash::BuildHasherDefault;

use nonpoison::{Mutex, MutexGuard};

use crate::ids::{IdHasher, mix};
use crate::page::Page;

/// The minimum capacity of a shard, so that small caches have few shards.
const SHARD_BYTES_MIN: usize = 2 << 20;
const SHARDS_MAX: usize = 16;
/// The approximate overhead of an entry in bytes.
const ENTRY_BYTES: usize = 128;

pub(crate) struct Cache {
    shards: Vec<Mutex<Shard>>,
}

#[derive(Default)]
#[repr(align(64))]
struct Shard {
    hits: u64,
    misses: u64,
    capacity: usize,
    used: usize,
    positions: HashMap<u64, usize, BuildHasherDefault<IdHasher>>,
    entries: Vec<CacheEntry>,
    clock_hand: usize,
}

struct CacheEntry {
    page: Page,
    recent: bool,
}

impl Cache {
    pub(crate) fn new(capacity_bytes: usize) -> Cache {
        let shards = (capacity_bytes / SHARD_BYTES_MIN).clamp(1, SHARDS_MAX);
        let capacity = capacity_bytes / shards;
        let shard = || Mutex::new(Shard { capacity, ..Shard::default() });
        Cache { shards: std::iter::repeat_with(shard).take(shards).collect() }
    }

    fn shard(&self, id: u64) -> MutexGuard<'_, Shard> {
        // must not use the same bits as the hash table in the shard
        let index = ((mix(id) >> 40) % self.shards.len() as u64) as usize;
        self.shards[index].lock()
    }

    pub(crate) fn get(&self, id: u64) -> Option<Page> {
        let mut shard = self.shard(id);
        let found = shard.positions.get(&id).copied().map(|position| {
            let entry = &mut shard.entries[position];
            entry.recent = true;
            entry.page.clone()
        });
        *if found.is_some() { &mut shard.hits } else { &mut shard.misses } += 1;
        found
    }

    /// Caches `page` and replaces an older page with the same id.
    pub(crate) fn insert(&self, page: Page) {
        let mut shard = self.shard(page.id());
        shard.remove(page.id());
        shard.insert(page);
    }

    pub(crate) fn hits(&self) -> u64 {
        self.shards().map(|shard| shard.hits).sum()
    }

    pub(crate) fn misses(&self) -> u64 {
        self.shards().map(|shard| shard.misses).sum()
    }

    pub(crate) fn used_bytes(&self) -> usize {
        self.shards().map(|shard| shard.used).sum()
    }

    fn shards(&self) -> impl Iterator<Item = MutexGuard<'_, Shard>> {
        self.shards.iter().map(|shard| shard.lock())
    }
}

fn cost(page: &Page) -> usize {
    page.bytes().len() + ENTRY_BYTES
}

impl Shard {
    fn insert(&mut self, page: Page) {
        let cost = cost(&page);
        // do not cache a page that would evict half of the others
        if cost > self.capacity / 2 {
            return;
        }
        while self.used + cost > self.capacity {
            self.evict_one();
        }
        self.used += cost;
        self.positions.insert(page.id(), self.entries.len());
        self.entries.push(CacheEntry { page, recent: false });
    }

    fn evict_one(&mut self) {
        loop {
            if self.clock_hand >= self.entries.len() {
                self.clock_hand = 0;
            }
            let entry = &mut self.entries[self.clock_hand];
            if !entry.recent {
                let id = entry.page.id();
                self.remove(id);
                return;
            }
            entry.recent = false;
            self.clock_hand += 1;
        }
    }

    fn remove(&mut self, id: u64) {
        let Some(position) = self.positions.remove(&id) else { return };
        let removed = self.entries.swap_remove(position);
        self.used -= cost(&removed.page);
        if let Some(moved) = self.entries.get(position) {
            self.positions.insert(moved.page.id(), position);
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::BytesMut;

    use super::*;
    use crate::page::{Header, LEAF};

    fn leaf(id: u64, len: usize) -> Page {
        let mut bytes = BytesMut::new();
        Header { id, flags: LEAF, count: 0, overflow: 0 }.encode(&mut bytes);
        bytes.resize(len, 0);
        Page::decode(id, bytes.freeze()).unwrap()
    }

    #[test]
    fn stays_within_its_capacity_and_keeps_recently_used_pages() {
        let capacity = 100 * (4096 + ENTRY_BYTES);
        let cache = Cache::new(capacity);
        for id in 2..1002 {
            cache.insert(leaf(id, 4096));
            assert!(cache.used_bytes() <= capacity);
            assert!(cache.get(2).is_some(), "page 2 is used after each insertion, but {id} has evicted it");
        }
        let kept = (2..1002).filter(|id| cache.get(*id).is_some()).count();
        assert_eq!(kept, 100);
    }

    #[test]
    fn a_page_replaces_an_older_one() {
        let cache = Cache::new(1 << 20);
        cache.insert(leaf(7, 4096));
        cache.insert(leaf(7, 8192));
        assert_eq!(cache.get(7).map(|page| page.bytes().len()), Some(8192));
        cache.insert(leaf(7, 1 << 20));
        assert!(cache.get(7).is_none(), "a page larger than half of the cache must not be cached");
        assert_eq!(cache.used_bytes(), 0);
    }

    #[test]
    fn a_cache_without_capacity_stays_empty() {
        let cache = Cache::new(0);
        cache.insert(leaf(7, 4096));
        assert!(cache.get(7).is_none());
    }

    #[test]
    fn shards_are_large_enough_for_large_pages() {
        for capacity_mib in [2, 3, 5, 8, 40, 1000] {
            let cache = Cache::new(capacity_mib << 20);
            cache.insert(leaf(2, 512 << 10));
            assert!(cache.get(2).is_some(), "{capacity_mib} MiB");
        }
    }

    #[test]
    fn consecutive_pages_fill_all_shards() {
        let cache = Cache::new(8 << 20);
        (2..200).for_each(|id| cache.insert(leaf(id, (64 << 10) - ENTRY_BYTES)));
        assert!((7 << 20..=8 << 20).contains(&cache.used_bytes()), "{}", cache.used_bytes());
        let kept = (2..200).filter(|id| cache.get(*id).is_some_and(|page| page.id() == *id)).count();
        assert_eq!(
            (cache.used_bytes(), cache.hits(), cache.misses()),
            (kept * (64 << 10), kept as u64, 198 - kept as u64)
        );
    }

    #[test]
    fn each_used_page_gets_a_second_chance() {
        for unused in 2..6 {
            let cache = Cache::new(4 * (100 + ENTRY_BYTES));
            (2..6).for_each(|id| cache.insert(leaf(id, 100)));
            assert!((2..6).filter(|id| *id != unused).all(|id| cache.get(id).is_some()));
            cache.insert(leaf(6, 100));
            assert_eq!(Vec::from_iter((2..7).filter(|id| cache.get(*id).is_none())), [unused]);
            // All pages are used now, so the hand goes round once.
            cache.insert(leaf(7, 200 + ENTRY_BYTES));
            assert_eq!((2..8).filter(|id| cache.get(*id).is_some()).count(), 3);
        }
    }
}

//! Keys, bytes and recent writes by prefix. All figures come from the key index, so they are exact after every start
//! and compaction, and no table of prefixes is kept.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use bytes::Bytes;

use crate::index::{KeyRange, NO_WRITES, Usage};
use crate::prefix;
use crate::view::Image;

/// Selects the rows of [`Image::usage_by_level`].
#[derive(Clone, Copy, Debug)]
pub struct UsageQuery<'a> {
    pub prefix: &'a [u8],
    /// How many [`prefix::levels`] below the prefix get rows.
    pub depth: usize,
    pub rows_max: usize,
    /// Changes after this main revision count as writes. Below the compacted revision some of them may be gone.
    pub writes_after: i64,
}

/// The result of [`Image::usage_by_level`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UsageRows {
    pub total: Usage,
    /// The levels that have keys or writes, by descending bytes and then by name. A level therefore comes before those
    /// below it.
    pub rows: Vec<(Bytes, Usage)>,
    /// Whether rows were left out.
    pub more: bool,
}

impl Image {
    /// The keys with this prefix and their bytes, in O(log n).
    pub fn usage(&self, prefix: &[u8]) -> Usage {
        let (key, range_end) = prefix::range(prefix);
        self.usage_of_range(key, &range_end)
    }

    /// Like [`Image::usage`], by etcd's rules for `range_end`.
    pub fn usage_of_range(&self, key: &[u8], range_end: &[u8]) -> Usage {
        let mut total = Usage::default();
        self.index.usage_in_parts(KeyRange::new(key, range_end), NO_WRITES, |_| true, |_, usage| total += usage);
        total
    }

    /// The largest levels below a prefix. Takes O(log n) for each level at the full depth and for each recently written
    /// key, and visits every key that has fewer levels: not for a thread that serves clients. Its memory depends only
    /// on `rows_max`.
    pub fn usage_by_level(&self, query: &UsageQuery<'_>) -> UsageRows {
        let (from, depth) = (query.prefix.len(), query.depth);
        let (key, range_end) = prefix::range(query.prefix);
        let mut sums = LevelSums { rows_max: query.rows_max, ..LevelSums::default() };
        let is_one_row = |common: &[u8]| depth == 0 || prefix::levels(common, from).nth(depth - 1).is_some();
        self.index.usage_in_parts(KeyRange::new(key, &range_end), query.writes_after, is_one_row, |key, usage| {
            sums.add(key, usage, from, depth);
        });
        sums.finish()
    }

    /// Like [`Image::usage_by_level`], with the bytes of the changes that a compaction at the present revision would
    /// drop. Visits every key with the prefix.
    pub fn history_by_level(&self, prefix: &[u8], depth: usize, rows_max: usize) -> UsageRows {
        let mut sums = LevelSums { rows_max, ..LevelSums::default() };
        for entry in self.index.from(prefix).take_while(|entry| entry.key().starts_with(prefix)) {
            let (key, mut bytes, mut present) = (entry.key(), 0, 0);
            for change in entry.changes() {
                present = change.value_len().map_or(0, |len| key.len() + len);
                bytes += present.max(key.len());
            }
            if bytes > present {
                sums.add(key, Usage { bytes: (bytes - present) as i64, ..Usage::default() }, prefix.len(), depth);
            }
        }
        sums.finish()
    }
}

/// Sums up parts that arrive in key order.
#[derive(Default)]
struct LevelSums<'a> {
    total: Usage,
    /// The levels of the last part, outermost first. Each passes its sum outwards when it is closed.
    open: Vec<(&'a [u8], Usage)>,
    /// The largest closed levels as bytes, name, keys and writes; on top the one to drop next.
    largest: BinaryHeap<(Reverse<i64>, &'a [u8], i64, i64)>,
    rows_max: usize,
    more: bool,
}

impl<'a> LevelSums<'a> {
    /// Levels begin at the byte `from`.
    fn add(&mut self, key: &'a [u8], usage: Usage, from: usize, depth: usize) {
        self.close_levels_unless(|level| key.starts_with(level));
        let known = self.open.last().map_or(from, |(level, _)| level.len());
        let new = prefix::levels(key, known).take(depth - self.open.len());
        self.open.extend(new.map(|level| (level, Usage::default())));
        *self.innermost() += usage;
    }

    fn innermost(&mut self) -> &mut Usage {
        self.open.last_mut().map_or(&mut self.total, |(_, usage)| usage)
    }

    fn close_levels_unless(&mut self, stays_open: impl Fn(&[u8]) -> bool) {
        while let Some((level, usage)) = self.open.pop_if(|(level, _)| !stays_open(level)) {
            *self.innermost() += usage;
            let row = (Reverse(usage.bytes), level, usage.keys, usage.writes);
            if self.largest.len() < self.rows_max {
                self.largest.push(row);
                continue;
            }
            self.more = true;
            if let Some(mut smallest) = self.largest.peek_mut().filter(|smallest| row < **smallest) {
                *smallest = row;
            }
        }
    }

    fn finish(mut self) -> UsageRows {
        self.close_levels_unless(|_| false);
        let row =
            |(Reverse(bytes), level, keys, writes)| (Bytes::copy_from_slice(level), Usage { keys, bytes, writes });
        let rows = self.largest.into_sorted_vec().into_iter().map(row).collect();
        UsageRows { total: self.total, rows, more: self.more }
    }
}

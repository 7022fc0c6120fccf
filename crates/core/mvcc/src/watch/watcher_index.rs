//! Watchers by what they watch: single keys in a hash table, ranges in an interval tree.

use std::collections::HashMap;

use bytes::Bytes;

use super::interval_tree::{IntervalTree, RangeEnd};
use crate::index::{Bounds, KeyRange};

/// What a watcher watches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum WatchTarget {
    Key(Bytes),
    Range(Bytes, RangeEnd),
}

impl WatchTarget {
    /// By etcd's rules for `range_end`; `None` if the range is empty. Copies the keys, because slices would keep the
    /// whole request in memory as long as the watcher.
    pub(super) fn new(key: &[u8], range_end: &[u8]) -> Option<WatchTarget> {
        let key = Bytes::copy_from_slice(if key.is_empty() { b"\0" } else { key });
        Some(match range_end {
            [] => WatchTarget::Key(key),
            [0] => WatchTarget::Range(key, None),
            end if *end <= key[..] => return None,
            end => WatchTarget::Range(key, Some(Bytes::copy_from_slice(end))),
        })
    }

    pub(super) fn is_range(&self) -> bool {
        matches!(self, WatchTarget::Range(..))
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        match self {
            WatchTarget::Key(own) => own == key,
            WatchTarget::Range(start, end) => start[..] <= *key && end.as_ref().is_none_or(|end| *key < end[..]),
        }
    }

    pub(super) fn bounds(&self) -> Bounds<'_> {
        match self {
            WatchTarget::Key(key) => KeyRange::One(key).bounds(),
            WatchTarget::Range(start, end) => KeyRange::From { start, end: end.as_deref() }.bounds(),
        }
    }

    /// Key and `range_end` as in a request.
    pub(super) fn to_request(&self) -> (Bytes, Bytes) {
        match self {
            WatchTarget::Key(key) => (key.clone(), Bytes::new()),
            WatchTarget::Range(key, end) => (key.clone(), end.clone().unwrap_or(Bytes::from_static(b"\0"))),
        }
    }
}

/// Finds the watchers of an event's key.
#[derive(Debug, Default)]
pub(super) struct WatcherIndex {
    keys: HashMap<Bytes, Vec<u32>>,
    ranges: IntervalTree,
}

impl WatcherIndex {
    /// Adds a watcher. Returns its slot, which [`WatcherIndex::remove`] needs.
    pub(super) fn insert(&mut self, target: &WatchTarget, watcher: u32) -> u32 {
        match target {
            WatchTarget::Key(key) => {
                let members = self.keys.entry(key.clone()).or_default();
                members.push(watcher);
                members.len() as u32 - 1
            }
            WatchTarget::Range(start, end) => self.ranges.insert(start, end, watcher),
        }
    }

    /// Removes the watcher in a slot. Returns the watcher that moved into the slot, if any.
    pub(super) fn remove(&mut self, target: &WatchTarget, index_slot: u32) -> Option<u32> {
        match target {
            WatchTarget::Key(key) => {
                let members = self.keys.get_mut(key)?;
                members.swap_remove(index_slot as usize);
                let moved = members.get(index_slot as usize).copied();
                if members.is_empty() {
                    self.keys.remove(key);
                }
                moved
            }
            WatchTarget::Range(start, end) => self.ranges.remove(start, end, index_slot),
        }
    }

    /// The watchers with exactly this target, by slot.
    pub(super) fn members(&self, target: &WatchTarget) -> &[u32] {
        match target {
            WatchTarget::Key(key) => self.keys.get(key).map_or(&[], Vec::as_slice),
            WatchTarget::Range(start, end) => self.ranges.members(start, end),
        }
    }

    /// Appends all watchers of the key to `found`.
    pub(super) fn find_all(&self, key: &[u8], found: &mut Vec<u32>) {
        if let Some(members) = self.keys.get(key) {
            found.extend_from_slice(members);
        }
        self.ranges.find_all(key, found);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn range_ends_are_read_as_in_a_range_request() {
        let b = |s: &'static str| Bytes::from_static(s.as_bytes());
        assert_eq!(WatchTarget::new(&b("a"), &b("")), Some(WatchTarget::Key(b("a"))));
        assert_eq!(WatchTarget::new(&b(""), &b("")), Some(WatchTarget::Key(b("\0"))));
        assert_eq!(WatchTarget::new(&b("a"), &b("\0")), Some(WatchTarget::Range(b("a"), None)));
        assert_eq!(WatchTarget::new(&b(""), &b("\0")), Some(WatchTarget::Range(b("\0"), None)));
        assert_eq!(WatchTarget::new(&b("a"), &b("b")), Some(WatchTarget::Range(b("a"), Some(b("b")))));
        assert_eq!(WatchTarget::new(&b("a"), &b("a")), None);
        assert_eq!(WatchTarget::new(&b("b"), &b("a")), None);
    }

    #[test]
    fn a_range_contains_its_start_but_not_its_end() {
        for (range_end, expected) in [("", "b"), ("d", "bc"), ("\0", "bcde")] {
            let target = WatchTarget::new(b"b", range_end.as_bytes()).unwrap();
            assert_eq!(String::from_iter("abcde".chars().filter(|key| target.contains(&[*key as u8]))), expected);
            assert_eq!(target.is_range(), !range_end.is_empty());
        }
    }
}

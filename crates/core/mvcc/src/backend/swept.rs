//! The records that sweeps have deleted since the last commit.

use imbl::{OrdSet, Vector};

use crate::revision::RecordKey;

/// Persistent: a clone is a snapshot in O(1).
#[derive(Clone, Default)]
pub struct Swept {
    /// A sweep deletes in ascending order, so nearly all keys are appended here.
    ascending: Vector<RecordKey>,
    /// The last key of `ascending`, which is the greatest of all.
    last: Option<RecordKey>,
    /// The keys that a second sweep has deleted before the same commit.
    others: OrdSet<RecordKey>,
}

impl Swept {
    pub fn insert(&mut self, key: RecordKey) {
        if self.last < Some(key) {
            self.last = Some(key);
            self.ascending.push_back(key);
        } else if !self.contains(key) {
            self.others.insert(key);
        }
    }

    pub fn contains(&self, key: RecordKey) -> bool {
        Some(key) <= self.last && (self.ascending.binary_search(&key).is_ok() || self.others.contains(&key))
    }

    pub fn is_empty(&self) -> bool {
        self.last.is_none()
    }

    /// In no particular order.
    pub fn iter(&self) -> impl Iterator<Item = RecordKey> {
        self.ascending.iter().chain(&self.others).copied()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::revision::Revision;

    #[test]
    fn keys_in_any_order_are_held_once() {
        let key = |main| RecordKey { revision: Revision::first_of(main), tombstone: false };
        let (mut swept, mut model) = (Swept::default(), BTreeSet::new());
        assert!(swept.is_empty());
        for main in [3, 5, 5, 9, 4, 3, 4, 1, 9, 11] {
            swept.insert(key(main));
            model.insert(key(main));
            assert!((0..13).map(key).all(|key| swept.contains(key) == model.contains(&key)));
            assert_eq!((swept.iter().count(), swept.is_empty()), (model.len(), false));
            assert_eq!(BTreeSet::from_iter(swept.iter()), model);
        }
        assert_eq!(swept.others.len(), 2, "only keys that come late need the slower set");
    }
}

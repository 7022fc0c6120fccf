//! Ranges sorted by another field than the key. Equal items stay in key order, ascending and descending.
//!
//! A sort by a number holds that number and a pointer to the index entry for each key. With a limit, it holds a small multiple
//! of the limit.

use crate::error::Result;
use crate::index::{KeyHistory, KeyMeta};
use crate::view::image::Image;
use crate::view::query::{RangeQuery, SortOrder, SortTarget};
use crate::view::range::limit;
use crate::view::sort_by_value::{HeldRecords, ValueSorter};

/// Candidates collected beyond the limit before they are sorted and truncated.
pub(super) const SLACK: usize = 1024;
/// The memory that a sort by value uses if no more is reserved for it.
const MEMORY_BYTES_MIN: usize = 2 << 20;

/// Takes keys in key order and returns the first ones in the order of the query.
pub enum Sorter<'a> {
    ByNumber(NumberSorter<'a>),
    ByValue(ValueSorter<'a>),
}

pub struct NumberSorter<'a> {
    number_of: fn(&KeyMeta) -> i64,
    is_descending: bool,
    limit: usize,
    candidates: Vec<(i64, KeyHistory<'a>)>,
}

impl<'a> Sorter<'a> {
    pub fn new(image: &'a Image, query: &RangeQuery) -> Sorter<'a> {
        let (is_descending, limit) = (query.sort_order == SortOrder::Descend, limit(query));
        let number_of: fn(&KeyMeta) -> i64 = match query.sort_target {
            SortTarget::Version => |meta| meta.version,
            SortTarget::Create => |meta| meta.create_revision,
            SortTarget::Mod => KeyMeta::mod_revision,
            // A sort by key walks the index instead. Equal numbers leave the order unchanged.
            SortTarget::Key => |_| 0,
            SortTarget::Value => {
                let memory_bytes_max = query.sort_memory_bytes.max(MEMORY_BYTES_MIN);
                return Sorter::ByValue(ValueSorter::new(image, is_descending, limit, memory_bytes_max));
            }
        };
        Sorter::ByNumber(NumberSorter { number_of, is_descending, limit, candidates: Vec::new() })
    }

    pub fn push(&mut self, entry: KeyHistory<'a>, meta: &KeyMeta) -> Result<()> {
        match self {
            Sorter::ByValue(sorter) => sorter.push(entry, meta)?,
            Sorter::ByNumber(sorter) => {
                sorter.candidates.push(((sorter.number_of)(meta), entry));
                if sorter.candidates.len() >= sorter.limit.saturating_mul(2).saturating_add(SLACK) {
                    sorter.cut();
                }
            }
        }
        Ok(())
    }

    /// See [`ValueSorter::finish`].
    pub fn finish(self) -> Result<(Vec<KeyHistory<'a>>, HeldRecords)> {
        match self {
            Sorter::ByValue(sorter) => sorter.finish(),
            Sorter::ByNumber(mut sorter) => {
                sorter.cut();
                Ok((sorter.candidates.into_iter().map(|(_, entry)| entry).collect(), HeldRecords::new()))
            }
        }
    }
}

impl NumberSorter<'_> {
    /// Sorts the candidates and truncates them to the limit. Later keys stay after equal ones, because the sort is
    /// stable.
    fn cut(&mut self) {
        self.candidates.sort_by(|(a, _), (b, _)| if self.is_descending { b.cmp(a) } else { a.cmp(b) });
        self.candidates.truncate(self.limit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::*;

    #[test]
    fn a_sort_with_a_limit_holds_a_bounded_number_of_candidates() {
        let mut store = new_store();
        put_together(&mut store, 0..2 * SLACK, 0);
        let query = RangeQuery { sort_target: SortTarget::Mod, limit: 3, ..all_keys() };
        let (mut sorter, mut held_max) = (Sorter::new(store.image(), &query), 0);
        for entry in store.image().index.from(b"") {
            sorter.push(entry, &entry.meta_at(2).unwrap()).unwrap();
            let Sorter::ByNumber(by_number) = &sorter else { panic!("a revision is a number") };
            held_max = held_max.max(by_number.candidates.len());
        }
        assert!(held_max <= 2 * 3 + SLACK, "{held_max}");
        assert!(sorter.finish().unwrap().0.iter().map(|entry| entry.key()).eq((0..3).map(key)));
    }
}

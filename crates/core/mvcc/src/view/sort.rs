//! Ranges sorted by another field than the key. Equal items stay in key order, ascending and descending.
//!
//! The sort holds for each key a few bytes to compare and a pointer to the index entry, never a value. With a limit,
//! it holds a small multiple of the limit.

use std::cmp::Ordering;

use crate::error::Result;
use crate::index::{KeyHistory, KeyMeta};
use crate::record;
use crate::revision::Revision;
use crate::view::image::Image;
use crate::view::query::{RangeQuery, SortOrder, SortTarget};
use crate::view::range::limit;

/// Candidates collected beyond the limit before they are sorted and truncated.
const SLACK: usize = 1024;
/// Bytes of a value that are compared without reading the record again.
const PREFIX: usize = 16;

/// Takes keys in key order and returns the first ones in the order of the query.
pub struct Sorter<'a> {
    image: &'a Image,
    target: SortTarget,
    descending: bool,
    limit: usize,
    candidates: Vec<Candidate<'a>>,
}

struct Candidate<'a> {
    rank: SortKey,
    entry: KeyHistory<'a>,
}

#[derive(Clone, Copy)]
enum SortKey {
    Number(i64),
    /// The first bytes of a value, padded with zeros. The record decides if they are equal.
    Value([u8; PREFIX], Revision),
}

impl<'a> Sorter<'a> {
    pub fn new(image: &'a Image, query: &RangeQuery) -> Sorter<'a> {
        Sorter {
            image,
            target: query.sort_target,
            descending: query.sort_order == SortOrder::Descend,
            limit: limit(query),
            candidates: Vec::new(),
        }
    }

    pub fn push(&mut self, entry: KeyHistory<'a>, meta: &KeyMeta) -> Result<()> {
        let rank = match self.target {
            SortTarget::Version => SortKey::Number(meta.version),
            SortTarget::Create => SortKey::Number(meta.create_revision),
            SortTarget::Mod => SortKey::Number(meta.mod_revision()),
            // sorting by key walks the index instead; equal sort keys leave the order unchanged
            SortTarget::Key => SortKey::Number(0),
            SortTarget::Value => {
                let value = record::decode(self.image.record(meta.revision)?)?.value;
                let mut prefix = [0; PREFIX];
                let len = value.len().min(PREFIX);
                prefix[..len].copy_from_slice(&value[..len]);
                SortKey::Value(prefix, meta.revision)
            }
        };
        self.candidates.push(Candidate { rank, entry });
        if self.candidates.len() >= self.limit.saturating_mul(2).saturating_add(SLACK) {
            self.cut()?;
        }
        Ok(())
    }

    pub fn finish(mut self) -> Result<Vec<KeyHistory<'a>>> {
        self.cut()?;
        Ok(self.candidates.into_iter().map(|candidate| candidate.entry).collect())
    }

    /// Sorts the candidates and truncates them to the limit. Later keys stay after equal ones, because the sort is
    /// stable.
    fn cut(&mut self) -> Result<()> {
        let (image, descending) = (self.image, self.descending);
        let directed = |order: Ordering| if descending { order.reverse() } else { order };
        self.candidates.sort_by(|a, b| directed(a.rank.cmp_start(&b.rank)));
        if self.target == SortTarget::Value {
            // Values with equal prefixes are compared by reading them. That can fail, which the standard library's
            // sort does not support.
            let mut sorted = Vec::with_capacity(self.candidates.len());
            let mut rest = std::mem::take(&mut self.candidates).into_iter().peekable();
            while let Some(first) = rest.next() {
                let (rank, at) = (first.rank, sorted.len());
                sorted.push(first);
                while let Some(next) = rest.next_if(|next| next.rank.cmp_start(&rank).is_eq()) {
                    sorted.push(next);
                }
                // most prefixes are unique
                if sorted.len() > at + 1 {
                    let alike = sorted.split_off(at);
                    sorted.extend(try_sort(alike, &|a, b| Ok(directed(compare_values(image, a.rank, b.rank)?)))?);
                }
            }
            self.candidates = sorted;
        }
        self.candidates.truncate(self.limit);
        Ok(())
    }
}

impl SortKey {
    /// Compares numbers, or the prefixes of values.
    fn cmp_start(&self, other: &SortKey) -> Ordering {
        match (self, other) {
            (SortKey::Number(a), SortKey::Number(b)) => a.cmp(b),
            (SortKey::Value(a, _), SortKey::Value(b, _)) => a.cmp(b),
            // one sort only creates one of the variants
            (SortKey::Number(_), SortKey::Value(..)) => Ordering::Less,
            (SortKey::Value(..), SortKey::Number(_)) => Ordering::Greater,
        }
    }
}

fn compare_values(image: &Image, a: SortKey, b: SortKey) -> Result<Ordering> {
    match (a, b) {
        (SortKey::Value(_, a), SortKey::Value(_, b)) => {
            let value = |at| record::decode(image.record(at)?).map(|kv| kv.value);
            Ok(value(a)?.cmp(&value(b)?))
        }
        _ => Ok(Ordering::Equal),
    }
}

/// A stable merge sort that stops at the first failed comparison.
fn try_sort<T>(mut items: Vec<T>, compare: &impl Fn(&T, &T) -> Result<Ordering>) -> Result<Vec<T>> {
    if items.len() < 2 {
        return Ok(items);
    }
    let len = items.len();
    let right = items.split_off(len / 2);
    let mut left = try_sort(items, compare)?.into_iter().peekable();
    let mut right = try_sort(right, compare)?.into_iter().peekable();
    let mut sorted = Vec::with_capacity(len);
    while let (Some(a), Some(b)) = (left.peek(), right.peek()) {
        let next = if compare(b, a)?.is_lt() { right.next() } else { left.next() };
        sorted.extend(next);
    }
    sorted.extend(left);
    sorted.extend(right);
    Ok(sorted)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::Error;

    #[test]
    fn sorting_is_stable_and_ends_with_a_failure() {
        let items: Vec<(u32, u32)> = (0..500).map(|at| (at * 7919 % 13, at)).collect();
        let mut expected = items.clone();
        expected.sort();
        assert_eq!(try_sort(items.clone(), &|a, b| Ok(a.0.cmp(&b.0))).unwrap(), expected);
        let fails = |a: &(u32, u32), b: &(u32, u32)| match a.1 + b.1 {
            700.. => Err(Error::Corrupt { bucket: "key", what: String::new() }),
            _ => Ok(a.cmp(b)),
        };
        assert!(try_sort(items, &fails).is_err());
    }
}

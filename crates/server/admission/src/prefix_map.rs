//! A map from key prefixes to values, which finds the prefixes of a key without looking at all entries.

use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

#[derive(Clone, Debug)]
pub struct PrefixMap<T>(BTreeMap<Bytes, T>);

impl<T> Default for PrefixMap<T> {
    fn default() -> PrefixMap<T> {
        PrefixMap(BTreeMap::new())
    }
}

impl<T> std::ops::Deref for PrefixMap<T> {
    type Target = BTreeMap<Bytes, T>;

    fn deref(&self) -> &BTreeMap<Bytes, T> {
        &self.0
    }
}

impl<T> PrefixMap<T> {
    /// Sets the value of a prefix, or removes it.
    pub fn set(&mut self, prefix: &[u8], value: Option<T>) {
        match value {
            Some(value) => self.0.insert(Bytes::copy_from_slice(prefix), value),
            None => self.0.remove(prefix),
        };
    }

    /// The entries whose prefix the key has, the longest first.
    pub fn covering<'a>(&'a self, key: &[u8]) -> impl Iterator<Item = (&'a Bytes, &'a T)> {
        let mut rest = Some(key);
        std::iter::from_fn(move || {
            loop {
                let key = rest?;
                let (prefix, value) = self.0.range::<[u8], _>((Unbounded, Included(key))).next_back()?;
                if key.starts_with(prefix) {
                    rest = prefix.len().checked_sub(1).map(|shorter| &key[..shorter]);
                    return Some((prefix, value));
                }
                // A longer prefix of the key would lie between this entry and the key.
                rest = Some(&key[..prefix.iter().zip(key).take_while(|(a, b)| a == b).count()]);
            }
        })
    }

    /// The entries under whose prefix a range may have keys.
    pub fn overlapping<'a>(&'a self, key: &[u8], range_end: &[u8]) -> impl Iterator<Item = (&'a Bytes, &'a T)> {
        let within = self.0.range::<[u8], _>((Excluded(key), Unbounded));
        self.covering(key).chain(within.take_while(move |(prefix, _)| is_before_end(prefix, range_end)))
    }
}

/// Whether a range may have keys with this prefix.
pub fn overlaps(prefix: &[u8], key: &[u8], range_end: &[u8]) -> bool {
    key.starts_with(prefix) || key < prefix && is_before_end(prefix, range_end)
}

/// An empty end selects no further key, and a zero byte all of them.
fn is_before_end(key: &[u8], range_end: &[u8]) -> bool {
    range_end == [0] || key < range_end
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookups_agree_with_a_search_of_all_entries() {
        let word = |number: u32| format!("{number:b}")[1..].to_owned().into_bytes();
        for step in 1..8 {
            let mut map = PrefixMap::default();
            (1..32).step_by(step).for_each(|number| map.set(&word(number), Some(())));
            for key in (1..64).map(word) {
                let expected: Vec<_> = map.iter().rev().filter(|(prefix, _)| key.starts_with(prefix)).collect();
                assert_eq!(map.covering(&key).collect::<Vec<_>>(), expected);
                for end in (1..16).map(word).chain([vec![0]]) {
                    let mut found: Vec<_> = map.overlapping(&key, &end).collect();
                    found.sort();
                    assert_eq!(found, map.iter().filter(|(p, _)| overlaps(p, &key, &end)).collect::<Vec<_>>());
                }
            }
        }
        assert!(overlaps(b"/b/", b"/a", b"/c") && overlaps(b"/b/", b"/b/x", b"") && overlaps(b"/b/", b"\0", b"\0"));
        assert!(!overlaps(b"/b/", b"/a", b"/b/") && !overlaps(b"/b/", b"/a", b"") && !overlaps(b"/b/", b"/b0", b"\0"));
    }
}

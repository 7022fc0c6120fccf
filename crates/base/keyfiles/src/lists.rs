//! The lengths of a file's lists. Its keys alone don't show that a list has lost its last items.

use std::collections::BTreeMap;

/// The memory limit. Lists beyond it are not remembered.
const BYTES_MAX: usize = 8 << 20;
const OVERHEAD_BYTES: usize = 96;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Lists {
    lengths: BTreeMap<Vec<u8>, u64>,
    bytes: usize,
}

impl Lists {
    /// `path` is what the keys of the items have before their numbers.
    pub fn add(&mut self, path: &[u8], length: u64) {
        self.bytes += path.len() + OVERHEAD_BYTES;
        if self.bytes <= BYTES_MAX {
            let known = self.lengths.entry(path.to_vec()).or_default();
            *known = length.max(*known);
        }
    }

    /// Whether no list was left out for lack of memory.
    pub fn is_complete(&self) -> bool {
        self.bytes <= BYTES_MAX
    }

    /// Paths and lengths, in the order of keys.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], u64)> {
        self.lengths.iter().map(|(path, length)| (&path[..], *length))
    }

    /// The lists whose paths begin with `old`, with `new` in its place.
    pub fn with_prefix(self, old: &[u8], new: &[u8]) -> Lists {
        let moved = |(path, length): (Vec<u8>, u64)| Some(([new, path.strip_prefix(old)?].concat(), length));
        Lists { lengths: self.lengths.into_iter().filter_map(moved).collect(), bytes: self.bytes }
    }

    /// Whether a key belongs to an item after the end of a list.
    pub fn is_surplus(&self, key: &[u8]) -> bool {
        let mut start = 0;
        key.split(|byte| *byte == b'/').any(|name| {
            let length = self.lengths.get(&key[..start]);
            start += name.len() + 1;
            length.is_some_and(|length| String::from_utf8_lossy(name).parse().is_ok_and(|index: u64| index >= *length))
        })
    }
}

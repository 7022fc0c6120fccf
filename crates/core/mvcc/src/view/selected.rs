//! Keys that a range has copied out of the index, so that it can own its view.

use crate::index::KeyMeta;

#[derive(Default)]
pub(super) struct SelectedKeys {
    /// All keys, concatenated.
    keys: Vec<u8>,
    /// The end of each key in `keys`, and its state at the range's revision.
    entries: Vec<(usize, KeyMeta)>,
}

impl SelectedKeys {
    pub fn push(&mut self, key: &[u8], meta: KeyMeta) {
        // Most ranges have one key, and growing an empty vector costs more than making one.
        if self.entries.capacity() == 0 {
            *self = SelectedKeys { keys: key.to_vec(), entries: vec![(key.len(), meta)] };
            return;
        }
        self.keys.extend_from_slice(key);
        self.entries.push((self.keys.len(), meta));
    }

    pub fn get(&self, i: usize) -> (&[u8], KeyMeta) {
        let start = i.checked_sub(1).map_or(0, |before| self.entries[before].0);
        let (end, meta) = self.entries[i];
        (&self.keys[start..end], meta)
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether a walk by key has copied enough at a time.
    pub fn is_full_slice(&self) -> bool {
        self.len() >= 64 || self.keys.len() >= 64 << 10
    }

    pub fn clear(&mut self) {
        self.keys.clear();
        self.entries.clear();
    }
}

//! A short list of byte strings in one allocation.

/// One more than a node holds: it is split after it has overflowed.
pub const CAPACITY: usize = 33;

#[derive(Debug)]
pub struct Strings {
    bytes: Vec<u8>,
    len: usize,
    /// String `i` is `bytes[offsets[i]..offsets[i + 1]]`.
    offsets: [u32; CAPACITY + 1],
}

/// The allocation grows in these steps. Doubling it would waste a quarter of the index's memory.
const GROWTH_BYTES: usize = 64;

impl Default for Strings {
    fn default() -> Strings {
        Strings { bytes: Vec::new(), len: 0, offsets: [0; CAPACITY + 1] }
    }
}

impl Clone for Strings {
    /// Leaves room, because a copy is made in order to change it.
    fn clone(&self) -> Strings {
        let mut bytes = Vec::with_capacity((self.bytes.len() + GROWTH_BYTES / 2).next_multiple_of(GROWTH_BYTES));
        bytes.extend_from_slice(&self.bytes);
        Strings { bytes, ..*self }
    }
}

impl Strings {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn get(&self, i: usize) -> &[u8] {
        debug_assert!(i < self.len, "string {i} of {}", self.len);
        &self.bytes[self.offsets[i] as usize..self.offsets[i + 1] as usize]
    }

    pub fn replace(&mut self, i: usize, string: &[u8]) {
        let (start, end, old_total) = (self.offsets[i] as usize, self.offsets[i + 1] as usize, self.bytes.len());
        let total = old_total - (end - start) + string.len();
        assert!(u32::try_from(total).is_ok(), "{total} bytes of keys in one node");
        if total > old_total {
            self.bytes.reserve_exact(total.next_multiple_of(GROWTH_BYTES) - old_total);
            self.bytes.resize(total, 0);
        }
        self.bytes.copy_within(end..old_total, start + string.len());
        self.bytes[start..start + string.len()].copy_from_slice(string);
        self.bytes.truncate(total);
        if self.bytes.capacity() > 2 * total + GROWTH_BYTES {
            self.bytes.shrink_to_fit();
        }
        for offset in &mut self.offsets[i + 1..=self.len] {
            *offset = *offset - (end - start) as u32 + string.len() as u32;
        }
    }

    pub fn insert(&mut self, i: usize, string: &[u8]) {
        self.offsets.copy_within(i..=self.len, i + 1);
        self.len += 1;
        self.replace(i, string);
    }

    pub fn push(&mut self, string: &[u8]) {
        self.insert(self.len, string);
    }

    pub fn remove(&mut self, i: usize) {
        self.replace(i, &[]);
        self.offsets.copy_within(i + 1..=self.len, i);
        self.len -= 1;
    }

    pub fn append(&mut self, other: &Strings) {
        (0..other.len).for_each(|i| self.push(other.get(i)));
    }

    /// Moves the strings from `at` on to a new list.
    pub fn split_off(&mut self, at: usize) -> Strings {
        let start = self.offsets[at];
        let mut right =
            Strings { bytes: self.bytes.split_off(start as usize), len: self.len - at, ..Strings::default() };
        for (new, old) in right.offsets.iter_mut().zip(&self.offsets[at..=self.len]) {
            *new = old - start;
        }
        self.len = at;
        self.bytes.shrink_to_fit();
        right
    }
}

/// The first of `len` positions for which `is_before` is false. It must be false for all later ones.
pub fn partition_point(len: usize, is_before: impl Fn(usize) -> bool) -> usize {
    let (mut low, mut high) = (0, len);
    while low < high {
        let middle = (low + high) / 2;
        if is_before(middle) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    low
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn little_memory_is_unused_after_growing_copying_and_shrinking() {
        let unused = |strings: &Strings| strings.bytes.capacity() - strings.bytes.len();
        let mut strings = Strings::default();
        for i in 0..CAPACITY {
            strings.push(&[i as u8; 25]);
            let copy = strings.clone();
            assert_eq!(copy.get(i), [i as u8; 25]);
            assert!(unused(&strings) <= 128 && unused(&copy) <= 128, "{i}");
        }
        for _ in 0..CAPACITY {
            strings.remove(0);
            assert!(unused(&strings) <= strings.bytes.len() + 128);
        }
    }
}

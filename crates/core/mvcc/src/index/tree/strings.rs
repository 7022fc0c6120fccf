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
    fn the_allocation_grows_in_small_steps() {
        let mut strings = Strings::default();
        for count in 1..=CAPACITY {
            strings.push(&[7; 25]);
            assert_eq!(strings.bytes.capacity(), (count * 25).next_multiple_of(GROWTH_BYTES));
        }
    }

    #[test]
    fn a_copy_has_room_for_a_small_change_and_not_much_more() {
        for len in 0..200 {
            let mut strings = Strings::default();
            strings.push(&vec![7; len]);
            let copy = strings.clone();
            assert!((32..96).contains(&(copy.bytes.capacity() - len)), "{len} bytes");
            assert_eq!(copy.get(0), strings.get(0));
        }
    }

    #[test]
    fn memory_is_returned_once_more_than_half_of_it_is_unused() {
        let mut strings = Strings::default();
        strings.push(&[7; 1024]);
        // One step of growth is always allowed to be unused.
        for (len, capacity) in [(1000, 1024), (480, 1024), (479, 479), (479, 479), (480, 512), (0, 0)] {
            strings.replace(0, &vec![7; len]);
            assert_eq!(strings.bytes.capacity(), capacity, "{len} bytes");
        }
    }
}

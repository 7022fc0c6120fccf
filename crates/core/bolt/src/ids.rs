//! A fast hasher for ids that this process generates itself, so that no one can choose colliding values.

use std::hash::Hasher;

/// Hashes consecutive numbers with a single multiplication.
#[derive(Clone, Copy, Debug, Default)]
pub struct IdHasher(u64);

impl Hasher for IdHasher {
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64(self.0 ^ u64::from(*byte)));
    }

    fn write_u64(&mut self, id: u64) {
        self.0 = mix(id);
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

/// Distributes the id over both the low and the high bits.
pub(crate) fn mix(id: u64) -> u64 {
    let mixed = id.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed ^ (mixed >> 32)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Hash tables use both the lowest and the highest bits.
    fn assert_spread(what: &str, write: impl Fn(&mut IdHasher, u64)) {
        let hash = |n| {
            let mut hasher = IdHasher::default();
            write(&mut hasher, n);
            hasher.finish()
        };
        let hashes: std::collections::BTreeSet<u64> = (0..2000).map(hash).collect();
        assert_eq!(hashes.len(), 2000, "{what}");
        for bit in (0..8).chain(56..64) {
            let ones = hashes.iter().filter(|hash| *hash >> bit & 1 == 1).count();
            assert!((850..1150).contains(&ones), "{what}: bit {bit} is set in {ones} of 2000 hashes");
        }
    }

    #[test]
    fn similar_ids_get_different_and_evenly_spread_hashes() {
        assert_spread("consecutive", |hasher, n| hasher.write_u64(n));
        assert_spread("with equal low bits", |hasher, n| hasher.write_u64(n << 16));
        assert_spread("as bytes", |hasher, n| hasher.write(&(n as u32).to_le_bytes()));
    }
}

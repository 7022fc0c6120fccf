//! Unpredictable random numbers for salts, keys and tokens.

use aws_lc_rs::rand::{SecureRandom, SystemRandom};
use nonpoison::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::io;

/// A generator seeded by the system.
pub struct Random(Mutex<StdRng>);

impl Random {
    /// Fails if the system provides no random numbers.
    pub fn new() -> io::Result<Random> {
        let mut seed = <StdRng as SeedableRng>::Seed::default();
        SystemRandom::new().fill(&mut seed).map_err(|_| io::Error::other("the system gives no random numbers"))?;
        Ok(Random(Mutex::new(StdRng::from_seed(seed))))
    }

    pub fn bytes<const N: usize>(&self) -> [u8; N] {
        let mut bytes = [0; N];
        self.0.lock().fill_bytes(&mut bytes);
        bytes
    }

    /// A uniformly distributed number below `bound`.
    pub fn below(&self, bound: u8) -> u8 {
        // Bytes above the last whole multiple of `bound` would favour small numbers.
        let limit = 256 - 256 % u16::from(bound);
        loop {
            let [byte] = self.bytes::<1>();
            if u16::from(byte) < limit {
                return byte % bound;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_differ_and_are_uniform_below_their_bound() {
        let (one, other) = (Random::new().expect("random"), Random::new().expect("random"));
        assert_ne!(one.bytes::<16>(), one.bytes::<16>());
        assert_ne!(one.bytes::<16>(), other.bytes::<16>());
        let mut seen = [0; 52];
        (0..20_000).for_each(|_| seen[usize::from(one.below(52))] += 1);
        assert!(seen.iter().all(|count| (150..800).contains(count)), "{seen:?}");
    }
}

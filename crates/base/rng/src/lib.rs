//! Seeded random numbers, for election timeouts, simulations and tests. Never use them for secrets.
//!
//! Unlike with the standard generators of `rand`, a seed gives the same numbers on every machine and in every release.
//! Recorded seeds of tests rely on that, so no method may change what it draws. The crate reads no source of entropy.

use std::collections::BTreeSet;

/// The step between two states: 2^64 divided by the golden ratio.
const STEP: u64 = 0x9e37_79b9_7f4a_7c15;

/// A SplitMix64 generator. The field is its state, which begins as the seed.
#[derive(Clone, Debug)]
pub struct Rng(pub u64);

impl Rng {
    /// A generator whose numbers differ from those of `Rng(seed)`, so that one seed can serve both.
    pub fn scrambled(seed: u64) -> Rng {
        Rng(seed.wrapping_mul(STEP) ^ 0x5851_f42d_4c95_7f2d)
    }

    /// An independent generator.
    pub fn fork(&mut self) -> Rng {
        Rng(self.next_u64())
    }

    pub fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(STEP);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A number in `0..bound`. If the bound is 0, it returns 0 and draws nothing.
    pub fn below(&mut self, bound: u64) -> u64 {
        if bound == 0 { 0 } else { self.next_u64() % bound }
    }

    /// Like [`Rng::below`], for indexes and counts.
    pub fn below_usize(&mut self, bound: usize) -> usize {
        self.below(bound as u64) as usize
    }

    /// A number in `from..=to`.
    pub fn between(&mut self, from: u64, to: u64) -> u64 {
        from + self.below(to - from + 1)
    }

    /// Like [`Rng::between`], for indexes and counts.
    pub fn between_usize(&mut self, from: usize, to: usize) -> usize {
        self.between(from as u64, to as u64) as usize
    }

    /// True with a probability of 1 in `n`.
    pub fn one_in(&mut self, n: u64) -> bool {
        self.below(n) == 0
    }

    /// True with this probability in percent.
    pub fn percent(&mut self, chance: usize) -> bool {
        self.below_usize(100) < chance
    }

    /// True with this probability in thousandths.
    pub fn permille(&mut self, chance: u64) -> bool {
        self.below(1000) < chance
    }

    /// An element of a slice that is not empty.
    pub fn pick<T: Clone>(&mut self, from: &[T]) -> T {
        from[self.below_usize(from.len())].clone()
    }

    /// The items in a random order.
    pub fn shuffled<T>(&mut self, items: impl IntoIterator<Item = T>) -> Vec<T> {
        let mut items: Vec<T> = items.into_iter().collect();
        for last in (1..items.len()).rev() {
            items.swap(last, self.between_usize(0, last));
        }
        items
    }

    /// `count` elements of a set, or all if it has fewer.
    pub fn some<T: Copy + Ord>(&mut self, from: &BTreeSet<T>, count: usize) -> BTreeSet<T> {
        self.shuffled(from).into_iter().take(count).copied().collect()
    }

    /// An element of a set that is not empty.
    pub fn one<T: Copy>(&mut self, from: &BTreeSet<T>) -> T {
        *self.shuffled(from)[0]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Recorded seeds replay their runs only while this holds.
    #[test]
    fn the_numbers_are_those_of_the_reference_implementation() {
        let mut rng = Rng(1_234_567);
        let expected = [6_457_827_717_110_365_317, 3_203_168_211_198_807_973, 9_817_491_932_198_370_423];
        assert_eq!(expected.map(|_| rng.next_u64()), expected);
    }

    #[test]
    fn a_bound_of_zero_draws_nothing() {
        let mut rng = Rng(7);
        assert_eq!(rng.below(0), 0);
        assert_eq!(rng.next_u64(), Rng(7).next_u64());
    }
}

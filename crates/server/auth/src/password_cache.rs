//! Caches verified passwords, so that not every login costs a bcrypt. Only keyed hashes are kept: they do not reveal a
//! password, and include the stored hash, so that a changed password no longer matches.

use super::random::Random;
use aws_lc_rs::hmac;
use nonpoison::Mutex;
use std::collections::HashSet;

/// The size of each of the two generations.
const GENERATION_MAX: usize = 2048;

/// The keyed hash of a verified password.
pub type Mark = [u8; 32];

/// The verified passwords. When a generation is full, the older one is dropped.
pub struct PasswordCache {
    /// Random for each process.
    key: hmac::Key,
    generations: Mutex<[HashSet<Mark>; 2]>,
}

impl PasswordCache {
    pub fn new(random: &Random) -> PasswordCache {
        let secret: [u8; 32] = random.bytes();
        PasswordCache { key: hmac::Key::new(hmac::HMAC_SHA256, &secret), generations: Mutex::default() }
    }

    /// The mark of a password for a user with this stored hash.
    pub fn mark(&self, user: &str, stored: &[u8], password: &str) -> Mark {
        let mut context = hmac::Context::with_key(&self.key);
        for part in [user.as_bytes(), stored, password.as_bytes()] {
            context.update(&(part.len() as u64).to_be_bytes());
            context.update(part);
        }
        let mut mark = Mark::default();
        mark.copy_from_slice(context.sign().as_ref());
        mark
    }

    pub fn contains(&self, mark: &Mark) -> bool {
        self.generations.lock().iter().any(|generation| generation.contains(mark))
    }

    pub fn insert(&self, mark: Mark) {
        let mut generations = self.generations.lock();
        if generations[0].len() >= GENERATION_MAX {
            generations.swap(0, 1);
            generations[0].clear();
        }
        generations[0].insert(mark);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_is_bounded_and_marks_are_specific() {
        let random = Random::new().expect("random");
        let verified = PasswordCache::new(&random);
        let mark = verified.mark("ann", b"hash", "secret");
        assert_ne!(mark, verified.mark("ann", b"hash", "Secret"));
        assert_ne!(mark, verified.mark("ann", b"hash2", "secret"));
        assert_ne!(mark, verified.mark("annh", b"ash", "secret"));
        assert_ne!(
            mark,
            PasswordCache::new(&random).mark("ann", b"hash", "secret"),
            "every process has a key of its own"
        );
        assert!(!verified.contains(&mark));
        verified.insert(mark);
        assert!(verified.contains(&mark));
        for number in 0..5 * GENERATION_MAX {
            verified.insert(verified.mark("eve", b"hash", &number.to_string()));
            let generations = verified.generations.lock();
            assert!(generations.iter().all(|generation| generation.len() <= GENERATION_MAX));
        }
        assert!(!verified.contains(&mark), "the oldest are dropped");
    }
}

//! Simple tokens: sixteen random letters, a dot, and an index. The member that handles the login chooses the letters.
//! The index is that of the last entry before the one that issues the token, or of the issuing entry itself while the
//! cluster version is 3.4. Each member keeps a token for a time after its last use there.

use super::random::Random;
use nonpoison::{RwLock, RwLockWriteGuard};
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// More than the usual number of concurrent lookups, and few enough to iterate over.
const SHARDS: usize = 16;
/// Letters before the dot.
const LETTERS: usize = 16;
/// The default lifetime.
const TTL_DEFAULT: Duration = Duration::from_mins(5);
/// Using a token renews its deadline only if that moves it by at least this much.
const RENEWAL_STEP_MILLIS: u64 = 50;
/// A shard is searched for expired tokens when it reaches this size, and then twice the size that was left.
const SWEEP_MIN: usize = 64;

/// All tokens of this member.
pub struct SimpleTokens {
    shards: [RwLock<Shard>; SHARDS],
    hasher: RandomState,
    ttl: Duration,
    /// Deadlines count from here.
    began: Instant,
}

#[derive(Default)]
struct Shard {
    /// By their letters.
    tokens: HashMap<Box<str>, Entry>,
    sweep_at: usize,
}

struct Entry {
    user: Arc<str>,
    /// The index in the token.
    named: u64,
    /// Milliseconds since the table began; moved by every use.
    deadline: AtomicU64,
}

impl SimpleTokens {
    /// A `ttl` of zero means the default, as in etcd.
    pub fn new(ttl: Duration) -> SimpleTokens {
        let ttl = if ttl.is_zero() { TTL_DEFAULT } else { ttl };
        SimpleTokens { shards: Default::default(), hasher: RandomState::new(), ttl, began: Instant::now() }
    }

    /// The letters of a new token.
    pub fn prefix(random: &Random) -> String {
        (0..LETTERS).map(|_| char::from(letter(random.below(52)))).collect()
    }

    fn shard(&self, letters: &str) -> &RwLock<Shard> {
        &self.shards[self.hasher.hash_one(letters) as usize % SHARDS]
    }

    fn now(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn deadline(&self, now: u64) -> u64 {
        now.saturating_add(u64::try_from(self.ttl.as_millis()).unwrap_or(u64::MAX))
    }

    /// Adds a token that an entry has issued.
    pub fn keep(&self, token: &str, user: &str) {
        let Some((letters, named)) = parts(token) else { return };
        let now = self.now();
        let entry = Entry { user: user.into(), named, deadline: AtomicU64::new(self.deadline(now)) };
        let mut shard = write(self.shard(letters));
        if shard.tokens.len() >= shard.sweep_at.max(SWEEP_MIN) {
            shard.tokens.retain(|_, entry| *entry.deadline.get_mut() > now);
            shard.sweep_at = shard.tokens.len() * 2;
        }
        shard.tokens.insert(letters.into(), entry);
    }

    /// The user of a token, whose lifetime restarts. etcd 3.5.0 to 3.5.2 put the next index into the token, which is
    /// accepted too.
    pub fn user_of(&self, token: &str) -> Option<Arc<str>> {
        let (letters, named) = parts(token)?;
        let now = self.now();
        let shard = self.shard(letters).read();
        let entry = shard.tokens.get(letters)?;
        let is_named = named == entry.named || named.checked_sub(1) == Some(entry.named);
        if !is_named || entry.deadline.load(Ordering::Relaxed) <= now {
            return None;
        }
        // Every store invalidates the cache line for the other threads that use the token.
        let deadline = self.deadline(now);
        if deadline.saturating_sub(entry.deadline.load(Ordering::Relaxed)) >= RENEWAL_STEP_MILLIS {
            entry.deadline.store(deadline, Ordering::Relaxed);
        }
        Some(entry.user.clone())
    }

    /// Drops the tokens of one user.
    pub fn drop_user(&self, user: &str) {
        for shard in &self.shards {
            write(shard).tokens.retain(|_, entry| *entry.user != *user);
        }
    }

    /// Drops all tokens.
    pub fn drop_all(&self) {
        for shard in &self.shards {
            *write(shard) = Shard::default();
        }
    }

    /// The index in a token; `None` if the text is not a simple token.
    pub fn index_in(token: &str) -> Option<u64> {
        parts(token).map(|(_, index)| index)
    }

    #[cfg(test)]
    fn len(&self) -> usize {
        self.shards.iter().map(|shard| shard.read().tokens.len()).sum()
    }
}

/// The letters and the index.
fn parts(token: &str) -> Option<(&str, u64)> {
    let (letters, index) = token.split_once('.')?;
    if index.starts_with('+') { None } else { Some((letters, index.parse().ok()?)) }
}

fn letter(number: u8) -> u8 {
    if number < 26 { b'a' + number } else { b'A' + number - 26 }
}

fn write(shard: &RwLock<Shard>) -> RwLockWriteGuard<'_, Shard> {
    shard.write()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_have_etcds_form() {
        let random = Random::new().expect("random");
        let prefix = SimpleTokens::prefix(&random);
        assert!(prefix.len() == 16 && prefix.bytes().all(|b| b.is_ascii_alphabetic()), "{prefix}");
        assert_ne!(prefix, SimpleTokens::prefix(&random));
        assert_eq!(SimpleTokens::index_in("abc.17"), Some(17));
        for wrong in ["", "abc", "abc.", "abc.x", "abc.+1", "abc.-1", "a.1.2", "a.18446744073709551616"] {
            assert_eq!(SimpleTokens::index_in(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn tokens_are_dropped_by_user_or_all_together() {
        let tokens = SimpleTokens::new(Duration::ZERO);
        assert_eq!(tokens.ttl, TTL_DEFAULT);
        for (token, user) in [("a.1", "ann"), ("b.2", "bob"), ("c.3", "ann")] {
            tokens.keep(token, user);
        }
        assert_eq!(tokens.user_of("a.1").as_deref(), Some("ann"));
        assert_eq!(tokens.user_of("a.2").as_deref(), Some("ann"), "as etcd 3.5.0 issues it");
        for wrong in ["", "a", "a.", "a.x", "a.0", "a.3", "a.11", "b.2.", "d.1", ".1"] {
            assert_eq!(tokens.user_of(wrong), None, "{wrong}");
        }
        tokens.drop_user("ann");
        assert_eq!((tokens.user_of("a.1"), tokens.user_of("c.3")), (None, None));
        assert_eq!(tokens.user_of("b.2").as_deref(), Some("bob"));
        tokens.drop_all();
        assert_eq!(tokens.user_of("b.2"), None);
    }

    #[test]
    fn use_renews_a_token_and_expired_ones_are_removed() {
        let mut tokens = SimpleTokens::new(Duration::from_secs(100));
        tokens.keep("a.1", "ann");
        tokens.keep("b.2", "bob");
        let later = |tokens: &mut SimpleTokens, secs| tokens.began -= Duration::from_secs(secs);
        later(&mut tokens, 60);
        assert!(tokens.user_of("a.1").is_some());
        later(&mut tokens, 60);
        assert!(tokens.user_of("a.1").is_some(), "renewed by its use");
        assert!(tokens.user_of("b.2").is_none(), "not used for longer than its time");
        later(&mut tokens, 200);
        for number in 0..SHARDS * SWEEP_MIN * 4 {
            tokens.keep(&format!("x{number}.1"), "eve");
            later(&mut tokens, 1);
        }
        assert!(tokens.len() <= SHARDS * SWEEP_MIN + 100, "{} are kept", tokens.len());
    }
}

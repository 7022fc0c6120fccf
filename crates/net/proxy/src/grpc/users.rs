//! Remembers the users to which the tokens were issued.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use super::connections::Owner;

/// At least this many of the most recently used tokens are remembered.
const TOKENS_MIN: usize = 16 << 10;

/// Tokens are kept as hashes. A name gives no rights: the member checks the token of each call.
#[derive(Default)]
pub struct Users {
    hasher: RandomState,
    recent_names: HashMap<u64, Arc<str>>,
    older_names: HashMap<u64, Arc<str>>,
}

impl Users {
    pub fn note_login(&mut self, token: &[u8], name: Arc<str>) {
        if self.recent_names.len() >= TOKENS_MIN {
            self.older_names = std::mem::take(&mut self.recent_names);
        }
        self.recent_names.insert(self.hasher.hash_one(token), name);
    }

    pub fn name_of(&mut self, token: &[u8]) -> Option<Arc<str>> {
        let hash = self.hasher.hash_one(token);
        if let Some(name) = self.older_names.remove(&hash) {
            self.note_login(token, name);
        }
        self.recent_names.get(&hash).cloned()
    }

    pub fn owner_of(&mut self, token: &[u8]) -> Owner {
        self.name_of(token).map_or_else(|| Owner::Token(self.hasher.hash_one(token)), Owner::User)
    }
}

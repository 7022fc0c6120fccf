//! The keys of locks and elections that this member has recently granted to the calls that created them. No cleanup of
//! such a key is pending, so its holder can ask again without a write, as in etcd.

use nonpoison::Mutex;
use std::collections::BTreeSet;

/// A key that is forgotten only costs that write.
const KEYS_MAX: usize = 4096;

/// A key is known by its create revision.
#[derive(Default)]
pub struct GrantedLocks(Mutex<BTreeSet<i64>>);

impl GrantedLocks {
    pub fn add(&self, create_revision: i64) {
        let mut revisions = self.0.lock();
        revisions.insert(create_revision);
        if revisions.len() > KEYS_MAX {
            revisions.pop_first();
        }
    }

    pub fn contains(&self, create_revision: i64) -> bool {
        self.0.lock().contains(&create_revision)
    }
}

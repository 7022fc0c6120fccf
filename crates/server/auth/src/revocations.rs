//! The lowest auth revision at which the signed tokens of each user are valid. A signed token can't be deleted, but
//! each member remembers when a user was deleted or got another password, and rejects older tokens. Changes that this
//! member has not seen, since it started later or received a snapshot, count as having happened at that moment.

use nonpoison::RwLock;
use std::collections::HashMap;

/// Beyond this number of users a revocation applies to all of them.
const USERS_MAX: usize = 10_000;

/// The lowest valid revisions of all users.
pub struct Revocations(RwLock<Known>);

struct Known {
    of_all: u64,
    of_users: HashMap<String, u64>,
}

impl Revocations {
    /// Revokes everything before the revision at which the member starts.
    pub fn new(revision: u64) -> Revocations {
        Revocations(RwLock::new(Known { of_all: revision, of_users: HashMap::new() }))
    }

    /// The lowest revision at which this user's tokens are valid.
    pub fn of(&self, user: &str) -> u64 {
        let known = self.0.read();
        known.of_users.get(user).copied().unwrap_or(0).max(known.of_all)
    }

    /// Revokes this user's tokens from before `revision`.
    pub fn raise(&self, user: &str, revision: u64) {
        let mut known = self.0.write();
        if known.of_users.len() >= USERS_MAX {
            known.of_all = known.of_all.max(revision);
            known.of_users.clear();
        }
        known.of_users.insert(user.to_owned(), revision);
    }

    /// Revokes all tokens from before `revision`.
    pub fn raise_all(&self, revision: u64) {
        let mut known = self.0.write();
        *known = Known { of_all: revision, of_users: HashMap::new() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_revoked_for_one_user_or_for_all() {
        let revocations = Revocations::new(3);
        assert_eq!(revocations.of("ann"), 3);
        revocations.raise("ann", 5);
        assert_eq!((revocations.of("ann"), revocations.of("bob")), (5, 3));
        revocations.raise_all(7);
        assert_eq!((revocations.of("ann"), revocations.of("bob")), (7, 7));
        for user in 0..=USERS_MAX {
            revocations.raise(&user.to_string(), 9);
        }
        assert_eq!(revocations.of("bob"), 9, "beyond the limit all users share one revision");
    }
}

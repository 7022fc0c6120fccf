//! Users, roles and permissions: the replicated auth store.
//!
//! [`AuthStore`] is cheap to clone. `commands` changes it and returns the writes for its buckets. Tokens are not
//! replicated; every member keeps its own and learns about revocations through [`crate::Effect`]s.

mod apply;
mod check;
pub(crate) mod commands;
pub mod password;
mod permissions;

use std::sync::{Arc, OnceLock};

use imbl::{OrdMap, OrdSet};
use prost::Message;
use proto::authpb;

use crate::versions::Version;

pub use permissions::{Access, Permissions, is_valid_range};

/// The name of the user and of the role with all permissions.
pub const ROOT: &str = "root";

/// Whether the name of a simple token contains the index of its own entry, as in 3.4, rather than that of the entry
/// before, as in later releases. Members only accept each other's tokens if they use the same rule.
pub fn tokens_are_named_as_in_3_4(cluster: Option<Version>) -> bool {
    cluster.is_some_and(|version| version < Version::V3_5)
}

/// The index of the entry that created a simple token, given the index in the token's name.
pub fn token_entry_index(named: u64, as_in_3_4: bool) -> u64 {
    if as_in_3_4 { named } else { named.saturating_add(1) }
}

/// A user. The merged permissions of its roles are computed on first use.
#[derive(Clone, Debug)]
pub struct User {
    pub stored: authpb::User,
    permissions: Arc<OnceLock<Permissions>>,
}

impl User {
    /// Creates a user from its stored form.
    pub fn new(stored: authpb::User) -> User {
        User { stored, permissions: Arc::default() }
    }

    /// Whether the user has a role.
    pub fn has_role(&self, role: &str) -> bool {
        self.stored.roles.iter().any(|r| r == role)
    }

    /// Whether the user can only log in with a certificate.
    pub fn has_no_password(&self) -> bool {
        self.stored.options.is_some_and(|o| o.no_password)
    }
}

impl PartialEq for User {
    /// Ignores the permissions, which are derived from the other fields.
    fn eq(&self, other: &User) -> bool {
        self.stored == other.stored
    }
}

type Name = Arc<str>;

/// The state of users and roles.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AuthStore {
    enabled: bool,
    /// Increases with every change of users, roles and permissions, and when authentication is disabled. 1 in a fresh
    /// store.
    revision: u64,
    users: OrdMap<Name, Arc<User>>,
    roles: OrdMap<Name, Arc<authpb::Role>>,
    /// A role and a user that has it. Like `sum`, it is kept current by `set_user` and `set_role`.
    grants: OrdSet<(Name, Name)>,
    /// The sum of the hashes of all users and roles.
    sum: u32,
}

impl AuthStore {
    /// Whether authentication is enabled.
    pub fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// The auth revision. Credentials that were checked at an older revision are no longer valid.
    pub fn revision(&self) -> u64 {
        self.revision
    }

    /// A user by name.
    pub fn user(&self, name: &str) -> Option<&User> {
        self.users.get(name).map(Arc::as_ref)
    }

    /// All users with their names, in the order of these.
    pub fn users(&self) -> impl Iterator<Item = (&str, &User)> {
        self.users.iter().map(|(name, user)| (&**name, &**user))
    }

    /// A role by name.
    pub fn role(&self, name: &str) -> Option<&authpb::Role> {
        self.roles.get(name).map(Arc::as_ref)
    }

    /// A digest of everything except the password hashes, which each member of etcd 3.4 salts differently. The order of
    /// roles and permissions is ignored, because releases sort them differently.
    pub(crate) fn digest(&self) -> u32 {
        // A fresh store gets the revision 1 from its first entry here, and from its start in etcd.
        hash(if self.enabled { "on" } else { "off" }, &self.revision.max(1).to_le_bytes()).wrapping_add(self.sum)
    }

    /// Sets the first revision of a fresh store. Returns whether it was fresh.
    pub(crate) fn start(&mut self) -> bool {
        let fresh = self.revision == 0;
        self.revision = self.revision.max(1);
        fresh
    }

    /// Builds the store from the contents of its buckets.
    pub(crate) fn load(
        enabled: bool,
        revision: u64,
        users: impl IntoIterator<Item = authpb::User>,
        roles: impl IntoIterator<Item = authpb::Role>,
    ) -> AuthStore {
        let name = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let mut store = AuthStore { enabled, revision, ..AuthStore::default() };
        roles.into_iter().for_each(|role| store.set_role(&name(&role.name), Some(role)));
        users.into_iter().for_each(|user| store.set_user(&name(&user.name), Some(user)));
        store
    }

    fn permissions<'a>(&self, user: &'a User) -> &'a Permissions {
        user.permissions.get_or_init(|| {
            let roles = user.stored.roles.iter().filter_map(|name| self.role(name));
            Permissions::merge(roles.flat_map(|role| &role.key_permission))
        })
    }

    /// Adds, replaces or deletes a user.
    fn set_user(&mut self, name: &str, user: Option<authpb::User>) {
        let name = Name::from(name);
        let grant = |role: &String| (Name::from(role.as_str()), name.clone());
        if let Some(old) = self.users.remove(&name) {
            self.sum = self.sum.wrapping_sub(user_hash(&name, &old.stored));
            for role in &old.stored.roles {
                self.grants.remove(&grant(role));
            }
        }
        if let Some(user) = user {
            self.sum = self.sum.wrapping_add(user_hash(&name, &user));
            self.grants.extend(user.roles.iter().map(grant));
            self.users.insert(name, Arc::new(User::new(user)));
        }
    }

    /// Adds, replaces or deletes a role, and drops the merged permissions of its users.
    fn set_role(&mut self, name: &str, role: Option<authpb::Role>) {
        if let Some(old) = self.roles.remove(name) {
            self.sum = self.sum.wrapping_sub(role_hash(name, &old));
        }
        if let Some(role) = role {
            self.sum = self.sum.wrapping_add(role_hash(name, &role));
            self.roles.insert(name.into(), Arc::new(role));
        }
        for (user_name, user) in self.users_with_role(name) {
            self.users.insert(user_name, Arc::new(User::new(user)));
        }
    }

    /// In the order of their names.
    fn users_with_role(&self, role: &str) -> Vec<(Name, authpb::User)> {
        let grants =
            self.grants.range((Name::from(role), Name::from(""))..).take_while(|(granted, _)| &**granted == role);
        grants.filter_map(|(_, name)| Some((name.clone(), self.user(name)?.stored.clone()))).collect()
    }
}

fn hash(owner: &str, what: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(owner.as_bytes()), what)
}

fn user_hash(name: &str, user: &authpb::User) -> u32 {
    user.roles.iter().map(|role| hash(name, role.as_bytes())).fold(hash(name, b"\0user"), u32::wrapping_add)
}

fn role_hash(name: &str, role: &authpb::Role) -> u32 {
    let permissions = role.key_permission.iter().map(|permission| hash(name, &permission.encode_to_vec()));
    permissions.fold(hash(name, b"\0role"), u32::wrapping_add)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(name: &'static str, roles: &[&str]) -> authpb::User {
        authpb::User { name: name.into(), roles: roles.iter().map(ToString::to_string).collect(), ..Default::default() }
    }

    fn reader_of(name: &'static str, key: &'static str) -> authpb::Role {
        authpb::Role {
            name: name.into(),
            key_permission: vec![authpb::Permission { key: key.into(), ..Default::default() }],
        }
    }

    #[test]
    fn a_change_copies_only_the_users_that_it_concerns() {
        let may_read =
            |store: &AuthStore, key| store.permissions(store.user("a").unwrap()).allow(Access::Read, key, b"");
        let users = [user("a", &["r"]), user("b", &["r2"]), user("c", &["r", "r2"])];
        let before = AuthStore::load(true, 1, users.clone(), [reader_of("r", "old"), reader_of("r2", "other")]);
        assert!(may_read(&before, b"old"));
        let mut after = before.clone();
        after.set_role("r", Some(reader_of("r", "new")));
        after.set_user("c", None);
        assert!(may_read(&after, b"new") && !may_read(&after, b"old") && may_read(&before, b"old"));
        assert!(std::ptr::eq(before.user("b").unwrap(), after.user("b").unwrap()));
        assert_eq!(
            after,
            AuthStore::load(true, 1, users[..2].to_vec(), [reader_of("r", "new"), reader_of("r2", "other")])
        );
    }
}

//! Users and roles as stored and as sent. A missing list is `null`, which differs from an empty one.

use axum::http::StatusCode;
use serde::{Deserialize, Serialize};

pub(super) const ROOT: &str = "root";
pub(super) const GUEST: &str = "guest";

type List = Option<Vec<String>>;

/// The HTTP status and the text of an error. The text follows `auth: `.
pub(super) type Refusal = (StatusCode, String);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct User {
    #[serde(deserialize_with = "text")]
    pub user: String,
    #[serde(deserialize_with = "text", skip_serializing_if = "String::is_empty")]
    pub password: String,
    pub roles: List,
    #[serde(skip_serializing_if = "is_none_or_empty")]
    pub grant: List,
    #[serde(skip_serializing_if = "is_none_or_empty")]
    pub revoke: List,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Role {
    #[serde(deserialize_with = "text")]
    pub role: String,
    #[serde(deserialize_with = "or_default")]
    pub permissions: Permissions,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grant: Option<Permissions>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub revoke: Option<Permissions>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Permissions {
    #[serde(deserialize_with = "or_default")]
    pub kv: ReadWrite,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ReadWrite {
    pub read: List,
    pub write: List,
}

fn is_none_or_empty(list: &List) -> bool {
    list.as_ref().is_none_or(Vec::is_empty)
}

fn or_default<'de, D: serde::Deserializer<'de>, T: Default + Deserialize<'de>>(from: D) -> Result<T, D::Error> {
    Ok(Option::deserialize(from)?.unwrap_or_default())
}

fn text<'de, D: serde::Deserializer<'de>>(from: D) -> Result<String, D::Error> {
    or_default(from)
}

fn items(list: &List) -> &[String] {
    list.as_deref().unwrap_or_default()
}

fn conflict(text: String) -> Refusal {
    (StatusCode::CONFLICT, text)
}

impl User {
    pub(super) fn roles(&self) -> &[String] {
        items(&self.roles)
    }

    /// Reports whether the request grants or revokes roles.
    pub(super) fn has_changes(&self) -> bool {
        !(is_none_or_empty(&self.grant) && is_none_or_empty(&self.revoke))
    }

    /// The user root always has the role root.
    pub(super) fn with_root_role(mut self) -> User {
        if self.user == ROOT && !self.roles().iter().any(|role| role == ROOT) {
            self.roles.get_or_insert_default().push(ROOT.to_owned());
        }
        self
    }

    /// Applies a change to this user. `hash` is the new password, if there is one.
    pub(super) fn merge(&self, change: &User, hash: Option<String>) -> Result<User, Refusal> {
        let mut roles: Vec<String> = self.roles().to_vec();
        for role in items(&change.grant) {
            if roles.contains(role) {
                return Err(conflict(format!("Granting duplicate role {role} for user {}", change.user)));
            }
            roles.push(role.clone());
        }
        for role in items(&change.revoke) {
            if !roles.contains(role) {
                return Err(conflict(format!("Revoking ungranted role {role} for user {}", change.user)));
            }
            roles.retain(|known| known != role);
        }
        roles.sort();
        roles.dedup();
        let password = hash.unwrap_or_else(|| self.password.clone());
        Ok(User { user: self.user.clone(), password, roles: Some(roles), grant: None, revoke: None })
    }
}

impl Role {
    /// A role that permits access to all keys.
    pub(super) fn with_all_keys(name: &str) -> Role {
        let all = || Some(vec!["/*".to_owned()]);
        let permissions = Permissions { kv: ReadWrite { read: all(), write: all() } };
        Role { role: name.to_owned(), permissions, grant: None, revoke: None }
    }

    /// Reports whether the request grants or revokes permissions.
    pub(super) fn has_changes(&self) -> bool {
        [&self.grant, &self.revoke].into_iter().any(|change| change.as_ref().is_some_and(|change| !change.is_empty()))
    }

    /// Applies a change to this role.
    pub(super) fn merge(&self, change: &Role) -> Result<Role, Refusal> {
        let mut kv = self.permissions.kv.clone();
        if let Some(grant) = &change.grant {
            kv.read = granted(&kv.read, &grant.kv.read, "read")?;
            kv.write = granted(&kv.write, &grant.kv.write, "write")?;
        }
        if let Some(revoke) = &change.revoke {
            kv.read = revoked(&kv.read, &revoke.kv.read);
            kv.write = revoked(&kv.write, &revoke.kv.write);
        }
        Ok(Role { role: self.role.clone(), permissions: Permissions { kv }, grant: None, revoke: None })
    }

    /// Reports whether the role permits access to a key.
    pub(super) fn permits(&self, key: &str, writes: bool) -> bool {
        self.role == ROOT || self.patterns(writes).iter().any(|pattern| matches(pattern, key))
    }

    /// Reports whether the role permits access to a key and everything below it.
    pub(super) fn permits_below(&self, key: &str, writes: bool) -> bool {
        let is_prefix = |pattern: &&String| pattern.ends_with('*');
        self.role == ROOT || self.patterns(writes).iter().filter(is_prefix).any(|pattern| matches(pattern, key))
    }

    fn patterns(&self, writes: bool) -> &[String] {
        items(if writes { &self.permissions.kv.write } else { &self.permissions.kv.read })
    }
}

impl Permissions {
    pub(super) fn is_empty(&self) -> bool {
        is_none_or_empty(&self.kv.read) && is_none_or_empty(&self.kv.write)
    }
}

fn granted(have: &List, more: &List, kind: &str) -> Result<List, Refusal> {
    let mut all = items(have).to_vec();
    for pattern in items(more) {
        if all.contains(pattern) {
            return Err(conflict(format!("Granting duplicate {kind} permission {pattern}")));
        }
        all.push(pattern.clone());
    }
    all.sort();
    all.dedup();
    Ok(Some(all))
}

fn revoked(have: &List, less: &List) -> List {
    let mut rest: Vec<String> = items(have).iter().filter(|known| !items(less).contains(known)).cloned().collect();
    rest.sort();
    rest.dedup();
    Some(rest)
}

fn matches(pattern: &str, key: &str) -> bool {
    match pattern.strip_suffix('*') {
        Some(prefix) => key.starts_with(prefix),
        None => key == pattern,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn role(patterns: &[&str]) -> Role {
        let list = Some(patterns.iter().map(|pattern| (*pattern).to_owned()).collect());
        let permissions = Permissions { kv: ReadWrite { read: list, write: None } };
        Role { role: "r".into(), permissions, grant: None, revoke: None }
    }

    #[test]
    fn patterns_are_exact_or_prefixes() {
        let role = role(&["/a", "/b/*", ""]);
        for (key, plain, below) in [
            ("/a", true, false),
            ("/a/x", false, false),
            ("/b", false, false),
            ("/b/", true, true),
            ("/b/c", true, true),
        ] {
            assert_eq!((role.permits(key, false), role.permits_below(key, false)), (plain, below), "{key}");
            assert!(!role.permits(key, true));
        }
        assert!(Role::with_all_keys(ROOT).permits_below("/x", true));
        assert!(!role.permits("x", false), "an empty pattern is no prefix");
    }

    #[test]
    fn duplicate_grants_and_unmatched_revocations_are_refused() {
        let user = User { user: "u".into(), roles: Some(vec!["b".into()]), ..User::default() };
        let list = |names: &[&str]| Some(names.iter().map(|name| (*name).to_owned()).collect::<Vec<_>>());
        let grant = |grant, revoke| User { user: "u".into(), grant, revoke, ..User::default() };
        assert_eq!(user.merge(&grant(list(&["a"]), list(&["b"])), None).unwrap().roles, list(&["a"]));
        assert_eq!(user.merge(&grant(list(&["b"]), None), None).unwrap_err().1, "Granting duplicate role b for user u");
        assert_eq!(user.merge(&grant(None, list(&["c"])), None).unwrap_err().1, "Revoking ungranted role c for user u");
        assert_eq!(serde_json::to_string(&User::default()).unwrap(), r#"{"user":"","roles":null}"#);
    }
}

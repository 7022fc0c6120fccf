//! Reads and changes users and roles in the v2 store.

use axum::http::StatusCode;
use proto::etcdserverpb::V2Request;
use serde::Serialize;
use serde::de::DeserializeOwned;
use state::v2::{AUTH_PREFIX, ErrorCode, ListOptions, V2Error};

use super::super::V2;
use super::super::response::go_json;
use super::objects::{Refusal, Role, User};

/// Why a request about users or roles failed.
pub(super) enum Failure {
    Refused(Refusal),
    /// The request is malformed.
    Input(&'static str),
    /// An error of the v2 store.
    Tree(V2Error),
}

pub(super) fn refused<T>(status: StatusCode, text: String) -> Result<T, Failure> {
    Err(Failure::Refused((status, text)))
}

impl From<Refusal> for Failure {
    fn from(refusal: Refusal) -> Failure {
        Failure::Refused(refusal)
    }
}

impl From<V2Error> for Failure {
    fn from(error: V2Error) -> Failure {
        Failure::Tree(error)
    }
}

/// Reports whether a name is a single path segment. Any other would lead out of the directory of users and roles, to
/// keys that any client can write. etcd follows such names.
pub(super) fn is_path_segment(name: &str) -> bool {
    !name.is_empty() && name != "." && name != ".." && !name.contains('/')
}

impl V2 {
    /// Reports whether v2 authentication is on. It counts as a read in the statistics of the store.
    pub(super) fn is_v2_auth_enabled(&self) -> bool {
        self.read("/enabled").unwrap_or(false)
    }

    fn read<T: DeserializeOwned>(&self, path: &str) -> Option<T> {
        let event = self.handle.view().v2().get(&format!("{AUTH_PREFIX}{path}"), ListOptions::default(), 0).ok()?;
        serde_json::from_str(event.node.value.as_deref()?).ok()
    }

    pub(super) fn stored_user(&self, name: &str) -> Option<User> {
        if !is_path_segment(name) {
            return None;
        }
        Some(self.read::<User>(&format!("/users/{name}"))?.with_root_role())
    }

    pub(super) fn stored_role(&self, name: &str) -> Option<Role> {
        is_path_segment(name).then(|| self.read(&format!("/roles/{name}")))?
    }

    pub(super) fn user_names(&self) -> Vec<String> {
        self.handle.view().v2().names(&format!("{AUTH_PREFIX}/users"))
    }

    pub(super) fn role_names(&self) -> Vec<String> {
        self.handle.view().v2().names(&format!("{AUTH_PREFIX}/roles"))
    }

    /// Waits until this member has applied all earlier changes, so that a change starts from the current state.
    pub(super) async fn read_index(&self) -> Result<(), Failure> {
        self.handle.read_index().await.map_err(|error| Failure::Tree(member::v2::internal(error.text())))
    }

    /// Writes an object. `exists` says whether it must exist already or must not.
    pub(super) async fn store(&self, path: &str, object: &impl Serialize, exists: bool) -> Result<(), V2Error> {
        self.ensure_directories().await?;
        self.put(path, go_json(object), false, exists).await
    }

    pub(super) async fn remove(&self, path: &str) -> Result<(), V2Error> {
        self.ensure_directories().await?;
        let path = format!("{AUTH_PREFIX}{path}");
        let request = V2Request { method: "DELETE".into(), path, ..V2Request::default() };
        self.handle.propose_v2(request).await.map(|_| ())
    }

    /// Creates the directories for users and roles with the first change.
    async fn ensure_directories(&self) -> Result<(), V2Error> {
        if self.handle.view().v2().value(&format!("{AUTH_PREFIX}/enabled")).is_some() {
            return Ok(());
        }
        for path in ["", "/users/", "/roles/"] {
            ignore_existing(self.put(path, String::new(), true, false).await)?;
        }
        ignore_existing(self.put("/enabled", "false".to_owned(), false, false).await)
    }

    async fn put(&self, path: &str, val: String, dir: bool, exists: bool) -> Result<(), V2Error> {
        let (method, path) = ("PUT".to_owned(), format!("{AUTH_PREFIX}{path}"));
        let request = V2Request { method, path, val, dir, prev_exist: Some(exists), ..V2Request::default() };
        self.handle.propose_v2(request).await.map(|_| ())
    }
}

fn ignore_existing(outcome: Result<(), V2Error>) -> Result<(), V2Error> {
    match outcome {
        Err(error) if error.code == ErrorCode::KeyExists => Ok(()),
        outcome => outcome,
    }
}

#[cfg(test)]
mod tests {
    use super::is_path_segment;

    #[test]
    fn names_with_several_segments_are_refused() {
        assert!(["root", "a.b", "..a", "a..", "é"].into_iter().all(is_path_segment));
        assert!(!["", ".", "..", "../../1/pub/me", "a/b", "/"].into_iter().any(is_path_segment));
    }
}

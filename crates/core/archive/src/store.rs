//! The interface of the storage that holds an archive.

use bytes::Bytes;

/// A flat set of immutable objects. Names consist of ASCII letters, digits, `-`, `.` and `/`. Calls block, and end
/// within a bounded time.
pub trait Store: Send + Sync {
    /// Creates an object, atomically and durably, unless it exists. After an error other than `Exists` the object may
    /// still appear, also later. `Exists` may also be the result of this call's own earlier attempt.
    fn create(&self, name: &str, content: Bytes) -> Result<(), StoreError>;

    fn get(&self, name: &str) -> Result<Bytes, StoreError>;

    /// The objects below a folder such as `log`, with their full names, sorted by name. With `after`, only those whose
    /// names are greater. An object whose creation has ended before the call is listed.
    fn list(&self, folder: &str, after: Option<&str>) -> Result<Vec<Listed>, StoreError>;

    /// Succeeds also if the object is missing.
    fn delete(&self, name: &str) -> Result<(), StoreError>;

    /// A hint: these objects will probably be read next, in this order. Their sizes may be estimates.
    fn read_ahead(&self, _upcoming: &mut dyn Iterator<Item = Listed>) {}
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    pub name: String,
    pub size_bytes: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    #[error("the object {0} exists already")]
    Exists(String),
    #[error("the object {0} is missing")]
    Missing(String),
    /// The store refuses the credentials, or lacks the bucket or a feature. Another attempt will not help.
    #[error("{0}")]
    Refused(String),
    /// Another attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
}

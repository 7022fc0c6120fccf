//! The object that points to the location where a restored cluster continues its archive. Members neither read nor
//! write it.

use crate::catalog::Archive;
use crate::error::Result;
use crate::store::{Store, StoreError};

const NAME: &str = "successor";

/// The location of the next archive, if the cluster was restored or has moved its archive.
pub fn successor(store: &dyn Store) -> Result<Option<String>> {
    match store.get(NAME) {
        Ok(content) => Ok(Some(String::from_utf8_lossy(&content).trim().to_owned())),
        Err(StoreError::Missing(_)) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Records the location of the next archive, unless one is recorded already. The location is stored as plain text, so
/// it must not contain a secret.
pub fn name_successor(store: &dyn Store, location: &str) -> Result<()> {
    match store.create(NAME, format!("{location}\n").into()) {
        Ok(()) | Err(StoreError::Exists(_)) => Ok(()),
        Err(error) => Err(error.into()),
    }
}

/// Removes the record of the successor, because the cluster uses this archive again.
pub fn forget_successor(store: &dyn Store, location: &str) -> Result<()> {
    if successor(store)?.as_deref() == Some(location) { Ok(store.delete(NAME)?) } else { Ok(()) }
}

impl Archive {
    pub fn successor(&self) -> Result<Option<String>> {
        successor(self.objects.store.as_ref())
    }
}

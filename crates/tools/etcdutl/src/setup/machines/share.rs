//! An archive in a directory that the machines share. The operator's machine need not have it, so this goes through a member's.

use std::sync::Arc;

use archive::store::{Listed, Store, StoreError};
use bytes::Bytes;

use super::session::{Failure, Session};

const MISSING: Option<u8> = Some(5);
const EXISTS: Option<u8> = Some(6);

pub struct Share {
    pub session: Arc<Session>,
    pub root: String,
}

impl Share {
    fn call(&self, operation: &str, name: &str, input: &[u8]) -> Result<Vec<u8>, StoreError> {
        let path = format!("{}/{name}", self.root);
        let called = self.session.send(operation, &[&path], &mut &input[..], input.len() as u64);
        called.map_err(|Failure { code, text }| match code {
            MISSING => StoreError::Missing(name.to_owned()),
            EXISTS => StoreError::Exists(name.to_owned()),
            // A failed connection stays so.
            _ => StoreError::Refused(text),
        })
    }
}

impl Store for Share {
    /// Unlike the objects of members, one that is created here may be seen incomplete.
    fn create(&self, name: &str, content: Bytes) -> Result<(), StoreError> {
        self.call("create", name, &content).map(drop)
    }

    fn get(&self, name: &str) -> Result<Bytes, StoreError> {
        self.call("get", name, &[]).map(Bytes::from)
    }

    fn list(&self, folder: &str, after: Option<&str>) -> Result<Vec<Listed>, StoreError> {
        let parse = |line: &str| {
            let (size, name) = line.split_once(' ')?;
            Some(Listed { name: format!("{folder}/{name}"), size_bytes: size.parse().ok()? })
        };
        let output = self.call("list", folder, &[])?;
        let mut listed: Vec<Listed> = String::from_utf8_lossy(&output).lines().filter_map(parse).collect();
        listed.retain(|object| after.is_none_or(|after| object.name.as_str() > after));
        listed.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(listed)
    }

    fn delete(&self, name: &str) -> Result<(), StoreError> {
        self.call("delete", name, &[]).map(drop)
    }
}

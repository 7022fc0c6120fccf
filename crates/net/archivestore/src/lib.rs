//! Folders and object storage as the place of an archive, and the sources of its key. This crate does not know what the objects contain.
//!
//! No error text contains credentials. `docs/object-storage.md` lists the URLs and the variables; `bucket` says what is
//! assumed of each service.

mod bucket;
mod credentials;
mod failure;
mod folder;
mod http;
mod key;
mod location;
mod reader;
mod services;
mod variables;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use archive::store::{Store, StoreError};

pub use key::KeySource;
use location::Location;
pub use location::display_url;
pub use reader::for_reading;
pub use variables::{has_credentials, is_file_variable};

/// Environment variables by name.
pub type Variables = BTreeMap<String, String>;

/// The URL or the configuration of its service is wrong.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot use {url:?} as an archive: {reason}")]
pub struct OpenError {
    url: String,
    reason: String,
}

/// Opens `file:///PATH`, a plain path, `s3://`, `gs://` or `az://`, with credentials from the environment. Creates
/// nothing and makes no network call. The store can be called and dropped on any thread; its calls block.
pub fn open(url: &str) -> Result<Arc<dyn Store>, OpenError> {
    open_with(url, &environment())
}

/// Checks a URL for use on another machine. Returns its directory, or `None` for a bucket.
pub fn directory_of(url: &str) -> Result<Option<PathBuf>, OpenError> {
    match Location::parse(url).map_err(|reason| OpenError { url: display_url(url), reason })? {
        Location::Folder(path) => Ok(Some(path)),
        Location::Bucket(_) => Ok(None),
    }
}

/// The files from which [`open`] or its store take credentials or authorities, each with the variable that names it.
pub fn credential_files(url: &str) -> Vec<(&'static str, PathBuf)> {
    match Location::parse(url) {
        Ok(Location::Bucket(location)) => services::files(location.service, &environment()),
        Ok(Location::Folder(_)) | Err(_) => Vec::new(),
    }
}

fn environment() -> Variables {
    let text = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
        Some((name.into_string().ok()?, value.into_string().ok()?))
    };
    std::env::vars_os().filter_map(text).collect()
}

/// Like [`open`], with these variables for credentials and endpoints instead of the environment.
pub fn open_with(url: &str, variables: &Variables) -> Result<Arc<dyn Store>, OpenError> {
    let refused = |reason| OpenError { url: display_url(url), reason };
    match Location::parse(url).map_err(refused)? {
        Location::Folder(path) => Ok(Arc::new(folder::FolderStore::new(&path).map_err(refused)?)),
        Location::Bucket(location) => {
            let prefix = location.prefix.clone();
            let clients = services::Clients::new(location, variables.clone()).map_err(refused)?;
            Ok(Arc::new(bucket::BucketStore::new(clients, &prefix).map_err(refused)?))
        }
    }
}

/// Names come from listings and from the contents of objects, and must not lead out of the archive.
fn check_name(name: &str) -> Result<(), StoreError> {
    if is_name(name) { Ok(()) } else { Err(StoreError::Refused(format!("{name:?} is not a valid object name"))) }
}

/// Listings leave out everything else, such as the temporary files of programs that copy an archive.
fn is_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-' || byte == b'.';
    name.split('/').all(|part| !part.is_empty() && !part.starts_with('.') && part.bytes().all(is_allowed))
}

/// Far above the size of any object that an archive contains. Bounds the memory that a foreign object can take.
const OBJECT_BYTES_MAX: u64 = 1 << 30;

fn check_size(name: &str, size_bytes: u64) -> Result<(), StoreError> {
    if size_bytes > OBJECT_BYTES_MAX {
        return Err(StoreError::Refused(format!("{name} has {size_bytes} bytes, too many for an archive's object")));
    }
    Ok(())
}

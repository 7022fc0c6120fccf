//! A folder with a file for each key.

mod names;
mod write;

pub use write::{FolderWriter, inherit_access};

use std::path::Path;

use gotext::{io_error_text, quote_bytes};
use walkdir::{DirEntry, WalkDir};

use crate::conflicts::ConflictMarks;
use crate::{Entry, Error, Gaps, Result, Sink};

/// The folder in which an export gathers its files. While it exists, the others may be incomplete.
const STAGING: &str = ".etcdctl-export";
/// Kubernetes has this link in each mount of a ConfigMap or Secret. Its own names there begin with two dots.
const MOUNT_LINK: &str = "..data";
/// Far more than any cluster accepts. A larger file is there by mistake, and must not be read into memory.
const FILE_BYTES_MAX: u64 = 64 << 20;
/// By default a walk keeps each folder above its position open, and a key may have more parts than a process may open files.
const OPEN_FOLDERS_MAX: usize = 32;

/// One step of a walk.
type Visited = std::result::Result<DirEntry, walkdir::Error>;

pub fn read(root: &Path, sink: Sink<'_>) -> Result<Gaps> {
    let root = &root.canonicalize()?;
    if !root.is_dir() {
        return Err(Error::Whole("it is not a directory".into()));
    }
    if root.join(STAGING).exists() {
        return Err(Error::Whole(format!("an export has not finished; run it again, or remove {STAGING}")));
    }
    read_files(root, sink)
}

/// `root` must be canonical.
fn read_files(root: &Path, sink: Sink<'_>) -> Result<Gaps> {
    let (is_mount, mut gaps) = (root.join(MOUNT_LINK).is_symlink(), Gaps::default());
    let is_ignored = |path: &Path| {
        let name = path.file_name().unwrap_or_default();
        if is_mount {
            return name.as_encoded_bytes().starts_with(b"..") || name == STAGING;
        }
        let key = || path.strip_prefix(root).map(names::key_of);
        gaps.hidden.extend(names::may_be_meant_as_key(name).then(key).into_iter().flatten());
        gaps.ignored.extend(names::is_ignored(name).then(key).into_iter().flatten());
        names::is_ignored(name)
    };
    for entry in entries_except(WalkDir::new(root).follow_links(true), is_ignored) {
        let entry = entry.map_err(|error| walk_error(root, &error))?;
        let path = entry.path().strip_prefix(root).expect("invariant: the walk stays below its root");
        let failed = |error| Error::of_path(path, io_error_text(&error));
        // Otherwise a link in a repository could copy any file of the machine into the cluster.
        if entry.path_is_symlink() && !entry.path().canonicalize().map_err(failed)?.starts_with(root) {
            return Err(Error::of_path(path, "the link leads out of the directory"));
        }
        if entry.file_type().is_dir() {
            continue;
        }
        if !entry.file_type().is_file() {
            return Err(Error::of_path(path, "it is not a regular file"));
        }
        if entry.path().metadata().map_err(failed)?.len() > FILE_BYTES_MAX {
            return Err(Error::of_path(path, "it is too large for a value"));
        }
        let value = std::fs::read(entry.path()).map_err(failed)?;
        if let Some(line) = ConflictMarks::in_value(&value) {
            gaps.conflict = Some(format!("line {line} of {}", quote_bytes(path.as_os_str().as_encoded_bytes())));
        }
        sink(Entry { key: names::key_of(path), line: 0, value })?;
    }
    Ok(gaps)
}

/// The files and folders below the root that belong to keys, each folder before its content.
fn entries(walk: WalkDir) -> impl Iterator<Item = Visited> {
    entries_except(walk, |path| path.file_name().is_some_and(names::is_ignored))
}

fn entries_except(walk: WalkDir, mut is_ignored: impl FnMut(&Path) -> bool) -> impl Iterator<Item = Visited> {
    let mut walk = walk.min_depth(1).max_open(OPEN_FOLDERS_MAX).into_iter();
    std::iter::from_fn(move || {
        loop {
            match walk.next()? {
                Ok(entry) if !is_ignored(entry.path()) => return Some(Ok(entry)),
                Ok(entry) if entry.file_type().is_dir() => walk.skip_current_dir(),
                Ok(_) => {}
                // An editor's lock is a link that leads nowhere.
                Err(error) if error.depth() > 0 && error.path().is_some_and(&mut is_ignored) => {}
                Err(error) => return Some(Err(error)),
            }
        }
    })
}

fn walk_error(root: &Path, error: &walkdir::Error) -> Error {
    let reason = error.io_error().map_or("the link leads to a directory that contains it".to_owned(), io_error_text);
    match error.path().and_then(|path| path.strip_prefix(root).ok()).filter(|_| error.depth() > 0) {
        Some(path) => Error::of_path(path, reason),
        None => Error::Whole(reason),
    }
}

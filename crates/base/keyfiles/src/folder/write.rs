//! Writes a folder. The new files are collected in a staging folder, and replace the old ones only when all are
//! complete.

use std::collections::HashMap;
use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use gotext::io_error_text;
use walkdir::WalkDir;

use super::names::{self, VALUE_SUFFIX};
use super::{STAGING, entries, read_files, walk_error};
use crate::{Entry, Error, Result};

pub struct FolderWriter {
    root: PathBuf,
    staging: PathBuf,
    /// Whether the old files may be incomplete. The staging folder then stays after a failure, as the sign of that.
    is_damaged: bool,
    files: u64,
    /// For each path with a capital letter, its hash, indexed by the hash of its lower-case form. Such a path sorts
    /// before the paths that differ from it only in case.
    capitalized: HashMap<u64, u64>,
    case_conflict: Option<PathBuf>,
}

impl FolderWriter {
    /// Whether a folder has anything that [`FolderWriter::finish`] would remove.
    pub fn has_keys(root: &Path) -> bool {
        root.is_dir() && entries(WalkDir::new(root)).next().is_some()
    }

    pub fn create(root: &Path) -> Result<FolderWriter> {
        if let Some(member) = member_folder(root) {
            return Err(Error::Whole(format!("it would replace the data of a member, in {}", member.display())));
        }
        create_folders(root)?;
        let staging = root.join(STAGING);
        let is_damaged = staging.symlink_metadata().is_ok();
        if is_damaged {
            fs::remove_dir_all(&staging)?;
        }
        DirBuilder::new().mode(0o700).create(&staging)?;
        Ok(FolderWriter {
            root: root.to_owned(),
            staging,
            is_damaged,
            files: 0,
            capitalized: HashMap::new(),
            case_conflict: None,
        })
    }

    /// Keys must come in their order.
    pub fn write(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        let name = names::path_of(key);
        let path = self.staging.join(&name);
        self.files += 1;
        self.note_case(&name);
        let create = || File::options().write(true).create_new(true).mode(0o600).open(&path);
        let file = create().or_else(|error| match error.kind() {
            ErrorKind::NotFound | ErrorKind::NotADirectory => {
                path.parent().map_or(Ok(()), make_folder).and_then(|()| create())
            }
            _ => Err(error),
        });
        file.and_then(|mut file| file.write_all(value)).map_err(|error| match error.kind() {
            ErrorKind::InvalidFilename => Error::of_path(&name, "the key is too long for a path; use another format"),
            _ => Error::of_path(&name, io_error_text(&error)),
        })
    }

    fn note_case(&mut self, name: &Path) {
        let hash = |text: &str| BuildHasherDefault::<DefaultHasher>::default().hash_one(text);
        for path in name.ancestors() {
            let text = path.to_string_lossy();
            let lower = text.to_lowercase();
            match self.capitalized.get(&hash(&lower)) {
                Some(first) if *first != hash(&text) => _ = self.case_conflict.get_or_insert_with(|| path.to_owned()),
                None if lower != text => _ = self.capitalized.insert(hash(&lower), hash(&text)),
                _ => {}
            }
        }
    }

    /// A path that differs from another one only in case. Most file systems of Windows and macOS treat them as the
    /// same.
    pub fn case_conflict(&self) -> Option<&Path> {
        self.case_conflict.as_deref()
    }

    /// Whether an import of the old files would give the new keys and values.
    fn is_unchanged(&self) -> bool {
        let mut files = 0;
        let mut compare = |Entry { key, value, .. }| {
            let path = self.staging.join(names::path_of(&key));
            let new = fs::read(if path.is_dir() { beside_folder(&path) } else { path })?;
            files += 1;
            if new == value { Ok(()) } else { Err(Error::Whole("a value differs".into())) }
        };
        self.root.canonicalize().is_ok_and(|root| read_files(&root, &mut compare).is_ok()) && files == self.files
    }

    /// Replaces the files that an import would read, and leaves the others, such as those of git. Follows no link.
    /// Returns the number of old files that have no successor.
    pub fn finish(mut self) -> Result<u64> {
        self.is_damaged = !self.is_unchanged();
        if !self.is_damaged {
            return Ok(0);
        }
        let (mut folders, mut removed) = (Vec::new(), 0);
        for entry in entries(WalkDir::new(&self.root)) {
            let entry = entry.map_err(|error| walk_error(&self.root, &error))?;
            let path = entry.path().strip_prefix(&self.root).expect("a walk stays below its root");
            let old = entry.path().symlink_metadata().map_err(|error| Error::of_path(path, io_error_text(&error)))?;
            let new = self.staging.join(path);
            let is_same = |found: Metadata| old.is_file() && found.is_file() && found.len() == old.len();
            let is_kept = new.metadata().is_ok_and(is_same) && fs::read(entry.path()).ok() == Some(fs::read(&new)?);
            match new.metadata() {
                Ok(found) if found.file_type() == old.file_type() => inherit_access(&new, &old)?,
                Ok(_) => {}
                Err(_) => removed += u64::from(!old.is_dir()),
            }
            // A walk is done with a folder when it comes to an entry that is no deeper.
            folders.drain((entry.depth() - 1).min(folders.len())..).rev().try_for_each(remove_if_empty)?;
            if entry.file_type().is_dir() {
                folders.push(entry.into_path());
            } else {
                fs::remove_file(if is_kept { &new } else { entry.path() })?;
            }
        }
        folders.into_iter().rev().try_for_each(remove_if_empty)?;
        move_content(&self.staging, &self.root)?;
        Ok(removed)
    }
}

/// Gives a new file or folder the permissions of the one that it replaces, and its owner and group where that is allowed.
pub fn inherit_access(new: &Path, old: &Metadata) -> io::Result<()> {
    let _only_root_may = chown(new, Some(old.uid()), Some(old.gid())).or_else(|_| chown(new, None, Some(old.gid())));
    fs::set_permissions(new, Permissions::from_mode(old.mode() & 0o777))
}

impl Drop for FolderWriter {
    fn drop(&mut self) {
        if !self.is_damaged {
            // If the staging folder can't be removed, an import reports it, and the next export removes it.
            let _stays = fs::remove_dir_all(&self.staging);
        }
    }
}

/// The folder `member` of a data directory that is above `root`, or up to two levels below it.
fn member_folder(root: &Path) -> Option<PathBuf> {
    let root = root.canonicalize().ok()?;
    let below = WalkDir::new(&root).max_depth(3).into_iter().flatten().map(walkdir::DirEntry::into_path);
    let mut near = root.ancestors().map(Path::to_owned).chain(below);
    near.find(|path| path.ends_with("member") && path.join("snap/db").is_file())
}

/// A key comes before the keys below it, so its file may have to be moved to free the name for a folder.
fn make_folder(path: &Path) -> io::Result<()> {
    if let Some(file) = path.ancestors().find(|above| above.exists()).filter(|above| above.is_file()) {
        fs::rename(file, beside_folder(file))?;
    }
    create_folders(path)
}

/// Values may be secrets.
fn create_folders(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

fn beside_folder(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(VALUE_SUFFIX);
    name.into()
}

fn remove_if_empty(folder: PathBuf) -> io::Result<()> {
    fs::remove_dir(folder)
        .or_else(|error| if error.kind() == ErrorKind::DirectoryNotEmpty { Ok(()) } else { Err(error) })
}

/// `to` has only ignored files, and folders with them. Removes `from`.
fn move_content(from: &Path, to: &Path) -> io::Result<()> {
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let target = to.join(entry.file_name());
        match (target.is_dir(), entry.file_type()?.is_dir()) {
            (true, true) => move_content(&entry.path(), &target)?,
            (true, false) => fs::rename(entry.path(), beside_folder(&target))?,
            (false, _) => fs::rename(entry.path(), target)?,
        }
    }
    fs::remove_dir(from)
}

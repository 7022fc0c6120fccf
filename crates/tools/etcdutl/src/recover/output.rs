//! Writes the chosen state to the new data directory.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use archive::Target;
use cli::exit::Exit;
use ctl_common::archive::progress::Copying;
use datadir::restore::{self, RestoreOptions};
use digest_io::IoWrapper;
use sha2::{Digest, Sha256};

use super::Failure;
use super::sources::Content;
use crate::archive::restore::Job;

const CHECKSUM_BYTES: u64 = 32;

/// A failure leaves nothing that would hinder another attempt, except a complete `kept` file.
pub fn create(content: &Content, target: &RestoreOptions, kept: Option<&Path>) -> Result<(), Exit> {
    if let Some(path) = kept {
        write_snapshot(content, path)
            .map_err(|error| Exit::error(format!("cannot create {}: {error}", path.display())))?;
    }
    let created = match kept {
        Some(path) => {
            restore::restore(&RestoreOptions { snapshot: path.to_owned(), ..target.clone() }).map_err(Failure::from)
        }
        None => restore::restore_with(target, |db| write_snapshot(content, db).and_then(|()| remove_checksum(db))),
    };
    created.map(drop).map_err(|error| Exit::error(format!("cannot create {}: {error}", target.data_dir.display())))
}

/// Writes a file like that of `snapshot save`, or none.
fn write_snapshot(content: &Content, path: &Path) -> Result<(), Failure> {
    match content {
        Content::Directory(replayed) => write_new(path, |file| replayed.write(&mut Copying::to(file))),
        Content::Member(member) => write_new(path, |file| member.write(&mut Copying::to(file))),
        Content::Archive(archive) => {
            let job = Job { archive, target: Target::Newest, raise_to: None, has_old_id: false, release: None };
            Ok(job.to_snapshot_file(path).map(drop).map_err(|exit| exit.message.unwrap_or_default())?)
        }
    }
}

/// The file gets its name only when it is complete.
fn write_new(path: &Path, write: impl FnOnce(&mut File) -> Result<(), Failure>) -> Result<(), Failure> {
    let part = path.with_added_extension("part");
    // A leftover file would keep its mode. If it can't be removed, the next line reports that it exists.
    drop(fs::remove_file(&part));
    let created = File::options().write(true).create_new(true).mode(0o600).open(&part);
    let mut file = created.map_err(|error| format!("{}: {}", path.display(), cli::io_error_reason(&error)))?;
    let written = write(&mut file).and_then(|()| Ok(file.sync_all().and_then(|()| fs::rename(&part, path))?));
    written.inspect_err(|_| drop(fs::remove_file(&part)))
}

/// Turns a snapshot file into a database.
fn remove_checksum(path: &Path) -> Result<(), Failure> {
    let file = File::options().read(true).write(true).open(path)?;
    let database_bytes = file.metadata()?.len().saturating_sub(CHECKSUM_BYTES);
    let (mut reader, mut hash, mut expected) =
        (io::BufReader::with_capacity(1 << 20, &file), IoWrapper(Sha256::new()), Vec::new());
    io::copy(&mut reader.by_ref().take(database_bytes), &mut hash)?;
    reader.read_to_end(&mut expected)?;
    if hash.0.finalize()[..] != expected {
        return Err("the checksum of the snapshot is wrong".into());
    }
    file.set_len(database_bytes)?;
    Ok(file.sync_all()?)
}

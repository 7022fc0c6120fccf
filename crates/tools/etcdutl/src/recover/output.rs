//! Writes the chosen state.

use std::fs::File;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use archive::Target;
use cli::exit::Exit;
use ctl_common::archive::progress::Copying;
use ctl_common::offline;
use datadir::restore::{self, Bump};

use super::Failure;
use super::sources::Content;
use crate::archive::restore::Job;
use crate::output::Output;

/// A failure leaves nothing that would hinder another attempt, except a complete `kept` file.
pub fn create(content: &Content, output: &Output, bump: Bump, kept: Option<&Path>) -> Result<(), Exit> {
    let Some(kept) = kept else { return create_with(output, bump, |db| write_database(content, db)) };
    create_with(&Output::SnapshotFile(kept.to_owned()), Bump::None, |db| write_database(content, db))?;
    // The source may have changed meanwhile, and all members need the same state.
    create_with(output, bump, |db| {
        std::fs::copy(kept, db)?;
        Ok(restore::remove_hash(offline::disk().as_ref(), db)?)
    })
}

fn create_with(output: &Output, bump: Bump, write_db: impl FnOnce(&Path) -> Result<(), Failure>) -> Result<(), Exit> {
    output.create(bump, |db| write_db(db).map_err(Exit::error)).map_err(|exit| {
        Exit::error(format!("cannot create {}: {}", output.path().display(), exit.message.unwrap_or_default()))
    })
}

fn write_database(content: &Content, path: &Path) -> Result<(), Failure> {
    match content {
        Content::Directory(replayed) => write_new(path, |file| replayed.write(&mut Copying::to(file))),
        Content::Member(member) => {
            write_new(path, |file| member.write(&mut Copying::to(file)))?;
            Ok(restore::remove_hash(offline::disk().as_ref(), path)?)
        }
        Content::Archive(archive) => {
            let job = Job { archive, target: Target::Newest, has_old_id: false, release: None };
            Ok(job.write_database(path).map(drop).map_err(|exit| exit.message.unwrap_or_default())?)
        }
    }
}

fn write_new(path: &Path, write: impl FnOnce(&mut File) -> Result<(), Failure>) -> Result<(), Failure> {
    let created = File::options().write(true).create_new(true).mode(0o600).open(path);
    let mut file = created.map_err(|error| format!("{}: {}", path.display(), cli::io_error_reason(&error)))?;
    write(&mut file)?;
    Ok(file.sync_all()?)
}

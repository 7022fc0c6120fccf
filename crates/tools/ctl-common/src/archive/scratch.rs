//! A temporary file in which a past state is rebuilt. It has no name, so no decrypted data stays behind however the
//! program ends.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use archive::{Archive, Replay, Target, Workspace};
use cli::exit::Exit;
use cli::{TypedFlag, Values};
use disk::{Disk, File, Metadata, Open};

use super::progress::ProgressLine;
use crate::offline;

pub const SCRATCH_DIR: TypedFlag<String> =
    TypedFlag::new("scratch-dir", "", "directory with space for a copy of the database (default $TMPDIR or /var/tmp)");

/// Creates the file in the directory of [`SCRATCH_DIR`].
pub fn workspace(flags: &Values) -> Result<Workspace, Exit> {
    // /tmp is often in memory.
    let usual = || Some(PathBuf::from("/var/tmp")).filter(|dir| dir.is_dir() && std::env::var_os("TMPDIR").is_none());
    let dir = match flags.get(SCRATCH_DIR) {
        "" => usual().unwrap_or_else(std::env::temp_dir),
        dir => PathBuf::from(dir),
    };
    let (disk, path) =
        (offline::disk(), dir.join(format!("quorate-archive-{}-{}", std::process::id(), super::now().0)));
    let created = disk.open(&path, Open::CreateNew { mode: 0o600 });
    let file = created.and_then(|file| disk.remove_file(&path).map(|()| file)).map_err(|error| {
        let reason = cli::io_error_reason(&error);
        Exit::error(format!("cannot create a temporary file in {}: {reason}; see --scratch-dir", dir.display()))
    })?;
    Ok(Workspace { disk: Arc::new(SingleFile(file)), file: path })
}

/// Rebuilds a state in a temporary file.
pub fn replay<'a>(archive: &'a Archive, target: Target, flags: &Values) -> Result<Replay<'a>, Exit> {
    let mut line = ProgressLine::default();
    archive.replay(target, &workspace(flags)?, &mut |progress| line.show(progress)).map_err(Exit::error)
}

/// A disk on which every path leads to one open file.
struct SingleFile(Arc<dyn File>);

impl Disk for SingleFile {
    fn open(&self, _: &Path, _: Open) -> io::Result<Arc<dyn File>> {
        Ok(self.0.clone())
    }

    fn metadata(&self, _: &Path) -> io::Result<Metadata> {
        Ok(Metadata { len: self.0.len()?, is_dir: false, mode: 0o600 })
    }

    /// There is no name to make durable.
    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn list(&self, _: &Path) -> io::Result<Vec<String>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn create_dir_all(&self, _: &Path, _: u32) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn remove_file(&self, _: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn remove_dir_all(&self, _: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

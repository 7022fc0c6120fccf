//! Where `snapshot save` writes. A file is replaced when the snapshot is complete. A pipe or a device gets the bytes as
//! they arrive, and is never replaced.

use std::fs::{self, File, Metadata};
use std::io::{self, IsTerminal};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum SnapshotTarget {
    /// The snapshot is written to `part`, which is then renamed.
    File { part: PathBuf },
    /// `-`, or a link to the standard output, even if that is a file.
    Stdout,
    /// Any other pipe or device.
    Stream,
}

impl SnapshotTarget {
    pub fn of(path: &Path) -> SnapshotTarget {
        match fs::metadata(path) {
            _ if path.as_os_str() == "-" => SnapshotTarget::Stdout,
            Ok(found) if (path.is_symlink() || !found.is_file()) && is_stdout(&found) => SnapshotTarget::Stdout,
            Ok(found) if !found.is_file() && !found.is_dir() => SnapshotTarget::Stream,
            // If the path is unusable, writing or renaming reports it.
            Ok(_) | Err(_) => {
                let mut part = path.as_os_str().to_owned();
                part.push(".part");
                SnapshotTarget::File { part: part.into() }
            }
        }
    }

    /// The temporary file, if there is one.
    pub fn part(&self) -> Option<&Path> {
        if let SnapshotTarget::File { part } = self { Some(part) } else { None }
    }

    /// Whether a message would become part of the snapshot, as after `2>&1`.
    pub fn gets_stderr(&self) -> bool {
        let stderr = || io::stderr().as_fd().try_clone_to_owned().map(File::from)?.metadata();
        *self == SnapshotTarget::Stdout && stderr().is_ok_and(|found| is_stdout(&found))
    }

    /// For a named pipe, this waits for a reader.
    pub fn open(&self, path: &Path) -> io::Result<File> {
        let file = match self {
            SnapshotTarget::File { part } => {
                File::options().write(true).create(true).truncate(true).mode(0o600).open(part)
            }
            SnapshotTarget::Stdout => stdout(),
            SnapshotTarget::Stream => File::options().write(true).open(path),
        }?;
        // A terminal changes bytes, and a disk would lose its file system.
        if file.is_terminal() || file.metadata()?.file_type().is_block_device() {
            return Err(io::Error::other("a terminal or a block device cannot take a snapshot"));
        }
        Ok(file)
    }
}

fn stdout() -> io::Result<File> {
    io::stdout().as_fd().try_clone_to_owned().map(File::from)
}

fn is_stdout(found: &Metadata) -> bool {
    stdout().and_then(|out| out.metadata()).is_ok_and(|out| (out.dev(), out.ino()) == (found.dev(), found.ino()))
}

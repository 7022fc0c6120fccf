//! The destinations of the audit log. Nothing is buffered here: once `write` has accepted bytes, they are in the
//! kernel.

use audit::{Chain, LINE_BYTES_MAX, Resumed, SHORT_LINE_BYTES, SYSLOG_TAG, rotation};
use config::{AuditConfig, AuditOutput, Rotation};
use flate2::read::MultiGzDecoder;
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use telemetry::logging::RotatingFile;

/// The facility `authpriv` with the severity `info`.
const SYSLOG_PRIORITY: u8 = 10 * 8 + 6;
/// Holds a whole line and a torn one.
const TAIL_BYTES: usize = 2 * LINE_BYTES_MAX + 2;

pub(super) enum Destination {
    File {
        file: RotatingFile,
        /// Keeps a second process from writing another chain into the file.
        _lock: File,
    },
    /// Standard output, a pipe or a device.
    Stream(File),
    /// Each line is sent to the path, so a restart of the daemon does no harm.
    Syslog(UnixDatagram, PathBuf),
}

impl Destination {
    /// Also returns where the chain continues. Only a file can be read back.
    pub fn open(config: &AuditConfig) -> io::Result<(Destination, Resumed)> {
        let destination = match &config.output {
            AuditOutput::Stdout => Destination::Stream(io::stdout().as_fd().try_clone_to_owned()?.into()),
            AuditOutput::Syslog(socket) => {
                UnixDatagram::unbound()?.connect(socket)?;
                Destination::Syslog(UnixDatagram::unbound()?, socket.clone())
            }
            AuditOutput::File(path) => match fs::metadata(path) {
                // `/dev/stdout` may lead to a file. A pipe that is also opened for reading does not wait for its reader.
                Ok(found) if !found.is_file() || path.starts_with("/dev") && !path.starts_with("/dev/shm") => {
                    Destination::Stream(OpenOptions::new().read(found.file_type().is_fifo()).append(true).open(path)?)
                }
                _ => return open_file(path, config.rotation),
            },
        };
        Ok((destination, Resumed::default()))
    }

    /// The name in the line that marks a start.
    pub fn kind(&self) -> &'static str {
        match self {
            Destination::File { .. } => "file",
            Destination::Stream(_) => "stream",
            Destination::Syslog(..) => "syslog",
        }
    }

    pub fn line_bytes_max(&self) -> usize {
        if matches!(self, Destination::Syslog(..)) { SHORT_LINE_BYTES } else { LINE_BYTES_MAX }
    }

    /// Rotates a file if this many bytes don't fit. Called only between lines.
    pub fn make_room(&self, bytes: usize) -> io::Result<()> {
        match self {
            Destination::File { file, .. } => file.make_room(bytes),
            Destination::Stream(_) | Destination::Syslog(..) => Ok(()),
        }
    }

    /// Whether it is a file that had no content at the last [`Destination::make_room`].
    pub fn is_empty_file(&self) -> bool {
        matches!(self, Destination::File { file, .. } if file.is_empty())
    }

    /// Writes the beginning of `lines`, and returns its length. May block.
    pub fn write(&mut self, lines: &[u8]) -> io::Result<usize> {
        match self {
            Destination::File { file, .. } => file.write_part(lines),
            Destination::Stream(stream) => stream.write(lines),
            Destination::Syslog(socket, path) => {
                let line = lines.split(|byte| *byte == b'\n').next().unwrap_or_default();
                let header = format!("<{SYSLOG_PRIORITY}>{SYSLOG_TAG}[{}]: ", std::process::id());
                socket.send_to(&[header.as_bytes(), line].concat(), path).map(|_| line.len() + 1)
            }
        }
    }
}

fn open_file(path: &Path, rotation: Rotation) -> io::Result<(Destination, Resumed)> {
    path.parent().map(fs::create_dir_all).transpose()?;
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let lock = File::create(path.with_file_name(rotation::lock_of(&name)))?;
    lock.try_lock().map_err(|error| match error {
        TryLockError::WouldBlock => io::Error::other("another process writes it"),
        TryLockError::Error(error) => error,
    })?;
    let mut resumed = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Resumed::default(),
        file => Chain::resume(&tail_of_file(file?)?),
    };
    if resumed.chain.is_none() {
        // The file was rotated after the last line.
        resumed.chain = end_of_rotated(path)?;
    }
    // Open the file only now, because opening it starts compressing and deleting old files.
    Ok((Destination::File { file: RotatingFile::open(path, rotation)?, _lock: lock }, resumed))
}

/// Files that logrotate has made may be empty, cut off, or belong to another user. Without them, a new chain begins.
fn end_of_rotated(path: &Path) -> io::Result<Option<Chain>> {
    let folder = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let names = fs::read_dir(folder)?.filter_map(|entry| entry.ok()?.file_name().into_string().ok());
    let changed = |name: &str| fs::metadata(folder.join(name)).and_then(|file| file.modified()).ok();
    for name in rotation::rotated(&path.file_name().unwrap_or_default().to_string_lossy(), names, changed).iter().rev()
    {
        let Ok(file) = File::open(folder.join(name)) else { break };
        let end =
            if name.ends_with(rotation::COMPRESSED) { tail(MultiGzDecoder::new(file)) } else { tail_of_file(file) };
        let Ok(end) = end else { break };
        if !end.is_empty() {
            return Ok(Chain::resume(&end).chain);
        }
    }
    Ok(None)
}

fn tail_of_file(mut file: File) -> io::Result<Vec<u8>> {
    file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(TAIL_BYTES as u64)))?;
    tail(file)
}

/// At least the last [`TAIL_BYTES`].
fn tail(mut source: impl Read) -> io::Result<Vec<u8>> {
    let mut tail = Vec::new();
    while source.by_ref().take(TAIL_BYTES as u64).read_to_end(&mut tail)? > 0 {
        tail.drain(..tail.len().saturating_sub(TAIL_BYTES));
    }
    Ok(tail)
}

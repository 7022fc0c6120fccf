//! Writes the files of a cluster's directory: atomically, durably, and without losing an earlier version.

use std::cell::RefCell;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use cli::exit::Exit;

/// The directory that keeps a copy of each replaced file, under its old path, followed by a number.
pub const PREVIOUS: &str = "operator/previous";
pub const SECRET: u32 = 0o600;
pub const PUBLIC: u32 = 0o644;

pub struct Files {
    pub root: PathBuf,
    changes: RefCell<Vec<Change>>,
}

enum Change {
    /// A new file or directory. A directory is recorded before the files in it.
    Created(PathBuf),
    Replaced {
        path: PathBuf,
        old: Vec<u8>,
        mode: u32,
    },
}

impl Files {
    pub fn new(root: &Path) -> Files {
        Files { root: root.to_owned(), changes: RefCell::default() }
    }

    /// Does nothing if the file has this content already. The path must begin with the root.
    pub fn write(&self, path: &Path, content: impl AsRef<[u8]>, mode: u32) -> Result<(), Exit> {
        match fs::read(path) {
            Ok(old) if old == content.as_ref() => return Ok(()),
            Ok(old) => self.save_previous(path, old)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.note_creation(path),
            Err(error) => return Err(failed("read", path, &error)),
        }
        write_atomically(path, content.as_ref(), mode).map_err(|error| failed("write", path, &error))
    }

    /// Undoes all writes. If that fails, copies of the replaced files are still in [`PREVIOUS`].
    pub fn undo(&self) -> io::Result<()> {
        self.changes.take().into_iter().rev().try_for_each(|change| match change {
            Change::Created(path) if path.is_dir() => fs::remove_dir(path),
            Change::Created(path) if path.exists() => fs::remove_file(path),
            Change::Created(_) => Ok(()),
            Change::Replaced { path, old, mode } => write_atomically(&path, &old, mode),
        })
    }

    /// Whether this command has replaced a certificate, a key or a list of CAs.
    pub fn has_replaced_certificates(&self) -> bool {
        self.has_replaced_certificates_in(&self.root)
    }

    pub fn has_replaced_certificates_in(&self, directory: &Path) -> bool {
        let is_pem = |path: &Path| path.extension().is_some_and(|extension| extension == "pem");
        let is_replaced_pem = |change: &Change| match change {
            Change::Replaced { path, .. } => path.starts_with(directory) && is_pem(path),
            Change::Created(_) => false,
        };
        self.changes.borrow().iter().any(is_replaced_pem)
    }

    fn note_creation(&self, path: &Path) {
        let missing: Vec<&Path> = path.ancestors().take_while(|part| *part != self.root && !part.exists()).collect();
        self.changes.borrow_mut().extend(missing.into_iter().rev().map(|part| Change::Created(part.to_owned())));
    }

    fn save_previous(&self, path: &Path, old: Vec<u8>) -> Result<(), Exit> {
        let base = self.root.join(PREVIOUS).join(path.strip_prefix(&self.root)?);
        let mut copies = (1..=u64::MAX).map(|number| base.with_added_extension(number.to_string()));
        let copy = copies.find(|copy| !copy.exists()).expect("some number is free");
        self.note_creation(&copy);
        write_atomically(&copy, &old, SECRET).map_err(|error| failed("write", &copy, &error))?;
        let mode = fs::metadata(path)?.permissions().mode();
        self.changes.borrow_mut().push(Change::Replaced { path: path.to_owned(), old, mode });
        Ok(())
    }
}

/// Reads a text file in any encoding that the server accepts for its own files.
pub fn read(path: &Path) -> Result<String, Exit> {
    let bytes = fs::read(path).map_err(|error| failed("read", path, &error))?;
    usertext::decode_text(bytes).map_err(|why| Exit::error(format!("{}: {why}", path.display())))
}

/// The sorted names of a directory's subdirectories. A missing directory has none.
pub fn subdirectories(path: &Path) -> Result<Vec<String>, Exit> {
    let entries = match fs::read_dir(path).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        listed => listed.map_err(|error| failed("list", path, &error))?,
    };
    let directories = entries.iter().filter(|entry| entry.path().is_dir());
    let mut names: Vec<String> = directories.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    names.sort();
    Ok(names)
}

/// Creates a directory and its missing parents durably, for their owner only.
pub fn create_directory(path: &Path) -> io::Result<()> {
    if path.is_dir() {
        return Ok(());
    }
    create_directory(parent(path))?;
    DirBuilder::new().mode(0o700).create(path)?;
    File::open(parent(path))?.sync_all()
}

pub fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

pub fn random<const BYTES: usize>() -> io::Result<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    File::open("/dev/urandom")?.read_exact(&mut bytes)?;
    Ok(bytes)
}

pub fn failed(verb: &str, path: &Path, error: &io::Error) -> Exit {
    Exit::error(format!("cannot {verb} {}: {}", path.display(), cli::io_error_reason(error)))
}

fn write_atomically(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let directory = parent(path);
    create_directory(directory)?;
    let mut file = tempfile::Builder::new().permissions(Permissions::from_mode(mode)).tempfile_in(directory)?;
    file.write_all(bytes)?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    File::open(directory)?.sync_all()
}

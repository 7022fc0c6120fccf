//! Writes the files of a cluster's directory: atomically, durably, and without losing an earlier version.

use std::cell::RefCell;
use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};

use cli::exit::Exit;

/// Has each replaced file under its old path, followed by a number.
pub const PREVIOUS: &str = "operator/previous";
pub const SECRET: u32 = 0o600;
pub const PUBLIC: u32 = 0o644;

pub struct Files {
    pub root: PathBuf,
    replaced: RefCell<Vec<PathBuf>>,
}

impl Files {
    pub fn new(root: &Path) -> Files {
        Files { root: root.to_owned(), replaced: RefCell::default() }
    }

    /// Does nothing if the file has this text already. The path must begin with the root.
    pub fn write(&self, path: &Path, text: &str, mode: u32) -> Result<(), Exit> {
        match fs::read(path) {
            Ok(old) if old == text.as_bytes() => return Ok(()),
            Ok(old) => self.keep(path, &old)?,
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(failed("read", path, &error)),
        }
        write_atomically(path, text.as_bytes(), mode).map_err(|error| failed("write", path, &error))
    }

    /// Whether this command has replaced a certificate, a key or a list of CAs.
    pub fn has_replaced_certificates(&self) -> bool {
        self.has_replaced_certificates_in(&self.root)
    }

    pub fn has_replaced_certificates_in(&self, directory: &Path) -> bool {
        let is_pem = |path: &Path| path.extension().is_some_and(|extension| extension == "pem");
        self.replaced.borrow().iter().any(|path| path.starts_with(directory) && is_pem(path))
    }

    fn keep(&self, path: &Path, old: &[u8]) -> Result<(), Exit> {
        let base = self.root.join(PREVIOUS).join(path.strip_prefix(&self.root)?);
        let mut copies = (1..=u64::MAX).map(|number| base.with_added_extension(number.to_string()));
        let copy = copies.find(|copy| !copy.exists()).expect("some number is free");
        self.replaced.borrow_mut().push(path.to_owned());
        write_atomically(&copy, old, SECRET).map_err(|error| failed("write", &copy, &error))
    }
}

pub fn read(path: &Path) -> Result<String, Exit> {
    fs::read_to_string(path).map_err(|error| failed("read", path, &error))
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

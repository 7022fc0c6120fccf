//! The paths of inodes, and the open files.

use disk::File;
use fuser::INodeNo;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[derive(Default)]
pub struct Table {
    pub numbers: BTreeMap<PathBuf, u64>,
    paths: BTreeMap<u64, PathBuf>,
    pub open: BTreeMap<u64, OpenFile>,
    next: u64,
}

/// All handles of one file share one file of the disk.
pub struct OpenFile {
    pub file: Arc<dyn File>,
    pub count: u64,
}

impl Table {
    pub fn number(&mut self, path: &Path) -> u64 {
        if let Some(number) = self.numbers.get(path) {
            return *number;
        }
        self.next += 1;
        self.numbers.insert(path.to_owned(), self.next);
        self.paths.insert(self.next, path.to_owned());
        self.next
    }

    pub fn path(&self, inode: INodeNo) -> io::Result<PathBuf> {
        self.paths.get(&inode.0).cloned().ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    pub fn forget(&mut self, path: &Path) {
        if let Some(number) = self.numbers.remove(path) {
            self.paths.remove(&number);
        }
    }

    /// Renames a file, or a directory and everything below it.
    pub fn rename(&mut self, from: &Path, to: &Path) {
        self.forget(to);
        let moved: Vec<(PathBuf, u64)> =
            self.numbers.iter().filter(|(path, _)| path.starts_with(from)).map(|(p, n)| (p.clone(), *n)).collect();
        for (path, number) in moved {
            self.numbers.remove(&path);
            let rest = path.strip_prefix(from).unwrap_or(Path::new(""));
            let path = if rest.as_os_str().is_empty() { to.to_owned() } else { to.join(rest) };
            self.numbers.insert(path.clone(), number);
            self.paths.insert(number, path);
        }
    }

    pub fn file(&self, inode: INodeNo) -> io::Result<Arc<dyn File>> {
        let open = self.open.get(&inode.0).ok_or_else(|| io::Error::from_raw_os_error(libc::EBADF))?;
        Ok(Arc::clone(&open.file))
    }
}

//! The files of the simulated disk by inode. Inodes are numbers for paths. Open files stay usable after they are removed.

use super::table::{OpenFile, Table};
use crate::cluster::faults::disk::{SharedSyncState, Syncs};
use disk::{Disk, MemDisk, Metadata, Open};
use fuser::*;
use nonpoison::{Mutex, MutexGuard};
use std::ffi::OsStr;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

/// The file system of one disk.
pub struct Files {
    pub(super) disk: MemDisk,
    pub(super) sync_state: Arc<SharedSyncState>,
    pub(super) syncs: Syncs,
    table: Mutex<Table>,
}

pub(super) fn errno(error: &io::Error) -> Errno {
    match error.raw_os_error() {
        Some(code) => Errno::from_i32(code),
        None if error.kind() == io::ErrorKind::NotFound => Errno::ENOENT,
        None => Errno::EIO,
    }
}

impl Files {
    pub fn new(disk: MemDisk, sync_state: Arc<SharedSyncState>, syncs: Syncs) -> Files {
        let mut table = Table::default();
        // The root, which has number 1.
        table.number(Path::new("/"));
        Files { disk, sync_state, syncs, table: Mutex::new(table) }
    }

    pub(super) fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock()
    }

    pub(super) fn child(&self, parent: INodeNo, name: &OsStr) -> io::Result<PathBuf> {
        Ok(self.table().path(parent)?.join(name))
    }

    pub(super) fn attributes_of(&self, path: &Path) -> io::Result<FileAttr> {
        let metadata = self.disk.metadata(path)?;
        Ok(attributes(self.table().number(path), &metadata))
    }

    /// Looks the file up by its path, or by the open file if it was removed.
    pub(super) fn attributes(&self, inode: INodeNo) -> io::Result<FileAttr> {
        let path = self.table().path(inode);
        match path {
            Ok(path) => self.attributes_of(&path),
            Err(_) => {
                let len = self.table().file(inode)?.len()?;
                Ok(attributes(inode.0, &Metadata { len, is_dir: false, mode: 0o600 }))
            }
        }
    }

    pub(super) fn open_file(&self, path: &Path, how: Open) -> io::Result<u64> {
        let mut table = self.table();
        let number = table.numbers.get(path).copied();
        if let Some(open) = number.and_then(|number| table.open.get_mut(&number)) {
            open.count += 1;
            return Ok(number.unwrap_or_default());
        }
        let file = self.disk.open(path, how)?;
        let number = table.number(path);
        table.open.insert(number, OpenFile { file, count: 1 });
        Ok(number)
    }

    pub(super) fn truncate(&self, inode: INodeNo, size: u64) -> io::Result<()> {
        let path = self.table().path(inode);
        let open = self.table().file(inode);
        match (open, path) {
            (Ok(file), _) => file.set_len(size),
            (Err(_), Ok(path)) => self.disk.open(&path, Open::Write)?.set_len(size),
            (Err(error), Err(_)) => Err(error),
        }
    }

    pub(super) fn make_dir(&self, path: &Path, mode: u32) -> io::Result<FileAttr> {
        if self.disk.exists(path)? {
            return Err(io::Error::from_raw_os_error(libc::EEXIST));
        }
        self.disk.create_dir_all(path, mode & 0o777)?;
        self.attributes_of(path)
    }

    pub(super) fn remove_dir(&self, path: &Path) -> io::Result<()> {
        if !self.disk.list(path)?.is_empty() {
            return Err(io::Error::from_raw_os_error(libc::ENOTEMPTY));
        }
        self.disk.remove_dir_all(path)?;
        self.table().forget(path);
        Ok(())
    }

    pub(super) fn allocate(&self, inode: INodeNo, offset: u64, length: u64, mode: FallocateFlags) -> io::Result<()> {
        let file = self.table().file(inode)?;
        match mode {
            _ if mode.is_empty() => file.allocate(offset + length),
            // This needs no action, since the disk has enough space.
            FallocateFlags::FALLOC_FL_KEEP_SIZE => Ok(()),
            _ => Err(io::Error::from_raw_os_error(libc::EOPNOTSUPP)),
        }
    }

    /// Runs a sync. If it is delayed, it gets its own thread, so that other operations continue.
    pub(super) fn sync(&self, reply: ReplyEmpty, work: impl FnOnce() -> io::Result<()> + Send + 'static) {
        let sync_state = Arc::clone(&self.sync_state);
        let (disk, syncs) = (self.disk.clone(), self.syncs);
        let whole = move || {
            let done = match syncs {
                _ if !sync_state.wait() => Err(io::ErrorKind::Other.into()),
                Syncs::Strict => work(),
                Syncs::Journal => work().and_then(|()| sync_names(&disk, Path::new("/"))),
                Syncs::Lying => Ok(()),
            };
            answer(reply, done);
        };
        if self.sync_state.waits() {
            std::thread::spawn(whole);
        } else {
            whole();
        }
    }
}

/// Makes the names in a directory and all directories below it durable.
pub(super) fn sync_names(disk: &MemDisk, dir: &Path) -> io::Result<()> {
    disk.sync_dir(dir)?;
    for name in disk.list(dir)? {
        let path = dir.join(name);
        if disk.metadata(&path)?.is_dir {
            sync_names(disk, &path)?;
        }
    }
    Ok(())
}

pub(super) fn answer(reply: ReplyEmpty, done: io::Result<()>) {
    match done {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(errno(&error)),
    }
}

pub(super) fn attributes(number: u64, metadata: &Metadata) -> FileAttr {
    let time = SystemTime::UNIX_EPOCH;
    FileAttr {
        ino: INodeNo(number),
        size: metadata.len,
        blocks: metadata.len.div_ceil(512),
        atime: time,
        mtime: time,
        ctime: time,
        crtime: time,
        kind: if metadata.is_dir { FileType::Directory } else { FileType::RegularFile },
        perm: (metadata.mode & 0o777) as u16,
        nlink: 1,
        uid: 0,
        gid: 0,
        rdev: 0,
        blksize: 4096,
        flags: 0,
    }
}

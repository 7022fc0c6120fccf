//! Implements the FUSE operations on a [`disk::Disk`]. The kernel handles locks.

mod files;
mod table;

pub use files::Files;

use disk::{Disk, Open};
use files::{answer, errno};
use fuser::*;
use std::ffi::OsStr;
use std::time::Duration;

/// How long the kernel may cache a response. Only the kernel changes files, so any time would be correct.
const CACHE_TIME: Duration = Duration::from_secs(1);

impl Filesystem for Files {
    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        match self.child(parent, name).and_then(|path| self.attributes_of(&path)) {
            Ok(found) => reply.entry(&CACHE_TIME, &found, Generation(0)),
            Err(error) => reply.error(errno(&error)),
        }
    }

    fn getattr(&self, _: &Request, inode: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        match self.attributes(inode) {
            Ok(found) => reply.attr(&CACHE_TIME, &found),
            Err(error) => reply.error(errno(&error)),
        }
    }

    fn setattr(
        &self,
        _: &Request,
        inode: INodeNo,
        changes: SetAttr,
        _handle: Option<FileHandle>,
        _kill_suid_gid: bool,
        reply: ReplyAttr,
    ) {
        let cut = changes.size.map_or(Ok(()), |size| self.truncate(inode, size));
        match cut.and_then(|()| self.attributes(inode)) {
            Ok(found) => reply.attr(&CACHE_TIME, &found),
            Err(error) => reply.error(errno(&error)),
        }
    }

    fn mkdir(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _umask: Mode,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        match self.child(parent, name).and_then(|path| self.make_dir(&path, u32::from(mode.bits()))) {
            Ok(made) => reply.entry(&CACHE_TIME, &made, Generation(0)),
            Err(error) => reply.error(errno(&error)),
        }
    }

    fn unlink(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        let removed = self.child(parent, name).and_then(|path| {
            self.disk.remove_file(&path)?;
            self.table().forget(&path);
            Ok(())
        });
        answer(reply, removed);
    }

    fn rmdir(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        answer(reply, self.child(parent, name).and_then(|path| self.remove_dir(&path)));
    }

    fn rename(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        new_parent: INodeNo,
        new_name: &OsStr,
        _flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        let renamed = self.child(parent, name).and_then(|from| {
            let to = self.child(new_parent, new_name)?;
            self.disk.rename(&from, &to)?;
            self.table().rename(&from, &to);
            Ok(())
        });
        answer(reply, renamed);
    }

    fn open(&self, _: &Request, inode: INodeNo, _: OpenFlags, _kill_suid_gid: bool, reply: ReplyOpen) {
        let path = self.table().path(inode);
        match path.and_then(|path| self.open_file(&path, Open::Write)) {
            Ok(number) => reply.opened(FileHandle(number), FopenFlags::empty()),
            Err(error) => reply.error(errno(&error)),
        }
    }

    fn create(
        &self,
        _: &Request,
        parent: INodeNo,
        name: &OsStr,
        mode: Mode,
        _umask: Mode,
        _flags: OpenFlags,
        _kill_suid_gid: bool,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        let made = self.child(parent, name).and_then(|path| {
            let number = self.open_file(&path, Open::Create { mode: u32::from(mode.bits()) & 0o777 })?;
            Ok((number, self.attributes_of(&path)?))
        });
        match made {
            Ok((number, made)) => {
                reply.created(&CACHE_TIME, &made, Generation(0), FileHandle(number), FopenFlags::empty());
            }
            Err(error) => reply.error(errno(&error)),
        }
    }

    fn read(
        &self,
        _: &Request,
        inode: INodeNo,
        _: FileHandle,
        offset: u64,
        size: u32,
        _flags: OpenFlags,
        _owner: Option<LockOwner>,
        reply: ReplyData,
    ) {
        let mut buffer = vec![0; size as usize];
        let file = self.table().file(inode);
        match file.and_then(|file| file.read_at(offset, &mut buffer)) {
            Ok(length) => reply.data(&buffer[..length]),
            Err(error) => reply.error(errno(&error)),
        }
    }

    fn write(
        &self,
        _: &Request,
        inode: INodeNo,
        _: FileHandle,
        offset: u64,
        data: &[u8],
        _write_flags: WriteFlags,
        _flags: OpenFlags,
        _owner: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let file = self.table().file(inode);
        match file.and_then(|file| file.write_all_at(offset, data)) {
            // The kernel sends at most 16 MiB at once.
            Ok(()) => reply.written(data.len() as u32),
            Err(error) => reply.error(errno(&error)),
        }
    }

    fn flush(&self, _: &Request, _: INodeNo, _: FileHandle, _: LockOwner, reply: ReplyEmpty) {
        reply.ok();
    }

    fn release(
        &self,
        _: &Request,
        inode: INodeNo,
        _: FileHandle,
        _flags: OpenFlags,
        _owner: Option<LockOwner>,
        _flush: bool,
        reply: ReplyEmpty,
    ) {
        let mut table = self.table();
        if let Some(open) = table.open.get_mut(&inode.0) {
            open.count -= 1;
            if open.count == 0 {
                table.open.remove(&inode.0);
            }
        }
        reply.ok();
    }

    fn fsync(&self, _: &Request, inode: INodeNo, _: FileHandle, _datasync: bool, reply: ReplyEmpty) {
        let file = self.table().file(inode);
        match file {
            Ok(file) => self.sync(reply, move || file.sync_all()),
            Err(error) => reply.error(errno(&error)),
        }
    }

    fn fsyncdir(&self, _: &Request, inode: INodeNo, _: FileHandle, _datasync: bool, reply: ReplyEmpty) {
        let path = self.table().path(inode);
        let disk = self.disk.clone();
        match path {
            Ok(path) => self.sync(reply, move || disk.sync_dir(&path)),
            Err(error) => reply.error(errno(&error)),
        }
    }

    fn readdir(&self, _: &Request, inode: INodeNo, _: FileHandle, offset: u64, mut reply: ReplyDirectory) {
        let path = self.table().path(inode);
        let names = path.and_then(|path| Ok((self.disk.list(&path)?, path)));
        let (names, path) = match names {
            Ok(found) => found,
            Err(error) => return reply.error(errno(&error)),
        };
        for (index, name) in names.iter().enumerate().skip(offset as usize) {
            let Ok(found) = self.attributes_of(&path.join(name)) else { continue };
            if reply.add(found.ino, index as u64 + 1, found.kind, name) {
                break;
            }
        }
        reply.ok();
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        reply.statfs(1 << 24, 1 << 24, 1 << 24, 1 << 20, 1 << 20, 4096, 255, 4096);
    }

    fn access(&self, _: &Request, _: INodeNo, _: AccessFlags, reply: ReplyEmpty) {
        reply.ok();
    }

    fn fallocate(
        &self,
        _: &Request,
        inode: INodeNo,
        _: FileHandle,
        offset: u64,
        length: u64,
        mode: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        answer(reply, self.allocate(inode, offset, length, mode));
    }
}

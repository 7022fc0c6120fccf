//! An in-memory disk that can lose power, tear writes, run full and fail. The same seed and the same calls lead
//! to the same result.
//!
//! Invariant: data and names are durable only after a sync, or if a simulated power failure has randomly preserved
//! them.

mod cache;
mod content;
mod faults;
mod file;
mod sparse;
mod tree;

use nonpoison::{Mutex, MutexGuard};
use std::io;
use std::path::Path;
use std::sync::Arc;

pub use content::SECTOR;
pub use faults::{Counters, Fault, Operation};

use rng::Rng;

use crate::{Disk, File, Metadata, Open};
use faults::{Faults, Turn, power_is_gone};
use file::MemFile;
use tree::{Node, Tree};

/// A seeded in-memory disk. Clones are handles to the same disk, like processes on one machine.
#[derive(Clone)]
pub struct MemDisk {
    shared: Arc<Mutex<Machine>>,
    /// Handles from an earlier epoch belong to processes that were killed.
    epoch: u64,
}

#[derive(Clone)]
struct Machine {
    tree: Tree,
    faults: Faults,
    rng: Rng,
    epoch: u64,
    next_handle: u64,
    /// The used space in bytes. Only maintained while there is a capacity limit.
    used: u64,
}

impl MemDisk {
    pub fn new(seed: u64) -> MemDisk {
        let machine =
            Machine { tree: Tree::new(), faults: Faults::default(), rng: Rng(seed), epoch: 0, next_handle: 0, used: 0 };
        MemDisk { shared: Arc::new(Mutex::new(machine)), epoch: 0 }
    }

    fn machine(&self) -> MutexGuard<'_, Machine> {
        self.shared.lock()
    }

    /// Cuts the power now (or completes a failure planned by [`MemDisk::cut_after`]) and restarts the machine. The
    /// seed determines which unsynced changes are kept, lost or torn. Existing handles and files fail from here on,
    /// injected faults are cleared, locks are released; the capacity stays the same.
    #[must_use = "only the returned handle can access the disk"]
    pub fn power_loss(&self) -> MemDisk {
        let mut guard = self.machine();
        let machine = &mut *guard;
        machine.tree.lose_power(&mut machine.rng);
        self.restart(guard)
    }

    /// Kills all processes that use the disk, like `kill -9`: handles fail and locks are released, but no data are
    /// lost.
    #[must_use = "only the returned handle can access the disk"]
    pub fn kill(&self) -> MemDisk {
        let mut guard = self.machine();
        guard.tree.close_all();
        self.restart(guard)
    }

    fn restart(&self, mut machine: MutexGuard<'_, Machine>) -> MemDisk {
        machine.epoch += 1;
        machine.faults.is_power_off = false;
        machine.faults.cut_at = None;
        machine.faults.planned.clear();
        machine.recount();
        MemDisk { shared: self.shared.clone(), epoch: machine.epoch }
    }

    /// Creates an independent copy of the disk with another seed. Cheap, because both share memory until they differ.
    /// Open files belong to the original.
    pub fn fork(&self, seed: u64) -> MemDisk {
        let mut machine = self.machine().clone();
        machine.rng = Rng(seed);
        machine.epoch = 0;
        MemDisk { shared: Arc::new(Mutex::new(machine)), epoch: 0 }
    }

    /// Plans a power failure: `operations` more modifying operations (writes, syncs, changes of names) succeed, and
    /// the power fails during the next one. After that everything fails until [`MemDisk::power_loss`].
    pub fn cut_after(&self, operations: u64) {
        let mut machine = self.machine();
        machine.faults.cut_at = Some(machine.faults.operations + operations);
    }

    /// Whether a planned power failure has occurred.
    pub fn is_cut(&self) -> bool {
        self.machine().faults.is_power_off
    }

    /// The number of successful modifying operations (writes, syncs, changes of names) since the disk was created.
    /// Tests use it to choose a power failure.
    pub fn operations(&self) -> u64 {
        self.machine().faults.operations
    }

    /// From now on, [`Counters::waits`] counts the first read of each block.
    pub fn empty_cache(&self) {
        self.machine().faults.cache.empty();
    }

    pub fn counters(&self) -> Counters {
        self.machine().faults.counters
    }

    /// Injects an error. If a read is to fail with `UnexpectedEof`, it returns half of the requested bytes instead.
    /// After a failed sync, any part of the unsynced changes may be durable, and later syncs do not write the rest;
    /// reads still return them until [`MemDisk::evict`] or a power failure.
    pub fn inject(&self, fault: Fault) {
        self.machine().faults.planned.push(fault);
    }

    /// Drops the page cache, as under memory pressure. Changes that were lost in a failed sync disappear. Returns the
    /// number of files whose content has changed.
    pub fn evict(&self) -> usize {
        self.machine().tree.evict()
    }

    /// Suspends or resumes injected errors, for accesses that are not part of the test.
    pub fn hold_faults(&self, held: bool) {
        self.machine().faults.held = held;
    }

    /// Makes the disk skip writes that would not change a file, to verify that rewriting data is really necessary.
    pub fn set_skips_same(&self, skips: bool) {
        self.machine().faults.skips_same = skips;
    }

    pub fn clear_faults(&self) {
        self.machine().faults.planned.clear();
    }

    /// Limits the total size of all files, in units of 4096 bytes. Writes beyond it fail with `StorageFull`.
    pub fn set_capacity(&self, bytes: Option<u64>) {
        let mut machine = self.machine();
        machine.faults.capacity = bytes;
        machine.recount();
    }

    /// The total size of all files, including reserved space.
    pub fn used(&self) -> u64 {
        self.machine().tree.files().map(tree::FileNode::used).sum()
    }

    /// Makes all modifying operations except syncs fail, as on a read-only file system.
    pub fn set_read_only(&self, read_only: bool) {
        self.machine().faults.read_only = read_only;
    }

    /// Flips bits of one byte, both on the disk and in memory, like a failing medium. Does not count as an operation.
    pub fn corrupt(&self, path: &Path, offset: u64, xor: u8) -> io::Result<()> {
        let mut machine = self.machine();
        let ino = machine.tree.find(path)?;
        machine.tree.file_mut(ino)?.content.corrupt(offset, xor);
        Ok(())
    }

    /// Begins an operation.
    fn turn(&self, operation: Operation) -> io::Result<(MutexGuard<'_, Machine>, Turn)> {
        let mut machine = self.machine();
        if machine.epoch != self.epoch {
            return Err(power_is_gone());
        }
        let turn = machine.faults.begin(operation)?;
        Ok((machine, turn))
    }

    /// Performs a read.
    fn read<T>(&self, f: impl FnOnce(&mut Machine) -> io::Result<T>) -> io::Result<T> {
        let (mut machine, _) = self.turn(Operation::Read)?;
        f(&mut machine)
    }

    /// Performs a modifying operation. Returns an error if the power fails during it.
    fn change<T>(&self, operation: Operation, f: impl FnOnce(&mut Machine) -> io::Result<T>) -> io::Result<T> {
        let (mut machine, turn) = self.turn(operation)?;
        let done = f(&mut machine);
        match turn {
            Turn::Normal => done,
            Turn::Last => Err(power_is_gone()),
        }
    }
}

impl Machine {
    fn recount(&mut self) {
        self.used = match self.faults.capacity {
            Some(_) => self.tree.files().map(tree::FileNode::used).sum(),
            None => 0,
        };
    }

    /// Fails if the growth would exceed the capacity.
    fn admit(&mut self, growth: u64) -> io::Result<()> {
        match self.faults.capacity {
            Some(capacity) if growth > 0 && self.used + growth > capacity => {
                self.faults.counters.full += 1;
                Err(io::Error::from_raw_os_error(os::errno::ENOSPC))
            }
            Some(_) => {
                self.used += growth;
                Ok(())
            }
            None => Ok(()),
        }
    }

    fn close(&mut self, ino: tree::Ino, handle: u64) {
        if let Ok(file) = self.tree.file_mut(ino) {
            file.open = file.open.saturating_sub(1);
            file.locks.release(handle);
            if file.open == 0 {
                self.tree.sweep();
                self.recount();
            }
        }
    }
}

impl Disk for MemDisk {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        let found = self.read(|machine| match machine.tree.find(path) {
            Ok(ino) => machine.tree.file(ino).map(|_| Some(ino)),
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(e) => Err(e),
        })?;
        let ino = match (found, how) {
            (Some(ino), Open::Read | Open::Write | Open::Create { .. }) => ino,
            (Some(_), Open::CreateNew { .. }) => return Err(io::Error::from_raw_os_error(os::errno::EEXIST)),
            (None, Open::Read | Open::Write) => return Err(io::Error::from_raw_os_error(os::errno::ENOENT)),
            (None, Open::Create { mode } | Open::CreateNew { mode }) => {
                self.change(Operation::Name, |machine| machine.tree.create_file(path, mode))?
            }
        };
        let mut machine = self.machine();
        machine.next_handle += 1;
        let handle = machine.next_handle;
        machine.tree.file_mut(ino)?.open += 1;
        Ok(Arc::new(MemFile { disk: self.clone(), ino, handle, writable: how != Open::Read }))
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.read(|machine| {
            Ok(match machine.tree.node(machine.tree.find(path)?)? {
                Node::Dir(dir) => Metadata { len: 0, is_dir: true, mode: dir.mode },
                Node::File(file) => Metadata { len: file.content.now.len(), is_dir: false, mode: file.mode },
            })
        })
    }

    fn file_id(&self, path: &Path) -> io::Result<crate::FileId> {
        self.read(|machine| Ok(crate::FileId { inode: machine.tree.find(path)?, created_unix_nanos: 0 }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.read(|machine| machine.tree.list(dir))
    }

    fn create_dir_all(&self, dir: &Path, mode: u32) -> io::Result<()> {
        self.change(Operation::Name, |machine| machine.tree.create_dirs(dir, mode))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.change(Operation::Name, |machine| {
            machine.tree.rename(from, to)?;
            machine.recount();
            Ok(())
        })
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.change(Operation::Name, |machine| {
            machine.tree.remove_file(path)?;
            machine.recount();
            Ok(())
        })
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.change(Operation::Name, |machine| {
            machine.tree.remove_dirs(dir)?;
            machine.recount();
            Ok(())
        })
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let (mut machine, turn) = self.turn(Operation::Sync)?;
        match turn {
            Turn::Last => Err(power_is_gone()),
            Turn::Normal => {
                machine.tree.sync_dir(dir)?;
                machine.recount();
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests;

//! A disk that records the accesses to its files, and lets a test act before each one or make it fail.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bolt::{Db, Options};
use disk::{Disk, File, Lock, MemDisk, Metadata, Open};
use nonpoison::Mutex;

use super::PATH;
use super::image::PAGE;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Open,
    Read,
    ScatteredRead,
    DeviceRead,
    Prefetch,
    Write,
    Sync,
    SetLen,
}

#[derive(Clone, Debug)]
pub struct Access {
    pub path: PathBuf,
    pub kind: Kind,
    pub offset: u64,
    pub len: u64,
}

impl Access {
    pub fn is_read(&self) -> bool {
        matches!(self.kind, Kind::Read | Kind::ScatteredRead | Kind::DeviceRead)
    }

    pub fn is_of_database(&self) -> bool {
        self.path == Path::new(PATH)
    }
}

/// The accesses to the database file, including those that failed.
#[derive(Debug, Default)]
pub struct Accesses(pub Vec<Access>);

impl Accesses {
    /// The first page and the number of whole pages of each access of this kind.
    pub fn pages(&self, kind: Kind) -> Vec<(u64, u64)> {
        let of_kind = self.0.iter().filter(|access| access.kind == kind);
        of_kind.map(|access| (access.offset / PAGE as u64, access.len / PAGE as u64)).collect()
    }

    /// The writes, syncs and changes of length.
    pub fn changes(&self) -> Vec<Kind> {
        let kinds = self.0.iter().map(|access| access.kind);
        kinds.filter(|kind| matches!(kind, Kind::Write | Kind::Sync | Kind::SetLen)).collect()
    }
}

type Hook = Arc<dyn Fn(&Access) -> io::Result<()> + Send + Sync>;

#[derive(Default)]
struct State {
    accesses: Accesses,
    hook: Option<Hook>,
}

#[derive(Clone)]
pub struct Spy {
    pub disk: MemDisk,
    state: Arc<Mutex<State>>,
}

impl Spy {
    pub fn new(disk: MemDisk) -> Spy {
        Spy { disk, state: Arc::default() }
    }

    pub fn open_db(&self, options: Options) -> bolt::Result<Db> {
        Db::open(Arc::new(self.clone()), Path::new(PATH), options)
    }

    pub fn record<T>(&self, work: impl FnOnce() -> T) -> (T, Accesses) {
        self.state.lock().accesses.0.clear();
        let outcome = work();
        (outcome, std::mem::take(&mut self.state.lock().accesses))
    }

    /// Replaces the previous hook.
    pub fn before_access(&self, hook: impl Fn(&Access) -> io::Result<()> + Send + Sync + 'static) {
        self.state.lock().hook = Some(Arc::new(hook));
    }

    pub fn fail(&self, fails: impl Fn(&Access) -> bool + Send + Sync + 'static) {
        self.before_access(move |access| if fails(access) { Err(io::Error::other("injected")) } else { Ok(()) });
    }

    pub fn fail_reads_of(&self, id: u64) {
        let has_page = move |access: &Access| (access.offset..access.offset + access.len).contains(&(id * PAGE as u64));
        self.fail(move |access| access.is_of_database() && access.is_read() && has_page(access));
    }

    /// Runs `action` before the access that follows this many others for which `counts` is true.
    pub fn once_after(
        &self,
        others: usize,
        counts: impl Fn(&Access) -> bool + Send + Sync + 'static,
        action: impl FnOnce() -> io::Result<()> + Send + 'static,
    ) {
        let state = Mutex::new((0, Some(action)));
        self.before_access(move |access| {
            let mut state = state.lock();
            state.0 += usize::from(counts(access));
            let is_due = state.0 > others;
            let action = state.1.take_if(|_| is_due);
            drop(state);
            action.map_or(Ok(()), |action| action())
        });
    }

    fn note(&self, path: &Path, kind: Kind, offset: u64, len: u64) -> io::Result<()> {
        let access = Access { path: path.to_owned(), kind, offset, len };
        let mut state = self.state.lock();
        state.accesses.0.extend(access.is_of_database().then(|| access.clone()));
        let hook = state.hook.clone();
        // The hook may access the disk itself.
        drop(state);
        hook.map_or(Ok(()), |hook| hook(&access))
    }
}

impl Disk for Spy {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        self.note(path, Kind::Open, 0, 0)?;
        Ok(Arc::new(SpiedFile { inner: self.disk.open(path, how)?, path: path.to_owned(), spy: self.clone() }))
    }
    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.disk.metadata(path)
    }
    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.disk.list(dir)
    }
    fn create_dir_all(&self, dir: &Path, mode: u32) -> io::Result<()> {
        self.disk.create_dir_all(dir, mode)
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.disk.rename(from, to)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.disk.remove_file(path)
    }
    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.disk.remove_dir_all(dir)
    }
    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.disk.sync_dir(dir)
    }
}

struct SpiedFile {
    inner: Arc<dyn File>,
    /// At the time when it was opened.
    path: PathBuf,
    spy: Spy,
}

impl SpiedFile {
    fn read(&self, kind: Kind, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        self.spy.note(&self.path, kind, offset, buf.len() as u64)?;
        self.inner.read_at(offset, buf)
    }
}

impl File for SpiedFile {
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        self.read(Kind::Read, offset, buf)
    }
    fn read_scattered_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        self.read(Kind::ScatteredRead, offset, buf)
    }
    fn read_uncached_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        self.read(Kind::DeviceRead, offset, buf)
    }
    fn prefetch(&self, offset: u64, len: u64) {
        if self.spy.note(&self.path, Kind::Prefetch, offset, len).is_ok() {
            self.inner.prefetch(offset, len);
        }
    }
    fn would_wait_at(&self, offset: u64) -> bool {
        self.inner.would_wait_at(offset)
    }
    fn write_all_at(&self, offset: u64, buf: &[u8]) -> io::Result<()> {
        self.spy.note(&self.path, Kind::Write, offset, buf.len() as u64)?;
        self.inner.write_all_at(offset, buf)
    }
    fn sync_data(&self) -> io::Result<()> {
        self.spy.note(&self.path, Kind::Sync, 0, 0)?;
        self.inner.sync_data()
    }
    fn sync_all(&self) -> io::Result<()> {
        self.spy.note(&self.path, Kind::Sync, 0, 0)?;
        self.inner.sync_all()
    }
    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.spy.note(&self.path, Kind::SetLen, len, 0)?;
        self.inner.set_len(len)
    }
    fn allocate(&self, len: u64) -> io::Result<()> {
        self.inner.allocate(len)
    }
    fn try_lock(&self, lock: Lock) -> io::Result<bool> {
        self.inner.try_lock(lock)
    }
}

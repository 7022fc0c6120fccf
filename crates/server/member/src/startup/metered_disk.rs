//! The real disk with metrics: durations for log files, snapshot files and received databases, and the time to open the
//! database. Measured here, since the crates below read no clock.

use super::forwarding::forward_to_inner;
use super::memory_lock::LockedPages;
use disk::{Disk, File, Metadata, Open, RealDisk};
use nonpoison::Mutex;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use telemetry::logging::lines;
use telemetry::metrics::Metrics;

/// Tells files apart by folder and name: log segments are in the log's folder, snapshots and received databases beside
/// the database.
pub struct MeteredDisk {
    inner: RealDisk,
    metrics: Arc<Metrics>,
    /// The folder of the log, and its temporary name until the log is complete.
    log_dirs: [PathBuf; 2],
    db: PathBuf,
    /// The database is locked in memory (`--memory-mlock`).
    is_locked: bool,
    opening: Mutex<Opening>,
}

/// The time to open the database. It ends with the first call for another file.
#[derive(Clone, Copy, Default)]
struct Opening {
    began: Option<Instant>,
    took: Option<Duration>,
}

impl MeteredDisk {
    pub fn new(metrics: Arc<Metrics>, log_dir: PathBuf, db: PathBuf, is_locked: bool) -> Arc<MeteredDisk> {
        let mut making = log_dir.clone().into_os_string();
        making.push(".tmp");
        let log_dirs = [log_dir, making.into()];
        Arc::new(MeteredDisk { inner: RealDisk, metrics, log_dirs, db, is_locked, opening: Mutex::default() })
    }

    /// The database, or the file that becomes it.
    fn is_db(&self, path: &Path) -> bool {
        let in_folder = path.parent() == self.db.parent();
        in_folder && path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("db"))
    }

    /// A received database under its temporary name ([`wal::MemberDir::receiving`]).
    fn is_received(&self, path: &Path) -> bool {
        let digits = path.file_name().and_then(|name| name.to_str()?.strip_prefix("tmp"));
        let is_number = |digits: &str| !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
        path.parent() == self.db.parent() && digits.is_some_and(is_number)
    }

    /// The time to open the database. Must be called after it is open.
    pub fn opened_db(&self) -> Duration {
        self.other_call();
        self.opening.lock().took.unwrap_or_default()
    }

    /// A call for any other file ends the opening of the database.
    fn other_call(&self) {
        let mut opening = self.opening.lock();
        if let (Some(began), None) = (opening.began, opening.took) {
            opening.took = Some(began.elapsed());
        }
    }

    fn db_call(&self) {
        let mut opening = self.opening.lock();
        opening.began.get_or_insert_with(Instant::now);
    }
}

impl Disk for MeteredDisk {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        if self.is_db(path) {
            self.db_call();
            let file = self.inner.open(path, how)?;
            let is_locked = self.is_locked && how != Open::Read;
            return Ok(if is_locked { Arc::new(LockedPages::new(file, path)?) } else { file });
        }
        self.other_call();
        let opened = Instant::now();
        let inner = self.inner.open(path, how)?;
        let metrics = self.metrics.clone();
        let in_log = path.parent().is_some_and(|dir| self.log_dirs.iter().any(|log| log == dir));
        let is_snapshot = path.extension().is_some_and(|extension| extension == "snap") && how != Open::Read;
        Ok(match (in_log, is_snapshot) {
            (true, _) => Arc::new(LogFile { inner, metrics }),
            (false, true) => Arc::new(SnapFile { inner, metrics, opened, truncated: Mutex::new(opened) }),
            (false, false) if self.is_received(path) => {
                Arc::new(ReceivedFile { inner, metrics, opened, complete: AtomicBool::new(false) })
            }
            (false, false) => inner,
        })
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        self.inner.metadata(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.inner.list(dir)
    }

    fn create_dir_all(&self, dir: &Path, mode: u32) -> io::Result<()> {
        self.other_call();
        self.inner.create_dir_all(dir, mode)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_file(path)
    }

    fn remove_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.inner.remove_dir_all(dir)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.inner.sync_dir(dir)
    }

    fn hard_link(&self, existing: &Path, new: &Path) -> io::Result<()> {
        self.inner.hard_link(existing, new)
    }

    fn file_id(&self, path: &Path) -> io::Result<disk::FileId> {
        self.inner.file_id(path)
    }

    fn free_bytes(&self, path: &Path) -> Option<u64> {
        self.inner.free_bytes(path)
    }
}

/// A segment of the log.
struct LogFile {
    inner: Arc<dyn File>,
    metrics: Arc<Metrics>,
}

#[deny(clippy::missing_trait_methods)]
impl File for LogFile {
    forward_to_inner!();

    fn write_all_at(&self, offset: u64, buf: &[u8]) -> io::Result<()> {
        let began = Instant::now();
        self.inner.write_all_at(offset, buf)?;
        self.metrics.wal_write.observe(began.elapsed());
        self.metrics.wal_written_bytes.add(buf.len() as u64);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let began = Instant::now();
        self.inner.sync_data()?;
        let took = began.elapsed();
        self.metrics.wal_fsync.observe(took);
        if took > lines::SLOW_SYNC {
            lines::slow_fdatasync(took);
        }
        Ok(())
    }

    fn sync_all(&self) -> io::Result<()> {
        self.inner.sync_all()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.inner.set_len(len)
    }
}

/// A raft snapshot being written. The order of calls is: open, truncate, write, sync, rename, close.
struct SnapFile {
    inner: Arc<dyn File>,
    metrics: Arc<Metrics>,
    opened: Instant,
    truncated: Mutex<Instant>,
}

#[deny(clippy::missing_trait_methods)]
impl File for SnapFile {
    forward_to_inner!();

    fn write_all_at(&self, offset: u64, buf: &[u8]) -> io::Result<()> {
        let truncated = *self.truncated.lock();
        self.metrics.snap_marshal.observe(truncated.elapsed());
        self.inner.write_all_at(offset, buf)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.inner.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        let began = Instant::now();
        self.inner.sync_all()?;
        self.metrics.snap_fsync.observe(began.elapsed());
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.inner.set_len(len)?;
        *self.truncated.lock() = Instant::now();
        Ok(())
    }
}

impl Drop for SnapFile {
    fn drop(&mut self) {
        self.metrics.snap_save.observe(self.opened.elapsed());
    }
}

/// A database being received. The order of calls is: open, write, sync when complete, rename, close.
struct ReceivedFile {
    inner: Arc<dyn File>,
    metrics: Arc<Metrics>,
    opened: Instant,
    complete: AtomicBool,
}

#[deny(clippy::missing_trait_methods)]
impl File for ReceivedFile {
    forward_to_inner!();

    fn write_all_at(&self, offset: u64, buf: &[u8]) -> io::Result<()> {
        self.inner.write_all_at(offset, buf)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.inner.sync_data()
    }

    fn sync_all(&self) -> io::Result<()> {
        let began = Instant::now();
        self.inner.sync_all()?;
        self.metrics.snap_db_fsync.observe(began.elapsed());
        self.complete.store(true, Ordering::Relaxed);
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.inner.set_len(len)
    }
}

impl Drop for ReceivedFile {
    fn drop(&mut self) {
        if self.complete.load(Ordering::Relaxed) {
            self.metrics.snap_db_save.observe(self.opened.elapsed());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use telemetry::metrics::Scrape;

    #[test]
    fn log_and_snapshot_files_are_measured() {
        let dir = std::env::temp_dir().join(format!("quorate-metered-{}", std::process::id()));
        std::fs::create_dir_all(dir.join("wal.tmp")).expect("scratch");
        let metrics = Arc::new(Metrics::new(false));
        let disk = MeteredDisk::new(metrics.clone(), dir.join("wal"), dir.join("db"), false);
        let create = Open::Create { mode: 0o600 };
        let db = disk.open(&dir.join("db"), create).expect("db");
        db.sync_data().expect("not measured");
        let log = disk.open(&dir.join("wal.tmp").join("0.wal"), create).expect("segment");
        log.write_all_at(0, b"12345").expect("write");
        log.sync_data().expect("sync");
        log.write_padding_at(5, &[0; 64]).expect("zeros");
        let snap = disk.open(&dir.join("tmp-1.snap"), create).expect("snapshot");
        snap.set_len(0).and_then(|()| snap.write_all_at(0, b"1")).and_then(|()| snap.sync_all()).expect("snapshot");
        drop(snap);
        let given_up = disk.open(&dir.join("tmp7"), create).expect("received");
        given_up.write_all_at(0, b"1").expect("write");
        drop(given_up);
        let received = disk.open(&dir.join("tmp8"), create).expect("received");
        received
            .set_len(0)
            .and_then(|()| received.write_all_at(0, b"1"))
            .and_then(|()| received.sync_all())
            .expect("synced");
        drop(received);
        let page = metrics.render(&Scrape::default());
        for line in [
            "etcd_disk_wal_fsync_duration_seconds_count 1",
            "etcd_disk_wal_write_duration_seconds_count 1",
            "etcd_disk_wal_write_bytes_total 5",
            "etcd_snap_fsync_duration_seconds_count 1",
            "etcd_snap_db_fsync_duration_seconds_count 1",
            "etcd_snap_db_save_total_duration_seconds_count 1",
            "etcd_debugging_snap_save_marshalling_duration_seconds_count 1",
            "etcd_debugging_snap_save_total_duration_seconds_count 1",
        ] {
            assert!(page.lines().any(|found| found == line), "{line} is missing");
        }
        assert!(disk.opened_db() > Duration::ZERO);
        std::fs::remove_dir_all(&dir).expect("scratch goes");
    }
}

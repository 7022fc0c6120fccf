//! A FUSE file system on [`disk::MemDisk`], with which a real process sees the same disk as the members of the
//! simulation. Syncs can be delayed or fail, and a power failure loses, tears or keeps unsynced data. Needs root and
//! `/dev/fuse`. It delays syncs itself, not with `tests/support/faults/slow-disk.c`, so that the power can fail during one.

use super::fuse::Files;
use crate::BoxError;
use disk::{Fault, MemDisk, Operation};
use fuser::{BackgroundSession, Config, MountOption};
use nonpoison::{Condvar, Mutex};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How syncs behave now.
#[derive(Clone, Copy, Debug, Default)]
struct SyncState {
    delay: Duration,
    /// The power is off: operations in progress have no further effect.
    dark: bool,
}

/// The behaviour of syncs, shared with the threads of the file system.
#[derive(Debug, Default)]
pub struct SharedSyncState {
    state: Mutex<SyncState>,
    changed: Condvar,
}

impl SharedSyncState {
    fn set(&self, change: impl FnOnce(&mut SyncState)) {
        change(&mut self.state.lock());
        self.changed.notify_all();
    }

    /// Whether a sync would have to wait now.
    pub fn waits(&self) -> bool {
        self.state.lock().delay > Duration::ZERO
    }

    /// Waits for as long as a sync takes. Returns false if the power failed meanwhile.
    pub fn wait(&self) -> bool {
        let began = Instant::now();
        let mut state = self.state.lock();
        loop {
            let left = state.delay.saturating_sub(began.elapsed());
            if state.dark || left.is_zero() {
                return !state.dark;
            }
            state = self.changed.wait_timeout(state, left);
        }
    }
}

/// What a successful sync makes durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syncs {
    /// The file, or the names in the directory. POSIX guarantees no more.
    Strict,
    /// All names as well, as with the journals of ext4 and xfs. `etcd` relies on this.
    Journal,
    /// Nothing. No member can be correct on such a disk, so the tests must find violations.
    Lying,
}

impl std::str::FromStr for Syncs {
    type Err = std::io::Error;

    fn from_str(text: &str) -> Result<Syncs, std::io::Error> {
        match text {
            "strict" => Ok(Syncs::Strict),
            "journal" => Ok(Syncs::Journal),
            "lying" => Ok(Syncs::Lying),
            _ => Err(std::io::Error::other(format!("syncs are strict, journal or lying, not {text}"))),
        }
    }
}

/// A mounted disk; unmounted when dropped.
pub struct TestDisk {
    point: PathBuf,
    syncs: Syncs,
    disk: MemDisk,
    sync_state: Arc<SharedSyncState>,
    session: Option<BackgroundSession>,
}

impl TestDisk {
    /// Mounts an empty disk at `point`, which is created. The seed decides which data survives a power failure.
    pub fn new(point: &Path, seed: u64, syncs: Syncs) -> Result<TestDisk, BoxError> {
        std::fs::create_dir_all(point)?;
        let sync_state = Arc::new(SharedSyncState::default());
        let mut disk = TestDisk { point: point.to_owned(), syncs, disk: MemDisk::new(seed), sync_state, session: None };
        disk.mount()?;
        Ok(disk)
    }

    fn mount(&mut self) -> Result<(), BoxError> {
        let files = Files::new(self.disk.clone(), Arc::clone(&self.sync_state), self.syncs);
        let mut config = Config::default();
        config.mount_options = vec![MountOption::FSName("quorate".to_owned()), MountOption::NoAtime];
        self.session = Some(fuser::spawn_mount(files, &self.point, &config)?);
        Ok(())
    }

    /// From now on, each sync takes this long. A shorter delay also applies to syncs in progress.
    pub fn delay_syncs(&self, delay: Duration) {
        self.sync_state.set(|state| state.delay = delay);
    }

    /// From now on, all syncs fail, and the data may be lost.
    pub fn fail_syncs(&self) {
        let error = std::io::ErrorKind::Other;
        self.disk.inject(Fault { operation: Operation::Sync, after: 0, times: u64::MAX, error });
    }

    /// Ends delays and failures.
    pub fn heal(&self) {
        self.disk.clear_faults();
        self.delay_syncs(Duration::ZERO);
    }

    /// The first half of a power failure: syncs in progress fail without effect. Kill the member between the two
    /// halves.
    pub fn darken(&self) {
        self.sync_state.set(|state| state.dark = true);
    }

    /// The second half: unsynced data is lost, torn or kept, and the disk works again.
    pub fn cut_power(&mut self) -> Result<(), BoxError> {
        if let Some(session) = self.session.take() {
            session.umount_and_join()?;
        }
        self.disk = self.disk.power_loss();
        self.sync_state.set(|state| *state = SyncState::default());
        self.mount()
    }
}

impl std::fmt::Debug for TestDisk {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "TestDisk({})", self.point.display())
    }
}

impl Drop for TestDisk {
    fn drop(&mut self) {
        self.heal();
        if let Some(session) = self.session.take()
            && let Err(failure) = session.umount_and_join()
        {
            eprintln!("cannot unmount {}: {failure}", self.point.display());
        }
    }
}

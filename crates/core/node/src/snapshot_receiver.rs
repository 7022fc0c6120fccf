//! Receives databases that the leader sends with snapshots. A database is written to a temporary file and then moved
//! to the path where a restart, or the installation of the snapshot, expects it.
//!
//! The snapshot message is passed to raft only after its database is in place. Raft may ignore it, because the sender
//! is no longer leader or the log has caught up in the meantime. The database is then obsolete, and the next one
//! replaces it.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use disk::{Disk, File, Open};
use gotext::human_bytes;
use integrity::Admission;
use nonpoison::{Mutex, MutexGuard};
use wal::aside::Reason;
use wal::{MemberDir, SnapFiles};

/// The most databases that may wait to be installed. Limits the disk space if the log hangs: waiting databases cannot
/// be removed, because snapshot records in the log may depend on them.
const PENDING_INSTALLS_MAX: usize = 4;

/// Receives databases.
#[derive(Clone)]
pub struct SnapshotReceiver {
    disk: Arc<dyn Disk>,
    dir: MemberDir,
    claims: Arc<ReceivedDbs>,
}

impl SnapshotReceiver {
    pub fn new(disk: Arc<dyn Disk>, dir: MemberDir) -> SnapshotReceiver {
        SnapshotReceiver { disk, dir, claims: Arc::default() }
    }

    pub fn claims(&self) -> &Arc<ReceivedDbs> {
        &self.claims
    }

    /// Fails if a snapshot must not replace the database, and otherwise notes whether the database is kept.
    pub fn admit(&self, admission: Admission) -> io::Result<()> {
        let doubt = match admission {
            Admission::Refuse => {
                return Err(io::Error::other(
                    "the data of the sender differs from that of a verified member; move the leadership, and run `etcdctl doctor`",
                ));
            }
            Admission::KeepAsDifferent => {
                self.dir.check_kept_bound(self.disk.as_ref()).map(|()| Some(Reason::Differed))?
            }
            Admission::KeepAsPrecaution => Some(Reason::Overwritten),
            Admission::Replace => None,
        };
        self.claims.add_doubt(doubt);
        Ok(())
    }

    /// See [`crate::replacement::make_room`].
    pub fn make_room(&self, now_unix_secs: u64) {
        crate::replacement::make_room(self.disk.as_ref(), &self.dir, now_unix_secs);
    }

    /// Begins to receive the database of the snapshot at `index`. Fails with `ResourceBusy` if too many wait to be
    /// installed; the sender retries later.
    pub fn begin(&self, index: u64) -> io::Result<IncomingDb> {
        if self.remove_unclaimed()? >= PENDING_INSTALLS_MAX {
            let reason = "too many snapshots wait to be installed";
            return Err(io::Error::new(io::ErrorKind::ResourceBusy, reason));
        }
        let temporary = self.dir.receiving(self.claims.next_number());
        let file = self.disk.open(&temporary, Open::Create { mode: 0o600 })?;
        file.set_len(0)?;
        Ok(IncomingDb { receiver: self.clone(), index, file, temporary, len: 0 })
    }

    /// Removes obsolete databases. Returns the number of remaining ones.
    fn remove_unclaimed(&self) -> io::Result<usize> {
        let mut waiting = received_dbs(self.disk.as_ref(), &self.dir)?;
        let unclaimed = self.claims.take_unneeded(&mut waiting);
        let mut outcome = Ok(waiting.len());
        for (index, path) in unclaimed {
            let removed = self.disk.remove_file(&path);
            self.claims.lock().removing.remove(&index);
            match removed {
                // The log writer also removes obsolete ones.
                Err(error) if error.kind() != io::ErrorKind::NotFound => outcome = Err(error),
                _ => {}
            }
        }
        outcome
    }
}

/// Tracks which received databases are still needed, by snapshot index. The driver uses it too, so the lock must not
/// be held during disk access.
#[derive(Debug, Default)]
pub struct ReceivedDbs(Mutex<ReceivedDbsInner>);

#[derive(Debug, Default)]
struct ReceivedDbsInner {
    /// The number of databases received so far. Makes temporary names unique.
    begun: u64,
    /// Completely received databases whose message has not reached raft yet, with a reference count.
    pending: BTreeMap<u64, usize>,
    /// Snapshots that raft has accepted. They must be installed.
    accepted: BTreeSet<u64>,
    /// Databases that are being removed.
    removing: BTreeSet<u64>,
    /// Why the present database should be kept when a snapshot replaces it.
    doubt: Option<Reason>,
}

impl ReceivedDbsInner {
    fn has(&self, index: u64) -> bool {
        self.pending.contains_key(&index) || self.accepted.contains(&index) || self.removing.contains(&index)
    }
}

impl ReceivedDbs {
    fn lock(&self) -> MutexGuard<'_, ReceivedDbsInner> {
        self.0.lock()
    }

    fn next_number(&self) -> u64 {
        let mut claimed = self.lock();
        claimed.begun += 1;
        claimed.begun
    }

    /// Says why the present database should be kept when the next snapshot replaces it, if at all. The stronger reason
    /// stays, since a snapshot that was admitted earlier may be the one that is installed.
    fn add_doubt(&self, doubt: Option<Reason>) {
        let mut claimed = self.lock();
        if claimed.doubt.is_none_or(Reason::is_precaution) {
            claimed.doubt = doubt.or(claimed.doubt);
        }
    }

    /// Called when the database has been replaced.
    pub(crate) fn forget_doubt(&self) {
        self.lock().doubt = None;
    }

    pub(crate) fn doubt(&self) -> Option<Reason> {
        self.lock().doubt
    }

    /// Call before passing the message of the snapshot at `index` to the node. [`ReceivedDbs::settle`] must follow.
    pub fn announce(&self, index: u64) {
        *self.lock().pending.entry(index).or_default() += 1;
    }

    /// Call after raft has handled the message, or if it never will. `is_taken` is whether raft has accepted the
    /// snapshot.
    pub fn settle(&self, index: u64, is_taken: bool) {
        let mut claimed = self.lock();
        if is_taken {
            claimed.accepted.insert(index);
        }
        if let Some(pending) = claimed.pending.get_mut(&index) {
            *pending -= 1;
            if *pending == 0 {
                claimed.pending.remove(&index);
            }
        }
    }

    /// Called when the applied state has reached this index, so that older accepted snapshots are installed or
    /// obsolete.
    pub(crate) fn installed(&self, index: u64) {
        self.lock().accepted.retain(|accepted| *accepted > index);
    }

    /// Removes obsolete databases from `waiting` and returns them. They can no longer be claimed.
    fn take_unneeded(&self, waiting: &mut Vec<(u64, PathBuf)>) -> Vec<(u64, PathBuf)> {
        let mut claimed = self.lock();
        let unclaimed: Vec<_> = waiting.extract_if(.., |(index, _)| !claimed.has(*index)).collect();
        claimed.removing.extend(unclaimed.iter().map(|(index, _)| *index));
        unclaimed
    }
}

/// Keeps a received database from being removed.
#[derive(Debug)]
pub struct ReceivedDbGuard {
    claims: Arc<ReceivedDbs>,
    index: u64,
}

impl ReceivedDbGuard {
    /// Fails with `ResourceBusy` while a database of this name is being removed.
    fn new(claims: &Arc<ReceivedDbs>, index: u64) -> io::Result<ReceivedDbGuard> {
        let mut claimed = claims.lock();
        if claimed.removing.contains(&index) {
            return Err(io::Error::new(io::ErrorKind::ResourceBusy, "an earlier database of this snapshot is removed"));
        }
        *claimed.pending.entry(index).or_default() += 1;
        Ok(ReceivedDbGuard { claims: claims.clone(), index })
    }
}

impl Drop for ReceivedDbGuard {
    fn drop(&mut self) {
        self.claims.settle(self.index, false);
    }
}

/// A received database goes to the device in parts. One sync of gigabytes would stall every log on the same disk.
const WRITE_BACK_BYTES: u64 = 4 << 20;
/// The transfer waits if the device is this far behind. A sync would also wait for a device that keeps up.
const WRITE_BACK_LAG_BYTES_MAX: u64 = 64 << 20;

/// A database that is being received.
pub struct IncomingDb {
    receiver: SnapshotReceiver,
    index: u64,
    file: Arc<dyn File>,
    temporary: PathBuf,
    len: u64,
}

impl IncomingDb {
    pub fn receiver(&self) -> &SnapshotReceiver {
        &self.receiver
    }

    /// Appends to the file.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(self.len, bytes)?;
        let before = self.len;
        self.len += bytes.len() as u64;
        if before / WRITE_BACK_BYTES != self.len / WRITE_BACK_BYTES {
            self.file.start_write_back();
            if self.len > WRITE_BACK_LAG_BYTES_MAX {
                self.file.await_write_back(self.len - WRITE_BACK_LAG_BYTES_MAX)?;
            }
        }
        Ok(())
    }

    /// Makes the complete database durable under its final name. Keeps a database that already exists there. Only now
    /// may the snapshot message be passed to the node; it must be announced to [`ReceivedDbs`] before the guard is
    /// dropped.
    pub fn finish(self) -> io::Result<ReceivedDbGuard> {
        let disk = self.receiver.disk.clone();
        let snap_dir = self.receiver.dir.snap();
        let target = SnapFiles::new(disk.clone(), &snap_dir).received_db(self.index);
        let installed = ReceivedDbGuard::new(&self.receiver.claims, self.index).and_then(|claim| {
            if disk.exists(&target)? {
                return Ok((claim, false));
            }
            self.verify()?;
            self.file.sync_all()?;
            disk.rename(&self.temporary, &target)?;
            Ok((claim, true))
        });
        match installed {
            Ok((claim, true)) => {
                disk.sync_dir(&snap_dir)?;
                tracing::info!(
                    path = %target.display(),
                    bytes = self.len,
                    size = human_bytes(self.len),
                    "saved database snapshot to disk"
                );
                Ok(claim)
            }
            Ok((claim, false)) => self.abort().map(|()| claim),
            Err(failure) => {
                // Every attempt has its own file, so that leftovers could fill the disk.
                if let Err(error) = self.abort() {
                    tracing::warn!(%error, "failed to remove a part of a received database");
                }
                Err(failure)
            }
        }
    }

    /// Refuses an incomplete database. After raft has accepted the snapshot, it is too late: it must be installed.
    fn verify(&self) -> io::Result<()> {
        // An empty file would be opened as a new database.
        if self.len == 0 {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "the database is empty"));
        }
        // Opening checks the whole file. No commit follows, so it needs no syncs.
        let options = bolt::Options { is_durable: true, ..bolt::Options::default() };
        let opened = bolt::Db::open(self.receiver.disk.clone(), &self.temporary, options);
        opened.map(drop).map_err(|damage| io::Error::new(io::ErrorKind::InvalidData, damage))
    }

    /// Removes the file.
    pub fn abort(self) -> io::Result<()> {
        self.receiver.disk.remove_file(&self.temporary)
    }
}

/// The received databases in the directory, with the index of their snapshot.
pub fn received_dbs(disk: &dyn Disk, dir: &MemberDir) -> io::Result<Vec<(u64, PathBuf)>> {
    let snap = dir.snap();
    let index_of = |name: &String| u64::from_str_radix(name.strip_suffix(".snap.db")?, 16).ok();
    Ok(disk.list(&snap)?.iter().filter_map(|name| Some((index_of(name)?, snap.join(name)))).collect())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicU64;
    use std::sync::atomic::Ordering::Relaxed;

    use super::*;

    /// A file on a device that takes bytes only while somebody waits for it, and fails beyond `capacity`.
    #[derive(Default)]
    struct SlowFile {
        capacity: u64,
        written: AtomicU64,
        sent: AtomicU64,
        taken: AtomicU64,
    }

    impl File for SlowFile {
        fn write_all_at(&self, offset: u64, buf: &[u8]) -> io::Result<()> {
            self.written.store(offset + buf.len() as u64, Relaxed);
            Ok(())
        }

        fn start_write_back(&self) {
            self.sent.store(self.written.load(Relaxed), Relaxed);
        }

        fn await_write_back(&self, len: u64) -> io::Result<()> {
            self.taken.store(len.min(self.sent.load(Relaxed)), Relaxed);
            if len > self.capacity { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
        }

        fn sync_data(&self) -> io::Result<()> {
            panic!("a sync would delay the transfer")
        }

        fn sync_all(&self) -> io::Result<()> {
            self.sync_data()
        }

        fn read_at(&self, _: u64, _: &mut [u8]) -> io::Result<usize> {
            unreachable!()
        }

        fn len(&self) -> io::Result<u64> {
            unreachable!()
        }

        fn set_len(&self, _: u64) -> io::Result<()> {
            unreachable!()
        }

        fn allocate(&self, _: u64) -> io::Result<()> {
            unreachable!()
        }

        fn try_lock(&self, _: disk::Lock) -> io::Result<bool> {
            unreachable!()
        }
    }

    #[test]
    fn a_transfer_stays_close_to_the_device_without_syncs_and_ends_with_its_error() {
        let (disk, dir) = (Arc::new(disk::MemDisk::new(1)), MemberDir::new(std::path::Path::new("/data"), None));
        disk.create_dir_all(&dir.snap(), 0o700).unwrap();
        let mut incoming = SnapshotReceiver::new(disk, dir).begin(7).unwrap();
        let file = Arc::new(SlowFile { capacity: 200 << 20, ..SlowFile::default() });
        incoming.file = file.clone();
        let part = vec![1; 1 << 20];
        for mib in 1..268 {
            incoming.write(&part).unwrap();
            assert!(mib - (file.taken.load(Relaxed) >> 20) < 68, "after {mib} MiB");
        }
        assert_eq!(incoming.write(&part).unwrap_err().kind(), io::ErrorKind::StorageFull);
    }
}

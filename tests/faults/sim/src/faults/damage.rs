//! Damage to the files of a member: flipped bits, and zeroed, misplaced, lost and truncated writes.
//!
//! A member has one fault at a time, because damage to a database and to its checksums at once can't be detected.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use disk::{Disk, MemDisk, Open};
use operator::damage::{KINDS, PAGE_BYTES, spoil};
use wal::{MemberDir, SnapFiles};

use crate::event_counts::EventKind;
use crate::member::Host;
use crate::simulation::Simulation;

#[derive(Default)]
pub struct HostDamage {
    /// Whether a file may be damaged.
    pub has_any: bool,
    pub keeps_from_starting: bool,
    /// Whether the database that waits to be installed has been damaged too.
    pub is_in_staged_database: bool,
    /// The disk at the previous attempt to damage it. A lost write leaves what was there.
    pub earlier_disk: Option<MemDisk>,
}

pub fn member_dir() -> MemberDir {
    MemberDir::new(Path::new("/data"), None)
}

impl Host {
    /// Whether the error follows from damage that was done to this host.
    pub fn explains(&self, error: &mvcc::Error) -> bool {
        self.damage.has_any && error.is_damage()
    }
}

/// The beginning of a file. The rest is mostly space that was reserved, and would only cost time.
fn content(disk: &MemDisk, path: &Path) -> Option<Vec<u8>> {
    let file = disk.open(path, Open::Read).ok()?;
    let mut bytes = vec![0; file.len().ok()?.min(256 << 10) as usize];
    file.read_exact_at(0, &mut bytes).ok().map(|()| bytes)
}

/// Returns whether the file has changed.
pub fn spoil_file(disk: &MemDisk, earlier_disk: Option<&MemDisk>, path: &Path, seed: u64) -> bool {
    let Some(before) = content(disk, path) else { return false };
    let earlier = earlier_disk.and_then(|earlier| content(earlier, path)).unwrap_or_default();
    let mut after = before.clone();
    spoil(&mut after, &earlier, KINDS[seed as usize % KINDS.len()], seed / KINDS.len() as u64);
    let pages = before.chunks(PAGE_BYTES).zip(after.chunks(PAGE_BYTES));
    for (start, (old, new)) in (0..).step_by(PAGE_BYTES).zip(pages).filter(|(_, (old, new))| old != new) {
        for (offset, (old, new)) in (start..).zip(old.iter().zip(new)).filter(|(_, (old, new))| old != new) {
            disk.corrupt(path, offset, old ^ new).expect("the file has this byte");
        }
    }
    if after.len() < before.len() {
        // The power may fail first, which leaves the file whole.
        let _may_fail = disk.open(path, Open::Write).and_then(|file| file.set_len(after.len() as u64));
    }
    after != before
}

/// Returns whether the database has changed.
pub fn spoil_newest_meta_page(disk: &MemDisk, path: &Path) -> bool {
    /// Of the commit's little-endian ID in a meta page.
    const TXID_OFFSET: usize = 64;
    let Some(bytes) = content(disk, path) else { return false };
    let txid = |offset: &usize| bytes[*offset..].first_chunk().copied().map(u64::from_le_bytes);
    let newest = [TXID_OFFSET, PAGE_BYTES + TXID_OFFSET].into_iter().max_by_key(txid);
    newest.is_some_and(|offset| disk.corrupt(path, offset as u64, 0xff).is_ok())
}

impl Simulation {
    pub fn damage_file(&mut self, member: usize) {
        let dir = member_dir();
        let seed = self.rng.next_u64();
        let host = &mut self.hosts[member];
        let earlier = host.damage.earlier_disk.replace(host.disk.fork(seed));
        if host.damage.has_any || host.disk.is_cut() || host.is_repairing() {
            return;
        }
        let snapshot_file = SnapFiles::new(Arc::new(host.disk.clone()), &dir.snap()).newest_path().ok().flatten();
        let path = match self.rng.below(12) {
            0 => dir.checksums(),
            1 => dir.key_index(),
            2 if self.options.damages_snapshot_files() => snapshot_file.unwrap_or_default(),
            3 => return self.check_start_from_damaged_log(member, earlier.as_ref()),
            4..8 => return self.damage_all_pages(member),
            _ => dir.db(),
        };
        // Most pages of a small database are free, so several are hit. One of them may be a meta page, with the seal.
        let hits = if path == dir.db() { self.rng.between(1, 4) } else { 1 };
        let seeds: Vec<u64> = (0..hits).map(|_| self.rng.next_u64()).collect();
        let host = &mut self.hosts[member];
        let meta_pages = |disk: &MemDisk| {
            content(disk, &dir.db()).map(|db| db.into_iter().take(2 * PAGE_BYTES).collect::<Vec<u8>>())
        };
        let spares_meta_pages = |seed: &u64| {
            let trial = host.disk.fork(*seed);
            spoil_file(&trial, earlier.as_ref(), &path, *seed);
            hits == 1 || meta_pages(&trial) == meta_pages(&host.disk)
        };
        let seeds: Vec<u64> = seeds.into_iter().filter(spares_meta_pages).collect();
        let changes = seeds.into_iter().filter(|seed| spoil_file(&host.disk, earlier.as_ref(), &path, *seed)).count();
        host.damage.has_any = changes > 0;
        self.statistics.counts.add(EventKind::FileDamaged, changes as u64);
        if self.rng.permille(400) {
            self.crash_for(member, false, Duration::from_millis(10));
        }
    }

    /// Spares only the meta pages. The next commit that misses the page cache then stalls the applier.
    fn damage_all_pages(&mut self, member: usize) {
        let host = &mut self.hosts[member];
        let path = member_dir().db();
        let len = content(&host.disk, &path).map_or(0, |bytes| bytes.len());
        for page in (0..len).step_by(PAGE_BYTES).skip(2) {
            // Two bytes, since one can be corrected.
            for offset in [page + 17, page + 22] {
                host.disk.corrupt(&path, offset as u64, 0x5a).expect("the file has this byte");
            }
            host.damage.has_any = true;
        }
        self.statistics.counts.one(EventKind::FileDamaged);
    }

    /// On a copy of the disk, since a member with a damaged log leaves its cluster. It must refuse the log, or get a part
    /// of it that nothing was changed in.
    fn check_start_from_damaged_log(&mut self, member: usize, earlier: Option<&MemDisk>) {
        let dir = member_dir();
        let copy = self.hosts[member].disk.fork(self.rng.next_u64());
        let names = copy.list(dir.wal()).unwrap_or_default();
        let segments: Vec<PathBuf> =
            names.iter().filter(|name| wal::is_segment_name(name)).map(|name| dir.wal().join(name)).collect();
        let read = || {
            let files = SnapFiles::new(Arc::new(copy.clone()), &dir.snap());
            files.read_log(dir.wal(), |at| wal::read_all(&copy, dir.wal(), at)).map(|(_, log)| log.entries)
        };
        let Ok(sound) = read() else { return };
        spoil_file(&copy, earlier, &segments[self.rng.below_usize(segments.len())], self.rng.next_u64());
        match read() {
            Err(error) => assert!(error.is_damage(), "{error}"),
            Ok(entries) => {
                let is_changed = |entry: &proto::raftpb::Entry| {
                    sound.iter().any(|known| (known.index, known.term) == (entry.index, entry.term) && known != entry)
                };
                assert!(!entries.iter().any(is_changed), "a damaged log has given a wrong entry");
            }
        }
    }
}

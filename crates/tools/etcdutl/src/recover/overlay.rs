//! A disk that reads real files and keeps every change in memory, so that a log can be replayed on a database without
//! changing it. Memory grows with the changes, not with the database.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;

use disk::{Disk, File, Lock, Metadata, Open, RealDisk};
use nonpoison::Mutex;

const BLOCK_BYTES: usize = 4096;

/// Changes are visible only through the open file that made them. Changes of names have no effect.
pub struct OverlayDisk;

impl Disk for OverlayDisk {
    fn open(&self, path: &Path, how: Open) -> io::Result<Arc<dyn File>> {
        let creates = matches!(how, Open::Create { .. } | Open::CreateNew { .. });
        let base = match RealDisk.open(path, Open::Read) {
            Err(error) if error.kind() == ErrorKind::NotFound && creates => None,
            other => Some(other?),
        };
        let len = base.as_ref().map_or(Ok(0), |base| base.len())?;
        let changes = Changes { blocks: BTreeMap::new(), base_len: len, len };
        Ok(Arc::new(OverlayFile { base, changes: Mutex::new(changes) }))
    }

    fn metadata(&self, path: &Path) -> io::Result<Metadata> {
        RealDisk.metadata(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealDisk.list(dir)
    }

    fn create_dir_all(&self, _: &Path, _: u32) -> io::Result<()> {
        Ok(())
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn remove_file(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn remove_dir_all(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Ok(())
    }
}

struct OverlayFile {
    base: Option<Arc<dyn File>>,
    changes: Mutex<Changes>,
}

struct Changes {
    /// Whole blocks, by their offset.
    blocks: BTreeMap<u64, Vec<u8>>,
    /// How much of the real file is still visible; zeros follow.
    base_len: u64,
    len: u64,
}

impl OverlayFile {
    fn read(&self, changes: &Changes, offset: u64, buf: &mut [u8]) -> io::Result<()> {
        let from_base = changes.base_len.saturating_sub(offset).min(buf.len() as u64) as usize;
        if let Some(base) = &self.base {
            base.read_exact_at(offset, &mut buf[..from_base])?;
        }
        buf[from_base..].fill(0);
        let end = offset + buf.len() as u64;
        for (start, block) in changes.blocks.range(block_start(offset)..end) {
            copy_overlap(block, *start, buf, offset);
        }
        Ok(())
    }
}

impl File for OverlayFile {
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        let changes = self.changes.lock();
        let count = changes.len.saturating_sub(offset).min(buf.len() as u64) as usize;
        self.read(&changes, offset, &mut buf[..count])?;
        Ok(count)
    }

    fn write_all_at(&self, offset: u64, buf: &[u8]) -> io::Result<()> {
        let mut changes = self.changes.lock();
        let end = offset + buf.len() as u64;
        for start in (block_start(offset)..end).step_by(BLOCK_BYTES) {
            let mut block = vec![0; BLOCK_BYTES];
            self.read(&changes, start, &mut block)?;
            copy_overlap(buf, offset, &mut block, start);
            changes.blocks.insert(start, block);
        }
        changes.len = changes.len.max(end);
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn sync_all(&self) -> io::Result<()> {
        Ok(())
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.changes.lock().len)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut changes = self.changes.lock();
        changes.blocks.retain(|start, _| *start < len);
        if let Some(last) = changes.blocks.get_mut(&block_start(len)) {
            last[(len - block_start(len)) as usize..].fill(0);
        }
        changes.base_len = changes.base_len.min(len);
        changes.len = len;
        Ok(())
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        let mut changes = self.changes.lock();
        changes.len = changes.len.max(len);
        Ok(())
    }

    /// A shared lock is enough to exclude a server.
    fn try_lock(&self, _: Lock) -> io::Result<bool> {
        self.base.as_ref().map_or(Ok(true), |base| base.try_lock(Lock::FlockShared))
    }
}

fn block_start(offset: u64) -> u64 {
    offset - offset % BLOCK_BYTES as u64
}

/// Copies the part of the file that both slices cover. They begin at the given offsets.
fn copy_overlap(from: &[u8], from_offset: u64, to: &mut [u8], to_offset: u64) {
    let start = from_offset.max(to_offset);
    let end = (from_offset + from.len() as u64).min(to_offset + to.len() as u64);
    if start < end {
        let within = |offset: u64| (start - offset) as usize..(end - offset) as usize;
        to[within(to_offset)].copy_from_slice(&from[within(from_offset)]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_read_back_and_leave_the_real_file_alone() {
        let real = tempfile::NamedTempFile::new().unwrap();
        let original: Vec<u8> = (0..10_000).map(|n| (n % 251) as u8 + 1).collect();
        std::fs::write(real.path(), &original).unwrap();
        let file = OverlayDisk.open(real.path(), Open::Write).unwrap();
        let mut model = original.clone();
        for (offset, count, len) in [(4000, 200, 10_000), (9990, 5000, 9000), (12_000, 1, 4100), (0, 1, 20_000)] {
            file.write_all_at(offset as u64, &vec![0xff; count]).unwrap();
            model.resize(model.len().max(offset + count), 0);
            model[offset..offset + count].fill(0xff);
            let mut read = vec![7; 30_000];
            let count = file.read_at(3, &mut read).unwrap();
            assert_eq!(read[..count], model[3..]);
            file.set_len(len as u64).unwrap();
            model.resize(len, 0);
        }
        assert_eq!(std::fs::read(real.path()).unwrap(), original);
    }
}

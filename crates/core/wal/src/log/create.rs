//! Creating a log.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;

use disk::{Disk, Open};
use proto::raftpb::{Entry, HardState};
use proto::walpb;

use super::{LockedSegment, Options, Wal};
use crate::error::Context;
use crate::frame::Encoder;
use crate::member::{DIR_MODE, create_dir_durably, parent};
use crate::names::{self, SegmentName};
use crate::open::{lock_file, with_suffix};
use crate::{WalError, layout};

/// The records of a new log. It appears with all of them, or not at all.
#[derive(Clone, Debug, Default)]
pub struct InitialRecords {
    pub hard_state: HardState,
    pub entries: Vec<Entry>,
    /// A snapshot record in addition to the initial one at (0, 0).
    pub snapshot: Option<walpb::Snapshot>,
}

impl Wal {
    /// Creates a log in `dir`, which must not contain one. The first segment gets its name only after it is durable.
    pub fn create(
        disk: Arc<dyn Disk>,
        dir: &Path,
        node_id: u64,
        cluster_id: u64,
        options: Options,
    ) -> Result<Wal, WalError> {
        Wal::create_with(disk, dir, node_id, cluster_id, &InitialRecords::default(), options)
    }

    /// Like [`Wal::create`], with initial entries, hard state and snapshot record.
    pub fn create_with(
        disk: Arc<dyn Disk>,
        dir: &Path,
        node_id: u64,
        cluster_id: u64,
        initial: &InitialRecords,
        options: Options,
    ) -> Result<Wal, WalError> {
        if names::exists(&*disk, dir).context("list", dir)? {
            return Err(WalError::Exists { dir: dir.to_path_buf() });
        }
        // An existing directory may be a mount or a symbolic link, so it is not replaced. A new one appears together with its
        // segment, since etcd's tools take any such directory for a log.
        let name = SegmentName { sequence: 0, index: 0 };
        let (tmp, target, path) = if disk.exists(dir).context("stat", dir)? {
            let tmp = dir.join(layout::NEXT_SEGMENT.with(0));
            (tmp.clone(), dir.join(name.file_name()), tmp)
        } else {
            let tmp = with_suffix(dir, ".tmp");
            if disk.exists(&tmp).context("stat", &tmp)? {
                disk.remove_dir_all(&tmp).context("remove", &tmp)?;
            }
            // The parent is synced after the rename.
            create_dir_durably(&*disk, &parent(&tmp), DIR_MODE)?;
            disk.create_dir_all(&tmp, DIR_MODE).context("create", &tmp)?;
            (tmp.clone(), dir.to_path_buf(), tmp.join(name.file_name()))
        };
        let file = disk.open(&path, Open::Create { mode: 0o600 }).context("create", &path)?;
        lock_file(&*file, &path)?;
        file.set_len(0).context("truncate", &path)?;
        file.allocate(options.segment_bytes).context("allocate", &path)?;
        let mut wal = Wal {
            disk,
            dir: dir.to_path_buf(),
            options,
            metadata: metadata(node_id, cluster_id),
            locked: VecDeque::from([LockedSegment { name, path, file, zeroed_end: 0 }]),
            encoder: Encoder::new(0),
            offset: 0,
            unsynced_bytes: 0,
            hard_state: HardState::default(),
            last_index: 0,
            preallocated: None,
            preallocated_count: 0,
            stopped: false,
        };
        wal.write_first_records(initial)?;
        assert!(wal.unsynced_bytes == 0, "a new log would get its name with {} unsynced bytes", wal.unsynced_bytes);
        if target == dir {
            wal.disk.sync_dir(&tmp).context("sync", &tmp)?;
        }
        wal.disk.rename(&tmp, &target).context("rename", &tmp)?;
        wal.disk.sync_dir(&parent(&target)).context("sync the parent of", &target)?;
        if let Some(first) = wal.locked.front_mut() {
            first.path = dir.join(first.name.file_name());
        }
        Ok(wal)
    }

    fn write_first_records(&mut self, initial: &InitialRecords) -> Result<(), WalError> {
        self.encoder.crc();
        self.encoder.metadata(&self.metadata);
        self.encoder.snapshot(&walpb::Snapshot::default());
        // even a log without entries, as of a joining member, must be durable
        self.unsynced_bytes += self.encoder.bytes().len() as u64;
        self.append(&initial.hard_state, &initial.entries);
        if let Some(snapshot) = &initial.snapshot {
            self.append_snapshot(snapshot)?;
        }
        self.sync()
    }
}

/// An encoded `etcdserverpb.Metadata` with both fields present, because etcd compares it byte by byte.
fn metadata(node_id: u64, cluster_id: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (tag, value) in [(1, node_id), (2, cluster_id)] {
        prost::encoding::uint64::encode(tag, &value, &mut bytes);
    }
    bytes
}

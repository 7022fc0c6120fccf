//! Digests of the replicated state, which members compare at the same index (the README of the crate `integrity` lists
//! what they leave out).
//!
//! Two busy members are never at the same index, so each keeps some older digests: for every n, that of the last index with
//! n trailing zero bits. Members that are d entries apart then almost always share one that is a few times d entries old.

use crc32c::crc32c_append;
use prost::Message;
use proto::quoratepb::StateDigest;

use crate::command::Command;
use crate::state::State;

/// Indexes with more trailing zero bits share the last slot.
const EARLIER_MAX: usize = 24;

#[derive(Default)]
pub(crate) struct Digests {
    /// Indexed by the number of trailing zero bits of the log index. A log index of 0 marks an empty slot.
    earlier: [StateDigest; EARLIER_MAX],
    /// The digests of the tables after the last entry; `None` before the first one.
    tables: Option<TableDigests>,
}

/// The parts that are computed only after an entry that may change them.
#[derive(Clone, Copy)]
struct TableDigests {
    users: u32,
    alarms: u32,
    members: u32,
}

pub(crate) fn may_change_tables(command: &Command) -> bool {
    use Command::{DeleteRange, LeaseCheckpoint, LeaseGrant, LeaseRevoke, Put, Txn};
    !matches!(command, Put(_) | DeleteRange(_) | Txn(_) | LeaseGrant(_) | LeaseRevoke(_) | LeaseCheckpoint(_))
}

impl State {
    /// The digest at the applied index, and the earlier ones, newest first. None while the log is replayed after a start.
    pub fn digests(&self) -> Vec<StateDigest> {
        if self.applied.index == 0 || self.applied.index < self.consistent().index {
            return Vec::new();
        }
        // The stored digest is not reused, because a sweep may have finished since.
        let mut digests = vec![self.digest(self.table_digests())];
        digests.extend(self.digests.earlier.iter().filter(|digest| (1..self.applied.index).contains(&digest.index)));
        digests.sort_unstable_by_key(|digest| std::cmp::Reverse(digest.index));
        digests
    }

    /// Must follow each entry that is new to the database.
    pub(crate) fn record_digest(&mut self, may_have_changed_tables: bool) {
        let tables = self.digests.tables.filter(|_| !may_have_changed_tables).unwrap_or_else(|| self.table_digests());
        self.digests.tables = Some(tables);
        let place = (self.applied.index.trailing_zeros() as usize).min(EARLIER_MAX - 1);
        self.digests.earlier[place] = self.digest(tables);
    }

    fn digest(&self, tables: TableDigests) -> StateDigest {
        let records = self.store.digest();
        StateDigest {
            index: self.applied.index,
            revision: self.store.image().revision(),
            compact_revision: self.store.image().compact_revision(),
            live_keys: records.live_keys,
            records: records.sum,
            swept_revision: records.swept_revision.map_or(-1, |revision| revision.max(0)),
            leases: self.tables.leases.digest(),
            users: tables.users,
            alarms: tables.alarms,
            members: tables.members,
        }
    }

    fn table_digests(&self) -> TableDigests {
        let alarms = self.tables.alarms.all();
        let alarm_crcs = alarms.iter().map(|alarm| crc32c_append(1, &alarm.encode_to_vec()));
        TableDigests {
            users: self.tables.auth.digest(),
            // The checksums are added up, because the order of the alarms depends on whether they were loaded or
            // raised.
            alarms: alarm_crcs.fold(0, u32::wrapping_add),
            members: self.tables.members.iter().fold(0, |crc, member| crc32c_append(crc, &member.id.to_le_bytes())),
        }
    }
}

//! The schema version of the database: which releases can read it, and migration between versions.

use super::{Version, Versions};
use crate::error::{Error, Result};
use crate::state::State;
use crate::tables::Tables;

/// Refuses a file that a newer release has written. 3.4 accepts the files of 3.5, because it ignores the fields added
/// there: it can install the snapshot of a 3.5 leader and start on a directory that 3.5 has used.
pub(crate) fn check_storage(storage: Option<Version>, own: Version) -> Result<()> {
    match storage {
        Some(found) if found.minor_line() > own.minor_line().max(Version::V3_5) => {
            Err(Error::StorageTooNew { found, own })
        }
        Some(_) | None => Ok(()),
    }
}

/// In a downgrade, a snapshot can be sent before its sender has migrated its storage. The receiver then does that, so
/// it accepts every schema that [`State::migrate_storage`] knows.
pub(crate) fn check_received_storage(received: &Versions, own: Version) -> Result<()> {
    let can_migrate = received.cluster >= Some(Version::V3_5) && received.storage <= Some(Version::V3_7);
    if can_migrate { Ok(()) } else { check_storage(received.storage, own) }
}

/// The result of a migration request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Migration {
    /// The storage was migrated to the target version. Readers see a lower one only after [`State::confirm_downgrade`].
    Done { from: Version },
    /// The storage already had the target version.
    Unneeded,
    /// The target is below 3.5, which stores no storage version.
    NoSuchTarget,
    /// The database does not show which release wrote it: it has no entry with a term yet (3.4).
    Unknown,
    /// The state has not caught up with its backend yet; try again later.
    Replaying,
    /// The log since the last snapshot contains entries that require this newer release.
    LogTooNew { needs: Version },
}

/// A lower storage version that the file does not have yet. Operators replace the binary as soon as they see it, and
/// the older release refuses a file with the higher one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingDowngrade {
    from: Version,
    is_sealed: bool,
}

impl Tables {
    /// The versions that readers see.
    pub(crate) fn reported_versions(&self) -> Versions {
        let held = self.pending_downgrade.map(|pending| pending.from);
        Versions { storage: self.versions.storage.max(held), ..self.versions }
    }
}

impl State {
    /// Migrates the storage to `target`, usually the cluster version. `log_needs` is the newest release that an entry
    /// in the log since the last snapshot requires ([`super::required_start_version`]); it only matters for a downgrade.
    pub fn migrate_storage(&mut self, target: Version, log_needs: Version) -> Migration {
        let target = target.minor_line();
        if target < Version::V3_5 || target > self.config.release {
            return Migration::NoSuchTarget;
        }
        if self.tables.buckets_stale || self.applied.index < self.store.applied().index {
            return Migration::Replaying;
        }
        let Some(from) = self.tables.versions.storage else {
            return Migration::Unknown;
        };
        if from == target {
            return Migration::Unneeded;
        }
        if target < from && log_needs.minor_line() > target {
            return Migration::LogTooNew { needs: log_needs };
        }
        let key = (target >= Version::V3_6).then(|| target.to_string());
        self.store.migrate_storage(key.as_deref());
        self.tables.versions.storage = Some(target);
        let reported = self.tables.pending_downgrade.map_or(from, |pending| pending.from);
        self.tables.pending_downgrade =
            (target < reported).then_some(PendingDowngrade { from: reported, is_sealed: false });
        self.publish_storage_version();
        Migration::Done { from }
    }

    /// Notes that the commit that has just been sealed contains all migrations so far.
    pub fn seal_downgrade(&mut self) {
        if let Some(pending) = &mut self.tables.pending_downgrade {
            pending.is_sealed = true;
        }
    }

    /// Call it when the last sealed commit is durable. If that has lowered the storage version, shows this to readers
    /// and returns the earlier version.
    pub fn confirm_downgrade(&mut self) -> Option<Version> {
        let pending = self.tables.pending_downgrade.take_if(|pending| pending.is_sealed)?;
        self.publish_storage_version();
        Some(pending.from)
    }

    /// No entry is involved, so no publication follows by itself.
    fn publish_storage_version(&mut self) {
        self.published.versions.storage = self.tables.reported_versions().storage;
        self.republish();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_schema_that_cannot_be_read_is_refused() {
        assert!(check_storage(None, Version::V3_4).is_ok());
        assert!(check_storage(Some(Version::V3_5), Version::V3_4).is_ok());
        assert!(check_storage(Some(Version::V3_6), Version::V3_4).is_err());
        assert!(check_storage(Some(Version::V3_6), Version::V3_5).is_err());
        assert!(check_storage(Some(Version::V3_5), Version::V3_7).is_ok());
    }
}

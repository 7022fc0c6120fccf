//! Keeps the storage version at the cluster version, and removes entries from the log that members of that version
//! cannot read.
//!
//! A downgrade takes three durable steps: a snapshot file, its record in the log, and a commit with the lower storage
//! version. Only then does the member report that version, so the older release starts whenever the member is killed.

use std::time::Duration;

use proto::raftpb::Entry;
use state::Version;
use state::versions::Migration;

use super::entry_summary::{EntrySummary, V2Form};
use super::{Applier, ApplierError, ApplierOutput};
use crate::event::Now;

/// How often to retry the migration of the storage.
const MIGRATION_INTERVAL: Duration = Duration::from_secs(4);

impl Applier {
    /// Records which releases can read an entry that is about to be applied.
    pub(super) fn track_entry_version(&mut self, entry: &Entry, peek: EntrySummary) {
        if peek.may_need_newer {
            let required = state::versions::required_start_version(entry);
            self.newest_entry = self.newest_entry.max(required);
            self.newest_unsealed = self.newest_unsealed.max(required);
        }
        if peek.v2 == V2Form::Keys {
            self.last_v2_index = entry.index;
        }
        self.log_has_v2_requests |= match peek.v2 {
            V2Form::None => false,
            // The entry was proposed before its proposer learned about the new version.
            V2Form::Cluster => true,
            // From 3.6 on, a v2 request shows that the v2 API is in use, which only Quorate members support, and
            // others would follow anyway. Replayed entries may be older.
            V2Form::Keys => !self.is_v3_only() || entry.index <= self.state.consistent().index,
        };
    }

    fn is_v3_only(&self) -> bool {
        self.state.versions().cluster.is_some_and(|version| version >= Version::V3_6)
    }

    /// After an upgrade, members of etcd 3.6 and later must be able to start on this directory and to join the
    /// cluster, so a snapshot has to replace v2 requests in the log. Returns whether the log in memory must be
    /// compacted too.
    pub(super) fn compact_v2_requests(&mut self) -> bool {
        let due = self.log_has_v2_requests && self.is_v3_only();
        if due {
            self.log_has_v2_requests = false;
            self.commits.request_snapshot_file();
        }
        due
    }

    /// Notes that the file of the snapshot at this index is durable. A start ignores it until the log has its record.
    pub(super) fn snapshot_file_saved(&mut self, index: u64) {
        self.unrecorded_snapshot = Some((index, self.log_needs()));
        self.newest_entry = self.newest_unsealed;
    }

    /// The log has a durable record of the snapshot at this index. A migration may have waited for it.
    pub fn snapshot_recorded(&mut self, index: u64, now: Now) -> Result<ApplierOutput, ApplierError> {
        let mut out = ApplierOutput::default();
        self.unrecorded_snapshot.take_if(|(unrecorded, _)| *unrecorded <= index);
        self.migrate_at = now.monotonic;
        self.advance_commits(now, &mut out)?;
        Ok(out)
    }

    /// The oldest release that could start from the log as it is on disk.
    fn log_needs(&self) -> Version {
        self.unrecorded_snapshot.map_or(self.newest_entry, |(_, before)| before.max(self.newest_entry))
    }

    /// Migrates the storage to the cluster version.
    pub(super) fn migrate_storage(&mut self, now: Duration) {
        self.migrate_at = now + MIGRATION_INTERVAL;
        let Some(target) = self.state.versions().cluster.filter(|version| *version > Version::V3_0) else { return };
        match self.state.migrate_storage(target, self.log_needs()) {
            Migration::Done { from } => {
                self.note_change(now);
                self.commits.commit_soon_if(target < from);
                if target > from {
                    self.report_migration(from, target);
                }
            }
            // The member has restarted after the cluster version was lowered, but before it took the snapshot that this
            // requires.
            Migration::LogTooNew { .. } if self.newest_unsealed.minor_line() > target => {
                self.commits.request_snapshot_file();
            }
            _ => {}
        }
    }

    /// Reports a downgrade of the storage, if the commit that has just become durable contains one.
    pub(super) fn confirm_downgrade(&mut self) {
        if let (Some(from), Some(to)) = (self.state.confirm_downgrade(), self.state.versions().storage) {
            self.report_migration(from, to);
        }
    }

    fn report_migration(&mut self, from: Version, to: Version) {
        tracing::info!(
            "cluster-version" = %to,
            "storage-version" = %from,
            "cluster version differs from storage version."
        );
        self.observer.migrated(to);
        if let Some(target) = self.state.versions().downgrade.target.filter(|target| to <= *target) {
            tracing::info!(
                "target-version" = %target,
                "server-version" = %self.options.release,
                "The server is ready to downgrade"
            );
        }
    }
}

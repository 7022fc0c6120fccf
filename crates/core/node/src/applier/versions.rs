//! Keeps the storage version at the cluster version, and removes entries from the log that members of that version
//! cannot read.

use std::time::Duration;

use proto::raftpb::Entry;
use state::Version;
use state::versions::Migration;

use super::Applier;
use super::entry_summary::{EntrySummary, V2Form};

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
        self.log_has_v2_requests |= match peek.v2 {
            V2Form::None => false,
            // proposed before the proposer learned about the new version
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

    /// Migrates the storage to the cluster version.
    pub(super) fn migrate_storage(&mut self, now: Duration) {
        self.migrate_at = now + MIGRATION_INTERVAL;
        let cluster = self.state.versions().cluster.filter(|version| *version > Version::V3_0);
        let done = cluster.map(|target| self.state.migrate_storage(target, self.newest_entry));
        if let (Some(Migration::Done { from }), Some(version)) = (done, cluster) {
            tracing::info!(
                "cluster-version" = %version,
                "storage-version" = %from,
                "cluster version differs from storage version."
            );
            self.observer.migrated(version);
            if let Some(target) = self.state.versions().downgrade.target {
                tracing::info!(
                    "target-version" = %target,
                    "server-version" = %self.options.release,
                    "The server is ready to downgrade"
                );
            }
            self.commits.mark_dirty(now);
        }
    }
}

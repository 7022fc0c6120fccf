//! The replicated tables other than the keys, and the configuration of apply.

use std::collections::BTreeMap;
use std::sync::Arc;

use proto::raftpb::ConfState;

use crate::alarm::Alarms;
use crate::auth::AuthStore;
use crate::lease::LeaseTable;
use crate::members::{Membership, MembershipSource};
use crate::options::StateOptions;
use crate::quota::Quota;
use crate::reader::TablesSnapshot;
use crate::v2::Tree;
use crate::versions::{PendingDowngrade, Version, Versions};

/// All replicated state except the keys.
pub(crate) struct Tables {
    pub leases: LeaseTable,
    pub auth: Arc<AuthStore>,
    pub alarms: Arc<Alarms>,
    pub members: Arc<Membership>,
    /// Raft's configuration: that of the membership source with all accepted conf changes applied. It can differ from
    /// `members`, because by the rules of 3.4 an update of a learner's URLs may clear its learner flag there.
    pub conf: ConfState,
    pub versions: Versions,
    pub pending_downgrade: Option<PendingDowngrade>,
    pub tree: Tree,
    pub source: MembershipSource,
    /// Set if the buckets may differ from `members` and `versions`. The next entry's transaction corrects them.
    pub buckets_stale: bool,
    /// Precomputed password hashes for coming entries, by index.
    pub hashes: BTreeMap<u64, String>,
    /// The index of the last entry for which the cluster has said that it admitted a further learner.
    pub admitted_learner_index: u64,
}

impl Tables {
    /// A snapshot for readers.
    pub(crate) fn snapshot(&mut self, applied: mvcc::EntryId) -> TablesSnapshot {
        TablesSnapshot {
            leases: self.leases.leases().clone(),
            auth: self.auth.clone(),
            alarms: self.alarms.clone(),
            members: self.members.clone(),
            versions: self.reported_versions(),
            tree: self.tree.shared(),
            applied,
        }
    }
}

/// The local settings that apply can see. They may differ between members and between starts, so none of them may change
/// keys, leases, users, alarms or members. `tests/it/local_settings.rs` checks that.
#[derive(Clone, Debug)]
pub(crate) struct ApplyConfig {
    /// Only detects this member's removal, and whether its quota counts.
    pub member_id: u64,
    /// The release that this member reports. It decides the form of responses and of the file's metadata.
    pub release: Version,
    /// Only changes the response. The alarm that follows is an entry of its own.
    pub quota: Quota,
    /// Only decides whether a lease has its remaining or its full time after a restart.
    pub lease_checkpoint_persist: bool,
}

impl ApplyConfig {
    pub(crate) fn of(options: &StateOptions) -> ApplyConfig {
        ApplyConfig {
            member_id: options.member_id,
            release: options.compat_version.minor_line(),
            quota: options.quota,
            lease_checkpoint_persist: options.lease_checkpoint_persist,
        }
    }
}

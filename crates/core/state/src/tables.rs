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
use crate::versions::{Version, Versions};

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
    pub tree: Tree,
    pub source: MembershipSource,
    /// Set if the buckets may differ from `members` and `versions`. The next entry's transaction corrects them.
    pub buckets_stale: bool,
    /// Precomputed password hashes for coming entries, by index.
    pub hashes: BTreeMap<u64, String>,
}

impl Tables {
    /// A snapshot for readers.
    pub(crate) fn snapshot(&mut self, applied: mvcc::EntryId) -> TablesSnapshot {
        TablesSnapshot {
            leases: self.leases.leases().clone(),
            auth: self.auth.clone(),
            alarms: self.alarms.clone(),
            members: self.members.clone(),
            versions: self.versions,
            tree: self.tree.shared(),
            applied,
        }
    }
}

/// Configuration that apply depends on. Must be the same on all members, except the member id, which is only used to
/// detect this member's removal.
#[derive(Clone, Debug)]
pub(crate) struct ApplyConfig {
    pub member_id: u64,
    /// The release that this member reports.
    pub release: Version,
    pub quota: Quota,
    pub lease_ttl_secs_min: i64,
    pub lease_checkpoint_persist: bool,
    pub learners_max: usize,
}

impl ApplyConfig {
    pub(crate) fn of(options: &StateOptions) -> ApplyConfig {
        ApplyConfig {
            member_id: options.member_id,
            release: options.compat_version.minor_line(),
            quota: options.quota,
            lease_ttl_secs_min: options.lease_ttl_secs_min,
            lease_checkpoint_persist: options.lease_checkpoint_persist,
            learners_max: options.learners_max,
        }
    }
}

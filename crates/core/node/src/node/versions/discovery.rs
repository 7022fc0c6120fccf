//! A new cluster without a version. Members publish their names and the leader sets the cluster version, in one of two
//! formats: one crashes etcd up to 3.5, the other crashes etcd 3.6 and later. The format that all members support is
//! determined from the versions that they report.

use std::time::Duration;

use proto::etcdserverpb::Member;
use state::Version;

use crate::action::Action;
use crate::event::VersionReport;
use crate::node::{Node, versions};
use crate::requests;

/// Interval between requests while a member does not respond.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// Time after the election of a leader after which members without a response are ignored.
const SILENT_MEMBER_TIMEOUT: Duration = Duration::from_secs(2);

/// The known versions of the members.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::node) struct VersionDiscovery {
    requested_at: Option<Duration>,
    /// The lowest version among this member and those that responded.
    lowest: Option<Version>,
    /// Whether all members have responded.
    complete: bool,
}

impl VersionDiscovery {
    /// Records the reported versions.
    pub fn reported(&mut self, own_id: u64, own: Version, members: &[Member], reports: &[VersionReport]) {
        let reported = reports.iter().filter_map(|report| report.server);
        self.lowest = reported.chain([own]).map(Version::minor_line).min();
        self.complete = versions::lowest_version(own_id, own, members, reports).is_some();
    }
}

impl Node {
    /// The cluster version, if it is meaningful: 3.0 is set if a member does not respond.
    fn known_cluster_version(&self) -> Option<Version> {
        self.applied.cluster_version.filter(|version| *version > Version::V3_0)
    }

    /// The version that determines the format of proposals.
    pub(in crate::node) fn proposal_version(&self) -> Version {
        let own = self.config.compat.minor_line();
        self.known_cluster_version().or(self.version_discovery.lowest).unwrap_or(own)
    }

    /// Whether [`Self::proposal_version`] is reliable. Otherwise requests the members' versions.
    pub(in crate::node) fn knows_proposal_version(&mut self, now: Duration) -> bool {
        let alone = self.members.iter().all(|member| member.id == self.id);
        let own_decides = alone || requests::in_v2_form(self.config.compat);
        let waits_for_members =
            self.version_discovery.lowest.is_none() || now < self.leader_since + SILENT_MEMBER_TIMEOUT;
        if own_decides
            || self.known_cluster_version().is_some()
            || self.version_discovery.complete
            || !waits_for_members
        {
            return true;
        }
        if self.version_discovery.requested_at.is_none_or(|requested_at| now >= requested_at + RETRY_INTERVAL) {
            self.version_discovery.requested_at = Some(now);
            self.actions.push_back(Action::FetchVersions);
        }
        false
    }
}

//! A new cluster without a version. Members publish their names and the leader sets the cluster version, in one of two
//! formats: one crashes etcd up to 3.5, the other crashes etcd 3.6 and later. The format that all members support is
//! determined from the versions that they report.

use std::time::Duration;

use proto::etcdserverpb::Member;
use state::Version;

use crate::action::Action;
use crate::event::VersionReport;
use crate::node::context::Context;
use crate::node::v2_support::members_without_v2;
use crate::node::versions;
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

    /// The version that determines the format of proposals.
    pub fn proposal_version(&self, cx: &Context) -> Version {
        let version = known_cluster_version(cx).or(self.lowest).unwrap_or(cx.config.compat.minor_line());
        // A member of etcd without the v2 API writes the newer format itself, so all others must be able to read that.
        let needs_v3_form = members_without_v2(cx).any(|member| member.is_certain);
        if needs_v3_form { version.max(Version::V3_6) } else { version }
    }

    /// Returns whether [`Self::proposal_version`] is reliable. If it is not, asks the members for their versions.
    pub fn ensure_known(&mut self, cx: &mut Context) -> bool {
        let is_alone = cx.members.iter().all(|member| member.id == cx.id);
        let own_decides = is_alone || requests::in_v2_form(cx.config.compat);
        let waits_for_members = self.lowest.is_none() || cx.now < cx.leadership.leader_since() + SILENT_MEMBER_TIMEOUT;
        if own_decides || known_cluster_version(cx).is_some() || self.complete || !waits_for_members {
            return true;
        }
        if self.requested_at.is_none_or(|requested_at| cx.now >= requested_at + RETRY_INTERVAL) {
            self.requested_at = Some(cx.now);
            cx.emit(Action::FetchVersions);
        }
        false
    }
}

/// The cluster version, if it is meaningful: 3.0 is set if a member does not respond.
fn known_cluster_version(cx: &Context) -> Option<Version> {
    cx.applied.cluster_version.filter(|version| *version > Version::V3_0)
}

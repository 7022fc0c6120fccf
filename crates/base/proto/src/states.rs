//! The states in the reports of members, as types.
//!
//! On the wire, a state is a text field that is empty if all is well. Code should read these fields through the
//! methods here.

use crate::calls::{ARCHIVE_LACKS_V2_KEYS, ARCHIVE_LEFT_BEHIND, ARCHIVE_NOT_SHARED};
use crate::etcdserverpb::{AlarmMember, AlarmType, Member, StatusResponse};
use crate::quoratepb::{ArchiveStatusResponse, Attempt, LinkFacts, MemberReadiness};

/// A part of the error of a link that leads to another cluster. Release 0.4.0 has this text too.
pub const OTHER_CLUSTER: &str = "a member of another cluster answers";
/// An archive that is further behind has a problem.
const ARCHIVE_LAG_MS_MAX: i64 = 60_000;

/// Whether the cluster can count on a member at the moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readiness<'a> {
    Ready,
    /// Holds the reason, which must not be empty.
    NotReady(&'a str),
}

impl MemberReadiness {
    /// A row that says nothing about the member's links or its next start.
    pub fn new(member: Member, readiness: Readiness<'_>) -> MemberReadiness {
        let mut row = MemberReadiness { member: Some(member), ..MemberReadiness::default() };
        row.set_readiness(readiness);
        row
    }

    pub fn readiness(&self) -> Readiness<'_> {
        if self.error.is_empty() { Readiness::Ready } else { Readiness::NotReady(&self.error) }
    }

    pub fn set_readiness(&mut self, readiness: Readiness<'_>) {
        self.error = match readiness {
            Readiness::Ready => String::new(),
            Readiness::NotReady(reason) => reason.to_owned(),
        };
    }

    pub fn is_ready(&self) -> bool {
        self.readiness() == Readiness::Ready
    }

    /// Why the member would not start again, if a reason is known.
    pub fn known_start_obstacle(&self) -> Option<&str> {
        Some(self.start_obstacle.as_str()).filter(|obstacle| !obstacle.is_empty())
    }

    /// Whether the member has reported on its links, its data, its free space, and what its next start needs. If not,
    /// `disconnected` may be incomplete.
    pub fn reported_all_checks(&self) -> bool {
        self.tells_all
    }
}

impl LinkFacts {
    pub fn leads_to_other_cluster(&self) -> bool {
        self.error.contains(OTHER_CLUSTER)
    }

    /// Whether the attempt to connect has failed. The field `error` then says why.
    pub fn has_failed(&self) -> bool {
        !self.error.is_empty()
    }
}

impl Attempt {
    /// Whether the request has failed. The field `error` then says why.
    pub fn has_failed(&self) -> bool {
        !self.error.is_empty()
    }
}

impl StatusResponse {
    /// The alarms among its `errors`.
    pub fn alarms(&self) -> Vec<AlarmMember> {
        self.errors.iter().filter_map(|text| alarm_in(text)).collect()
    }
}

/// Reads `memberID:7 alarm:NOSPACE`.
fn alarm_in(text: &str) -> Option<AlarmMember> {
    let field = |name: &str| text.split_whitespace().find_map(|word| word.strip_prefix(name));
    let member_id = field("memberID:").and_then(|id| id.parse().ok()).unwrap_or(0);
    Some(AlarmMember { member_id, alarm: AlarmType::from_str_name(field("alarm:")?)? as i32 })
}

/// Why an archive can't be relied on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ArchiveProblem<'a> {
    /// Holds the reason.
    Failing(&'a str),
    /// It lacks writes that are more than a minute old.
    Behind,
    /// No full snapshot leads up to its end.
    Incomplete,
}

impl ArchiveStatusResponse {
    /// The most serious problem of an archive that is enabled.
    pub fn problem(&self) -> Option<ArchiveProblem<'_>> {
        if !self.error.is_empty() {
            Some(ArchiveProblem::Failing(&self.error))
        } else if self.lag_ms > ARCHIVE_LAG_MS_MAX {
            Some(ArchiveProblem::Behind)
        } else {
            self.incomplete.then_some(ArchiveProblem::Incomplete)
        }
    }

    /// Whether the member may not have the cluster's newest entries.
    pub fn is_left_behind(&self) -> bool {
        self.error == ARCHIVE_LEFT_BEHIND
    }

    /// Whether another member writes a second archive under the same URL.
    pub fn is_not_shared(&self) -> bool {
        self.error == ARCHIVE_NOT_SHARED
    }

    /// Whether the cluster has keys of the v2 API, which no archive has.
    pub fn lacks_v2_keys(&self) -> bool {
        self.error == ARCHIVE_LACKS_V2_KEYS
    }

    /// Whether no other member can know more about the archive. A writer that is cut off may have been replaced.
    pub fn is_authoritative(&self) -> bool {
        self.writing && !self.is_left_behind()
    }

    /// Of the statuses of several members, the one with the highest rank speaks for the cluster.
    pub fn rank(&self) -> impl Ord + use<> {
        (self.is_authoritative(), self.writing, self.enabled, !self.error.is_empty(), self.revision)
    }
}

//! Merges the facts from several sources into one set.

use proto::calls::{ARCHIVE_LACKS_V2_KEYS, ARCHIVE_LEFT_BEHIND, ARCHIVE_NOT_SHARED};
use proto::etcdserverpb::StatusResponse;
use proto::quoratepb::member_facts::Detail;
use proto::quoratepb::{ClusterFacts, MemberFacts, StoreFacts};

/// The use of one endpoint, as by any client. The released API calls it a trial, as in `ClusterFacts::trials`. Everywhere
/// else, that word means a learner of Quorate in a cluster of etcd.
pub use proto::quoratepb::Trial as EndpointCheck;

/// A status does not say how long entries have waited, so count them instead. A member that is this many entries behind
/// refuses requests.
const OVERDUE_ENTRIES: u64 = 5000;
/// How the error of an endpoint or of an attempt begins if the login got no response. The password may well be right.
pub const LOGIN_TIMEOUT: &str = "the login has timed out";
const HIDDEN: &str = "only root may see the cause";
/// These errors name nothing, and the findings depend on them.
const PUBLIC_ERRORS: [&str; 4] = ["", ARCHIVE_LEFT_BEHIND, ARCHIVE_NOT_SHARED, ARCHIVE_LACKS_V2_KEYS];

/// Adds the facts of a member, unless more detailed ones are present. If the member reports nothing, the first reason
/// for that is kept.
pub fn add(cluster: &mut ClusterFacts, new: MemberFacts) {
    match cluster.facts.iter_mut().find(|known| known.id == new.id) {
        Some(known) if new.detail() > known.detail() => *known = new,
        // A member of release 0.4.0 drops this field from the facts that it passes on.
        Some(known) => known.passwords = known.passwords.take().or(new.passwords),
        None => cluster.facts.push(new),
    }
}

/// Adds what another member has gathered. The newer list of members counts.
pub fn merge(cluster: &mut ClusterFacts, other: ClusterFacts) {
    if !other.members.is_empty() && (cluster.members.is_empty() || other.members_index > cluster.members_index) {
        (cluster.members, cluster.members_index) = (other.members, other.members_index);
    }
    other.facts.into_iter().for_each(|facts| add(cluster, facts));
    cluster.trials.extend(other.trials);
}

/// `why` says why no more than the status is known.
pub fn of_status(status: &StatusResponse, why: &str) -> MemberFacts {
    let header = status.header.unwrap_or_default();
    MemberFacts {
        id: header.member_id,
        detail: Detail::Status as i32,
        error: why.to_owned(),
        version: status.version.clone(),
        leader: status.leader,
        term: status.raft_term,
        applied_index: status.raft_applied_index,
        overdue_index: status.raft_index.saturating_sub(OVERDUE_ENTRIES),
        alarms: status.alarms(),
        store: Some(StoreFacts {
            revision: header.revision,
            file_bytes: status.db_size,
            used_bytes: status.db_size_in_use,
            quota_bytes: status.db_size_quota.max(0),
            ..StoreFacts::default()
        }),
        ..MemberFacts::default()
    }
}

/// Removes the names of prefixes and callers.
pub fn remove_names(cluster: &mut ClusterFacts) {
    for facts in &mut cluster.facts {
        facts.store.iter_mut().for_each(|store| store.history.truncate(1));
        facts.shortages.iter_mut().for_each(|shortage| shortage.name.clear());
        facts.episodes.iter_mut().for_each(|episode| episode.detail.clear());
        facts.passwords.iter_mut().for_each(|passwords| passwords.empty_users.clear());
        if let Some(services) = &mut facts.services {
            services.down_names.clear();
            services.invalid_names.clear();
        }
    }
}

/// Removes everything that other calls reveal only to root.
pub fn remove_private(cluster: &mut ClusterFacts) {
    remove_names(cluster);
    for facts in &mut cluster.facts {
        facts.settings.retain(|setting| !setting.name.starts_with("archive"));
        facts.archive.iter_mut().for_each(|archive| archive.url.clear());
        let errors = facts.archive.iter_mut().map(|archive| &mut archive.error).chain([&mut facts.audit_error]);
        errors.filter(|error| !PUBLIC_ERRORS.contains(&error.as_str())).for_each(|error| HIDDEN.clone_into(error));
    }
}

/// Whether an endpoint, which may lack its scheme, is this URL.
pub fn is_same(endpoint: &str, url: &str) -> bool {
    endpoint == url || url.split_once("://").is_some_and(|(_, rest)| rest == endpoint)
}

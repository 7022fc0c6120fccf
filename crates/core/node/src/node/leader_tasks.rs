//! What a leader proposes at intervals: the cluster version, automatic compactions, and the time for the v2 tree.

use proto::errors::ClientError;
use state::Version;

use super::context::Context;
use super::proposals::Proposer;
use super::v2_support::members_without_v2;
use super::versions::{self, VersionDiscovery};
use crate::compactor::Compactor;
use crate::event::{ProposalKind, VersionReport};
use crate::requests;

/// Whether this member leads, and may set the cluster version now.
pub(super) fn may_set_version(cx: &Context) -> bool {
    cx.is_leader() && cx.leadership.has_committed_in_term() && !cx.is_stopping()
}

/// Proposes a new cluster version, or the end of a downgrade, if the members' versions call for it.
pub(super) fn update_cluster_version(
    cx: &mut Context,
    proposer: &mut Proposer,
    discovery: &mut VersionDiscovery,
    reports: &[VersionReport],
) {
    if !may_set_version(cx) || cx.members.is_empty() || !discovery.ensure_known(cx) {
        return;
    }
    let (current, target) = (cx.applied.cluster_version, cx.applied.downgrade_target);
    let (own, own_id) = (cx.config.compat, cx.id);
    let proposal_version = discovery.proposal_version(cx);
    // Members of 3.4 cannot read the entry that ends a downgrade. A check interval of zero disables the check.
    let may_end_downgrade = proposal_version >= Version::V3_5 && !cx.config.downgrade_check_interval.is_zero();
    log_newer_members(own, reports);
    if let Some(to) = versions::decide_cluster_version(own_id, own, &cx.members, reports, current, target) {
        log_version_change(current, to);
        let id = cx.ids.next();
        let data = requests::cluster_version(id, to, proposal_version);
        proposer.propose_as_leader(cx, vec![(id, data)], ProposalKind::Client);
    } else if let Some(target) = target
        && may_end_downgrade
        && versions::all_run(own_id, own, &cx.members, reports, target)
    {
        tracing::info!("cluster-version" = %target, "the cluster has been downgraded");
        let id = cx.ids.next();
        proposer.propose_as_leader(cx, vec![(id, requests::downgrade_end(id))], ProposalKind::Client);
    }
}

/// Proposes an automatic compaction if one is due.
pub(super) fn check_compaction(cx: &mut Context, proposer: &mut Proposer, compactor: &mut Compactor) {
    if cx.now < compactor.next_check() {
        return;
    }
    compactor.log_if_overdue(cx.now, cx.config.request_timeout());
    let is_active = cx.is_leader() && !cx.is_stopping();
    let Some(revision) = compactor.check(cx.now, cx.applied.revision, is_active) else { return };
    let id = cx.ids.next();
    if proposer.propose_as_leader(cx, vec![(id, requests::compaction(id, revision))], ProposalKind::Client) {
        compactor.proposed(revision, cx.now);
    } else if proposer.is_overloaded(cx, ProposalKind::Client) {
        compactor.log_failure(revision, ClientError::RequestTooManyRequests);
    } else {
        compactor.log_failure(revision, ClientError::ProposalDropped);
    }
}

/// Proposes the current time, so that v2 keys with a TTL expire. From cluster version 3.6 on, etcd can't start on a log
/// with this entry, so it is then only written if the v2 API is enabled on this member.
pub(super) fn sync_v2(cx: &mut Context, proposer: &mut Proposer, discovery: &VersionDiscovery, unix_millis: u64) {
    let is_allowed = cx.config.serves_v2 || requests::in_v2_form(discovery.proposal_version(cx));
    // Entries of earlier terms may add members.
    let can_all_apply = cx.has_applied_current_term() && members_without_v2(cx).next().is_none();
    if cx.is_current_leader() && cx.applied.v2_ttl_keys && is_allowed && can_all_apply {
        let id = cx.ids.next();
        let nanos = i64::try_from(unix_millis).unwrap_or(i64::MAX).saturating_mul(1_000_000);
        proposer.propose_as_leader(cx, vec![(id, requests::v2_sync(id, nanos))], ProposalKind::Client);
    }
}

fn log_version_change(current: Option<Version>, to: Version) {
    let short = |version: Version| format!("{}.{}", version.major, version.minor);
    match current {
        None => tracing::info!("cluster-version" = short(to), "setting up initial cluster version using v3 API"),
        Some(from) => tracing::info!(from = short(from), to = short(to), "updating cluster version using v3 API"),
    }
}

fn log_newer_members(own: Version, reports: &[VersionReport]) {
    for (member, version) in reports.iter().filter_map(|report| Some((report.member, report.server?))) {
        if version > own {
            tracing::warn!(
                "local-member-version" = %own,
                "remote-member-id" = %format_args!("{member:x}"),
                "remote-member-version" = %version,
                "leader found higher-versioned member"
            );
        }
    }
}

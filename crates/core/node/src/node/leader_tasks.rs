//! Tasks of the leader (cluster version, compaction), leadership transfer, publication of the member's name, and
//! shutdown.

use std::time::Duration;

use proto::errors::ClientError;
use state::Version;

use super::{Node, versions};
use crate::action::{Action, LogBatch, NodeResponse};
use crate::event::{ProposalKind, Ticket, VersionReport};
use crate::requests;

/// Time after which an own proposal without an effect is repeated.
const OWN_RETRY: Duration = Duration::from_secs(1);

/// A leadership transfer in progress.
#[derive(Clone, Copy, Debug)]
pub(super) struct Transfer {
    /// The request that waits for it; `None` if the member itself wants to stop.
    ticket: Option<Ticket>,
    target: u64,
    started: Duration,
    deadline: Duration,
}

/// Progress of publishing the member's name.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Publication {
    proposed: Option<(Ticket, Duration)>,
    done: bool,
}

/// Progress of the shutdown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stopping {
    HandingOver,
    /// The log writer has received everything that must be synced.
    Syncing {
        seq: u64,
    },
    Stopped,
}

/// The leader is about to propose this cluster version.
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

impl Publication {
    pub fn is_done(&self) -> bool {
        self.done
    }
}

impl Node {
    /// Whether this leader may currently set the version.
    fn may_set_version(&self) -> bool {
        self.is_leader() && self.committed_in_term && self.stopping.is_none()
    }

    pub(super) fn check_versions(&mut self, now: Duration) {
        if !self.may_set_version() {
            return;
        }
        if self.members.iter().any(|member| member.id != self.id) {
            self.actions.push_back(Action::FetchVersions);
        } else {
            self.versions_reported(&[], now);
        }
    }

    pub(super) fn versions_reported(&mut self, reports: &[VersionReport], now: Duration) {
        self.version_discovery.reported(self.id, self.config.compat, &self.members, reports);
        self.publish(now);
        if !self.may_set_version() || self.members.is_empty() || !self.knows_proposal_version(now) {
            return;
        }
        let (current, target) = (self.applied.cluster_version, self.applied.downgrade_target);
        let (own, own_id) = (self.config.compat, self.id);
        log_newer_members(own, reports);
        if let Some(to) = versions::decide_cluster_version(own_id, own, &self.members, reports, current, target) {
            log_version_change(current, to);
            let id = self.ids.next();
            let data = requests::cluster_version(id, to, self.proposal_version());
            self.propose_as_leader(vec![(id, data)], ProposalKind::Client, now);
        } else if let Some(target) = target
            && self.may_end_downgrade()
            && versions::all_run(own_id, own, &self.members, reports, target)
        {
            tracing::info!("cluster-version" = %target, "the cluster has been downgraded");
            let id = self.ids.next();
            self.propose_as_leader(vec![(id, requests::downgrade_end(id))], ProposalKind::Client, now);
        }
    }

    /// Members of 3.4 cannot read the entry that ends the downgrade. A check interval of zero disables the check.
    fn may_end_downgrade(&self) -> bool {
        self.proposal_version() >= Version::V3_5 && !self.config.downgrade_check_interval.is_zero()
    }

    /// Requests the members' versions if a downgrade may be complete.
    pub(super) fn check_downgrade(&mut self, now: Duration) {
        if self.applied.downgrade_target.is_some() {
            self.check_versions(now);
        }
    }

    pub(super) fn check_compaction(&mut self, now: Duration) {
        if now < self.compactor.next_check() {
            return;
        }
        self.compactor.log_if_overdue(now, self.config.request_timeout());
        let active = self.is_leader() && self.stopping.is_none();
        if let Some(revision) = self.compactor.check(now, self.applied.revision, active) {
            let id = self.ids.next();
            let taken =
                self.propose_as_leader(vec![(id, requests::compaction(id, revision))], ProposalKind::Client, now);
            if taken {
                self.compactor.proposed(revision, now);
            } else if self.is_overloaded(ProposalKind::Client) {
                self.compactor.log_failure(revision, ClientError::RequestTooManyRequests);
            } else {
                self.compactor.log_failure(revision, ClientError::ProposalDropped);
            }
        }
    }

    /// Proposes the NOSPACE alarm for this member, unless that was just done.
    pub(super) fn raise_no_space(&mut self, now: Duration) {
        if self.raising_no_space.is_some_and(|since| now < since + OWN_RETRY) {
            return;
        }
        self.raising_no_space = Some(now);
        let id = self.ids.next();
        self.propose_own(requests::no_space(id, self.id), id, now);
    }

    /// Proposes the CORRUPT alarm for a member. Not repeated here, because the checks run again.
    pub(super) fn raise_corrupt(&mut self, member: u64, now: Duration) {
        let id = self.ids.next();
        self.propose_own(requests::corrupt(id, member), id, now);
    }

    pub(super) fn expire_stale_alarm(&mut self, now: Duration) {
        self.raising_no_space = self.raising_no_space.filter(|since| now < *since + OWN_RETRY);
    }

    /// Publishes name and client URLs once per start. Repeated until applied.
    pub(super) fn publish(&mut self, now: Duration) {
        let under_way = self.publication.proposed.is_some_and(|(_, at)| now < at + self.config.request_timeout());
        if self.publication.done || under_way || self.leader == 0 || self.stopping.is_some() {
            return;
        }
        if self.members.iter().all(|member| member.id != self.id) || !self.knows_proposal_version(now) {
            return;
        }
        let id = self.ids.next();
        self.publication.proposed = Some((id, now));
        let (name, urls) = (&self.config.name, &self.config.client_urls);
        let data = requests::member_attributes(id, self.id, name, urls, self.proposal_version());
        self.propose_own(data, id, now);
    }

    /// Publishes again after a change of leader, because the old one may have lost the proposal. Repeating it has no
    /// effect.
    pub(super) fn publish_again(&mut self, now: Duration) {
        self.publication.proposed = None;
        self.publish(now);
    }

    /// Called when these requests of this member are applied. The publication may be among them.
    pub(super) fn published(&mut self, tickets: &[Ticket]) {
        let Some((ticket, _)) = self.publication.proposed.filter(|_| !self.publication.done) else { return };
        if tickets.contains(&ticket) {
            self.publication.done = true;
            self.actions.push_back(Action::Published);
        }
    }

    pub(super) fn move_leader(&mut self, ticket: Ticket, target: u64, now: Duration) {
        let is_voter = self.members.iter().any(|member| member.id == target && !member.is_learner);
        if !self.is_leader() {
            self.fail(ticket, ClientError::NotLeader);
        } else if !is_voter || self.autopilot.priority(target) == 0 {
            self.fail(ticket, ClientError::BadLeaderTransferee);
        } else if target == self.id {
            self.reply(ticket, NodeResponse::LeaderMoved);
        } else {
            self.autopilot.note_handover(now);
            self.start_transfer(Some(ticket), target, now);
        }
    }

    fn start_transfer(&mut self, ticket: Option<Ticket>, target: u64, now: Duration) {
        tracing::info!(
            "local-member-id" = %format_args!("{:x}", self.id),
            "current-leader-member-id" = %format_args!("{:x}", self.leader),
            "transferee-member-id" = %format_args!("{target:x}"),
            "leadership transfer starting"
        );
        self.propose_batch();
        self.core.transfer_leader(target);
        let deadline = now + self.config.request_timeout();
        self.transfers.push(Transfer { ticket, target, started: now, deadline });
    }

    /// Called when there is a new leader. Completes the transfers to it. For a stop, any other member will do.
    pub(super) fn finish_transfers(&mut self, now: Duration) {
        let (leader, has_left) = (self.leader, self.leader != self.id);
        let is_done = |transfer: &mut Transfer| transfer.target == leader || (transfer.ticket.is_none() && has_left);
        let done: Vec<Transfer> = self.transfers.extract_if(.., is_done).collect();
        if let Some(transfer) = done.first() {
            tracing::info!(
                "local-member-id" = %format_args!("{:x}", self.id),
                "old-leader-member-id" = %format_args!("{:x}", self.id),
                "new-leader-member-id" = %format_args!("{leader:x}"),
                took = ?now.saturating_sub(transfer.started),
                "leadership transfer finished"
            );
        }
        for ticket in done.into_iter().filter_map(|transfer| transfer.ticket) {
            self.reply(ticket, NodeResponse::LeaderMoved);
        }
    }

    /// Expires transfers that take too long. A stopping leader whose successor has not taken over tries another one.
    pub(super) fn expire_transfers(&mut self, now: Duration) {
        let expired: Vec<Transfer> = self.transfers.extract_if(.., |transfer| now >= transfer.deadline).collect();
        for transfer in expired {
            match transfer.ticket {
                Some(ticket) => self.fail(ticket, ClientError::TimeoutLeaderTransfer),
                None => self.log_failed_transfer(ClientError::TimeoutLeaderTransfer),
            }
        }
        if let Some(of_stop) = self.transfers.iter().position(|transfer| transfer.ticket.is_none())
            && self.is_current_leader()
            && !self.core.is_transferring()
            && let Some(target) = self.preferred_successor().filter(|target| *target != self.transfers[of_stop].target)
        {
            self.transfers[of_stop].target = target;
            self.core.transfer_leader(target);
        }
    }

    /// The member ends without having given up its leadership.
    fn log_failed_transfer(&self, error: ClientError) {
        let local_member_id = format!("{:x}", self.id);
        tracing::warn!("local-member-id" = local_member_id, error = error.text(), "leadership transfer failed");
    }

    /// Of the connected voters, one that answers, then the one with the highest priority, then with the longest connection.
    pub(super) fn preferred_successor(&self) -> Option<u64> {
        let suspects = self.suspects(self.now);
        let rank = |id: &u64| self.peers.is_active(*id).then(|| (!suspects.contains(id), self.autopilot.priority(*id)));
        let highest = self.other_voters().filter_map(|id| rank(&id)).max();
        self.peers.longest_connected(self.other_voters().filter(|id| rank(id) == highest))
    }

    /// Stops cleanly: transfers leadership, and syncs all entries.
    pub(super) fn stop(&mut self, now: Duration) {
        if self.stopping.is_some() {
            return;
        }
        self.stopping = Some(Stopping::HandingOver);
        tracing::info!("server has stopped; stopping cluster version's monitor");
        let other_voter = self.other_voters().next();
        let skipped = match (self.is_leader(), other_voter) {
            (false, _) => "skipped leadership transfer; local server is not leader",
            (true, None) => "skipped leadership transfer for single voting member cluster",
            (true, Some(_)) => match self.preferred_successor() {
                Some(target) => return self.start_transfer(None, target, now),
                None => {
                    self.log_failed_transfer(ClientError::Unhealthy);
                    "skipped leadership transfer; no other voter is connected"
                }
            },
        };
        tracing::info!(
            "local-member-id" = %format_args!("{:x}", self.id),
            "current-leader-member-id" = %format_args!("{:x}", self.leader),
            "{skipped}"
        );
    }

    /// Continues the shutdown if its last step is complete.
    pub(super) fn advance_stop(&mut self) {
        let has_handed_over = || {
            self.transfers.iter().all(|transfer| transfer.ticket.is_some())
                && !self.changes.iter().any(|change| change.outlasts_stop_of(self.id))
        };
        match self.stopping {
            Some(Stopping::HandingOver) if has_handed_over() => {
                let hard_state = Some(self.core.hard_state()).filter(|hard_state| hard_state.term > 0);
                self.deferred_hard_state = None;
                self.submit(LogBatch { hard_state, sync: true, ..LogBatch::default() }, Vec::new());
                self.stopping = Some(Stopping::Syncing { seq: self.seq });
            }
            Some(Stopping::Syncing { seq }) if self.in_flight.front().is_none_or(|batch| batch.seq() > seq) => {
                self.end(Action::Stopped { removed: false });
            }
            _ => {}
        }
    }

    /// Emits the last action, after failing all waiting requests.
    pub(super) fn end(&mut self, last: Action) {
        if self.has_ended() {
            return;
        }
        self.stopping = Some(Stopping::Stopped);
        let mut waiting = self.reads.drain();
        waiting.extend(std::mem::take(&mut self.batch).into_iter().map(|(proposal, _)| proposal.ticket));
        waiting.extend(self.proposals.drain());
        waiting.extend(self.take_lease_calls().iter().map(|call| call.ticket()));
        waiting.extend(std::mem::take(&mut self.changes).iter().filter_map(|change| change.ticket()));
        waiting.extend(std::mem::take(&mut self.transfers).into_iter().filter_map(|transfer| transfer.ticket));
        waiting.into_iter().for_each(|ticket| self.fail(ticket, ClientError::Stopped));
        self.actions.push_back(last);
    }

    /// Whether the last action was emitted.
    pub(super) fn has_ended(&self) -> bool {
        self.stopping == Some(Stopping::Stopped)
    }
}

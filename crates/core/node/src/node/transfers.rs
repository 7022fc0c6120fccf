//! Transfers of the leadership that something waits for: a client's request, or this member's shutdown.

use std::time::Duration;

use autopilot::Autopilot;
use proto::errors::ClientError;

use super::context::Context;
use super::link_checks::suspects;
use super::proposals::Proposer;
use crate::action::NodeResponse;
use crate::event::Ticket;

#[derive(Debug, Default)]
pub(super) struct Transfers {
    pending: Vec<Transfer>,
}

#[derive(Clone, Copy, Debug)]
struct Transfer {
    /// The request that waits for it; `None` if the member itself wants to stop.
    ticket: Option<Ticket>,
    target: u64,
    started: Duration,
    deadline: Duration,
}

impl Transfers {
    /// Handles a client's request to move the leadership.
    pub fn move_leader(
        &mut self,
        cx: &mut Context,
        proposer: &mut Proposer,
        autopilot: &mut Autopilot,
        ticket: Ticket,
        target: u64,
    ) {
        let is_voter = cx.members.iter().any(|member| member.id == target && !member.is_learner);
        if !cx.is_leader() {
            cx.fail(ticket, ClientError::NotLeader);
        } else if !is_voter || autopilot.priority(target) == 0 {
            cx.fail(ticket, ClientError::BadLeaderTransferee);
        } else if target == cx.id {
            cx.reply(ticket, NodeResponse::LeaderMoved);
        } else {
            autopilot.note_handover(cx.now);
            self.start(cx, proposer, Some(ticket), target);
        }
    }

    /// Starts a transfer if this member, which is about to stop, leads and has a successor.
    pub fn start_for_stop(&mut self, cx: &mut Context, proposer: &mut Proposer, autopilot: &Autopilot) {
        let other_voter = cx.other_voters().next();
        let skipped = match (cx.is_leader(), other_voter) {
            (false, _) => "skipped leadership transfer; local server is not leader",
            (true, None) => "skipped leadership transfer for single voting member cluster",
            (true, Some(_)) => match preferred_successor(cx, autopilot) {
                Some(target) => return self.start(cx, proposer, None, target),
                None => {
                    log_failure(cx, ClientError::Unhealthy);
                    "skipped leadership transfer; no other voter is connected"
                }
            },
        };
        tracing::info!(
            "local-member-id" = %format_args!("{:x}", cx.id),
            "current-leader-member-id" = %format_args!("{:x}", cx.leadership.leader()),
            "{skipped}"
        );
    }

    /// Completes the transfers to the new leader. The transfer for a stop is complete if any other member leads.
    pub fn leader_found(&mut self, cx: &mut Context) {
        let leader = cx.leadership.leader();
        let is_done =
            |transfer: &mut Transfer| transfer.target == leader || (transfer.ticket.is_none() && leader != cx.id);
        let done: Vec<Transfer> = self.pending.extract_if(.., is_done).collect();
        if let Some(transfer) = done.first() {
            tracing::info!(
                "local-member-id" = %format_args!("{:x}", cx.id),
                "old-leader-member-id" = %format_args!("{:x}", cx.id),
                "new-leader-member-id" = %format_args!("{leader:x}"),
                took = ?cx.now.saturating_sub(transfer.started),
                "leadership transfer finished"
            );
        }
        for ticket in done.into_iter().filter_map(|transfer| transfer.ticket) {
            cx.reply(ticket, NodeResponse::LeaderMoved);
        }
    }

    /// Expires transfers that take too long. A stopping leader whose successor has not taken over tries another one.
    pub fn expire(&mut self, cx: &mut Context, autopilot: &Autopilot) {
        let expired: Vec<Transfer> = self.pending.extract_if(.., |transfer| cx.now >= transfer.deadline).collect();
        for transfer in expired {
            match transfer.ticket {
                Some(ticket) => cx.fail(ticket, ClientError::TimeoutLeaderTransfer),
                None => log_failure(cx, ClientError::TimeoutLeaderTransfer),
            }
        }
        if let Some(for_stop) = self.pending.iter_mut().find(|transfer| transfer.ticket.is_none())
            && cx.is_current_leader()
            && !cx.core.is_transferring()
            && let Some(target) = preferred_successor(cx, autopilot).filter(|target| *target != for_stop.target)
        {
            for_stop.target = target;
            cx.core.transfer_leader(target);
        }
    }

    /// Removes all transfers, and returns the tickets of the requests that wait for them.
    pub fn drain(&mut self) -> Vec<Ticket> {
        self.pending.drain(..).filter_map(|transfer| transfer.ticket).collect()
    }

    pub fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Whether the shutdown has to wait for its transfer.
    pub fn delays_stop(&self) -> bool {
        self.pending.iter().any(|transfer| transfer.ticket.is_none())
    }

    fn start(&mut self, cx: &mut Context, proposer: &mut Proposer, ticket: Option<Ticket>, target: u64) {
        tracing::info!(
            "local-member-id" = %format_args!("{:x}", cx.id),
            "current-leader-member-id" = %format_args!("{:x}", cx.leadership.leader()),
            "transferee-member-id" = %format_args!("{target:x}"),
            "leadership transfer starting"
        );
        proposer.flush_and_transfer(cx, target);
        let deadline = cx.now + cx.config.request_timeout();
        self.pending.push(Transfer { ticket, target, started: cx.now, deadline });
    }
}

/// Chooses a successor among the connected voters. It prefers one that answers heartbeats, then the highest priority, and
/// then the longest connection.
pub(super) fn preferred_successor(cx: &Context, autopilot: &Autopilot) -> Option<u64> {
    let suspects = suspects(cx);
    let connections = &cx.peers.connections;
    let rank = |id: &u64| connections.is_active(*id).then(|| (!suspects.contains(id), autopilot.priority(*id)));
    let highest = cx.other_voters().filter_map(|id| rank(&id)).max();
    connections.longest_connected(cx.other_voters().filter(|id| rank(id) == highest))
}

/// Logs that the member stops while it is still the leader.
fn log_failure(cx: &Context, error: ClientError) {
    let local_member_id = format!("{:x}", cx.id);
    tracing::warn!("local-member-id" = local_member_id, error = error.text(), "leadership transfer failed");
}

//! Carries out the steps of the autopilot. A step is decided and proposed within one event, so it is never based on an
//! older membership, and is never forwarded to a later leader.

use autopilot::comparison::Standing;
use autopilot::{Autopilot, Contact, Decision, Inputs, RaftView, Step};
use bytes::Bytes;
use proto::raftpb::{ConfChange, ConfChangeType};
use state::members::{ChangeContext, Member};

use super::context::Context;
use super::proposals::Proposer;
use crate::event::ProposalKind;
use crate::requests;

/// Lets the autopilot decide on its next step. `has_requests` says whether a conf change or a transfer of the leadership
/// waits in the node.
pub(super) fn decide(cx: &Context, autopilot: &mut Autopilot, inputs: &Inputs, has_requests: bool) -> Option<Step> {
    let contact = |(id, matched): (u64, u64)| (id, Contact { heard_at: cx.peers.heard_at(id), matched });
    let has_changes = cx.core.has_pending_conf_change() || has_requests;
    let raft = RaftView {
        now: cx.now,
        own: cx.id,
        leader: cx.core.leader(),
        term: cx.core.term(),
        committed: cx.core.committed(),
        election_timeout: cx.config.election,
        members: &cx.members,
        contacts: cx.core.matched().into_iter().map(contact).collect(),
        // Before an entry of its own term is applied, a leader may not know the newest members and settings.
        is_changing: has_changes || !cx.has_applied_current_term() || cx.is_stopping(),
        is_disputed: cx.health.standing != Standing::Trusted,
    };
    let Decision { step, reason } = autopilot.round(&cx.config.autopilot, &raft, inputs)?;
    tracing::info!("local-member-id" = %format_args!("{:x}", cx.id), reason, "autopilot takes a step");
    Some(step)
}

/// If the step fails, a later round decides on it again, until the autopilot stops repeating it.
pub(super) fn take(cx: &mut Context, proposer: &mut Proposer, step: Step) {
    proposer.flush(cx);
    match step {
        Step::Promote(id) => {
            let context = ChangeContext { member: Member { id, ..Member::default() }, is_promote: true };
            change_members(cx, ConfChangeType::ConfChangeAddNode, id, context.to_json().into());
        }
        Step::Remove(id) => change_members(cx, ConfChangeType::ConfChangeRemoveNode, id, Bytes::new()),
        Step::MoveLeader(id) => cx.core.transfer_leader(id),
        Step::LiftNoSpace(member) => {
            let id = cx.ids.next();
            proposer.propose_as_leader(cx, vec![(id, requests::lift_no_space(id, member))], ProposalKind::Client);
        }
    }
}

fn change_members(cx: &mut Context, kind: ConfChangeType, node_id: u64, context: Bytes) {
    assert!(cx.core.is_leader(), "a change of the autopilot would be forwarded");
    let change = ConfChange { id: cx.ids.next(), change_type: kind as i32, node_id, context };
    if cx.core.propose_conf_change(&change).is_err() {
        tracing::warn!("member-id" = %format_args!("{node_id:x}"), "raft has dropped a step of the autopilot");
    }
}

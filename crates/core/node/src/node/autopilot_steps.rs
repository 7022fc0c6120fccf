//! Carries out the steps of the autopilot. A step is decided and proposed within one event, so it never rests on an
//! older membership, and is never forwarded to a later leader.

use std::time::Duration;

use autopilot::comparison::Standing;
use autopilot::{Contact, Decision, Inputs, RaftView, Step};
use bytes::Bytes;
use proto::quoratepb::MemberLinks;
use proto::raftpb::{ConfChange, ConfChangeType};
use proto::reports::MemberReport;
use state::members::{ChangeContext, Member};

use super::Node;
use crate::event::ProposalKind;
use crate::requests;

impl Node {
    /// What the node knows of this member's report. The caller adds syncs and space.
    pub fn report(&self) -> MemberReport {
        let status = self.autopilot.status(self.core.term(), self.id, self.now);
        // After a change of members, the plan of the last round is void.
        let ids = || self.members.iter().map(|member| member.id);
        let status = status.filter(|status| status.members.iter().map(|member| member.id).eq(ids()));
        let priority = self.config.autopilot.priority.unwrap_or(autopilot::DEFAULT_PRIORITY);
        MemberReport {
            id: self.id,
            // So nobody hands it the leadership.
            priority: if self.standing == Standing::Outvoted || self.impairment.is_unfit { 0 } else { priority },
            outvoted: self.standing == Standing::Outvoted,
            links: Some(MemberLinks { connected: ids().filter(|id| self.peers.is_active(*id)).collect() }),
            doubtful_links: self.doubtful_links(),
            stopping: self.stopping.is_some(),
            disk_hangs: self.disk_delay(self.now) >= self.config.election,
            handover_wait_ms: self.autopilot.handover_wait(self.now).as_millis() as u64,
            status: status.filter(|_| self.is_leader()).cloned(),
            reads_learner_limit: true,
            max_learners: self.agreed_learner_limit().unwrap_or(0) as u64,
            steps: self.autopilot.steps_taken(),
            stopped_steps: self.autopilot.stopped_steps().to_vec(),
            ..MemberReport::default()
        }
    }

    pub(super) fn autopilot_round(&mut self, inputs: &Inputs, now: Duration) {
        let last_heard = |id: u64| self.heard_at.get(&id).copied().flatten();
        let contact = |(id, matched): (u64, u64)| (id, Contact { heard_at: last_heard(id), matched });
        let contacts = self.core.matched().into_iter().map(contact).collect();
        let has_changes = self.core.has_pending_conf_change() || !self.changes.is_empty() || !self.transfers.is_empty();
        let raft = RaftView {
            now,
            own: self.id,
            leader: self.core.leader(),
            term: self.core.term(),
            committed: self.core.committed(),
            election_timeout: self.config.election,
            members: &self.members,
            contacts,
            // Before an entry of its own term is applied, a leader may not know the newest members and settings.
            is_changing: has_changes || self.applied.term != self.core.term() || self.stopping.is_some(),
            is_disputed: self.standing != Standing::Trusted,
        };
        if let Some(Decision { step, reason }) = self.autopilot.round(&self.config.autopilot, &raft, inputs) {
            tracing::info!("local-member-id" = %format_args!("{:x}", self.id), reason, "autopilot takes a step");
            self.take_step(step, now);
        }
    }

    /// A step that fails is decided again in a later round, until the autopilot's brake stops it.
    fn take_step(&mut self, step: Step, now: Duration) {
        self.propose_batch();
        match step {
            Step::Promote(id) => {
                let context = ChangeContext { member: Member { id, ..Member::default() }, is_promote: true };
                self.change_members(ConfChangeType::ConfChangeAddNode, id, context.to_json().into());
            }
            Step::Remove(id) => self.change_members(ConfChangeType::ConfChangeRemoveNode, id, Bytes::new()),
            Step::MoveLeader(id) => self.core.transfer_leader(id),
            Step::LiftNoSpace(member) => {
                let id = self.ids.next();
                self.propose_as_leader(vec![(id, requests::lift_no_space(id, member))], ProposalKind::Client, now);
            }
        }
    }

    fn change_members(&mut self, kind: ConfChangeType, node_id: u64, context: Bytes) {
        assert!(self.core.is_leader(), "a change of the autopilot would be forwarded");
        let change = ConfChange { id: self.ids.next(), change_type: kind as i32, node_id, context };
        if self.core.propose_conf_change(&change).is_err() {
            tracing::warn!("member-id" = %format_args!("{node_id:x}"), "raft has dropped a step of the autopilot");
        }
    }
}

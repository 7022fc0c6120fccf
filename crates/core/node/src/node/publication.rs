//! Publishes the member's name and client URLs to the cluster, once after each start.

use std::time::Duration;

use super::context::Context;
use super::proposals::Proposer;
use super::versions::VersionDiscovery;
use crate::action::Action;
use crate::event::Ticket;
use crate::requests;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Publication {
    #[default]
    Due,
    Proposed {
        ticket: Ticket,
        at: Duration,
    },
    Applied,
}

impl Publication {
    /// Proposes the publication if it is due, or if the last proposal has timed out.
    pub fn propose_if_due(&mut self, cx: &mut Context, proposer: &mut Proposer, versions: &mut VersionDiscovery) {
        let is_due = match *self {
            Publication::Due => true,
            Publication::Proposed { at, .. } => cx.now >= at + cx.config.request_timeout(),
            Publication::Applied => false,
        };
        if !is_due || cx.leadership.leader() == 0 || cx.is_stopping() {
            return;
        }
        if cx.members.iter().all(|member| member.id != cx.id) || !versions.ensure_known(cx) {
            return;
        }
        let ticket = cx.ids.next();
        *self = Publication::Proposed { ticket, at: cx.now };
        let (name, urls) = (&cx.config.name, &cx.config.client_urls);
        let data = requests::member_attributes(ticket, cx.id, name, urls, versions.proposal_version(cx));
        proposer.propose_own(cx, ticket, data);
    }

    /// Makes the publication due again, because the old leader may have lost the proposal. Applying it twice is harmless.
    pub fn leader_found(&mut self) {
        if !self.is_applied() {
            *self = Publication::Due;
        }
    }

    /// Called when these requests of this member are applied. The publication may be among them.
    pub fn applied(&mut self, cx: &mut Context, tickets: &[Ticket]) {
        if matches!(self, Publication::Proposed { ticket, .. } if tickets.contains(ticket)) {
            *self = Publication::Applied;
            cx.emit(Action::Published);
        }
    }

    pub fn is_applied(&self) -> bool {
        *self == Publication::Applied
    }
}

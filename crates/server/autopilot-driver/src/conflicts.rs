//! Publishes conflicts: in the log when they change, in the facts for `doctor`, and in the member's readiness.

use crate::AutopilotDriver;
use autopilot::comparison::Standing;
use datadir::joining::PeerCall;
use datadir::joining::addresses::OtherCluster;
use std::sync::atomic::Ordering::Relaxed;
use telemetry::logging;

impl AutopilotDriver {
    /// A conflict that makes this member's responses unreliable, with the name of the health check.
    pub fn why_unhealthy(&self) -> Option<(&'static str, String)> {
        let conflicts = self.conflicts.borrow();
        if conflicts.membership_outvoted {
            Some(("membership", format!("{}; `etcdctl doctor` has the remedy", conflicts.membership)))
        } else if conflicts.outnumbered {
            Some(("join", format!("{}; `etcdctl doctor` has the remedy", conflicts.other_cluster)))
        } else {
            None
        }
    }

    /// What must still happen before this member is ready, although it may work.
    pub fn why_unready(&self) -> Option<(&'static str, String)> {
        if self.awaits_address_check.load(Relaxed) {
            Some(("join", "the addresses of --join have not been checked yet".to_owned()))
        } else if self.awaits_removal() {
            Some(("autopilot", "a failed voter has not been removed yet; see `etcdctl autopilot status`".to_owned()))
        } else {
            None
        }
    }

    /// A note for the autopilot's status, which must not suggest that all is well.
    pub(crate) fn conflict_note(&self) -> Option<String> {
        let conflicts = self.conflicts.borrow();
        let texts = [&conflicts.membership, &conflicts.other_cluster, &conflicts.strangers];
        let conflict = texts.into_iter().find(|text| !text.is_empty())?;
        Some(format!("The leader sees a conflict: {conflict}. Run `etcdctl doctor`."))
    }

    /// Takes the result of a check of the addresses of `--join`.
    pub fn note_other_cluster(&self, other: Option<OtherCluster>) {
        let found = other.map(|other| (other.is_outnumbered, other.evidence)).unwrap_or_default();
        let mut is_new = false;
        self.conflicts.send_modify(|conflicts| {
            is_new = found.0 != conflicts.outnumbered || found.1 != conflicts.other_cluster;
            (conflicts.outnumbered, conflicts.other_cluster) = found.clone();
        });
        self.member.gauges().set_outnumbered(found.0);
        self.awaits_address_check.store(false, Relaxed);
        match found {
            _ if !is_new => {}
            (_, evidence) if evidence.is_empty() => logging::info("--join leads to no other cluster any more", &[]),
            (true, evidence) => report("not ready, because --join leads to another cluster", evidence),
            (false, evidence) => report("found another cluster behind --join", evidence),
        }
    }

    pub fn note_unknown_caller(&self, request: peer::StreamRequest<'_>) {
        let peer::StreamRequest { cluster_id, from, to, urls } = request;
        self.strangers.lock().note(PeerCall { cluster_id, from, to }, urls, self.started_at.elapsed());
    }

    pub(crate) fn publish_strangers(&self) {
        let own = self.member.identity();
        let is_leader = self.member.status().get().leader == own.member_id;
        let found =
            self.strangers.lock().describe(own.cluster_id, is_leader, self.started_at.elapsed()).unwrap_or_default();
        if self.conflicts.borrow().strangers == found {
            return;
        }
        self.conflicts.send_modify(|conflicts| conflicts.strangers.clone_from(&found));
        if !found.is_empty() {
            report("another cluster expects one of its members at this address", found);
        }
    }

    pub(crate) fn note_membership(&self, standing: Standing, difference: Option<String>) {
        let difference = difference.unwrap_or_default();
        let is_outvoted = standing == Standing::Outvoted;
        self.member.gauges().set_membership_in_doubt(standing != Standing::Trusted);
        let mut is_new = false;
        self.conflicts.send_modify(|conflicts| {
            is_new = is_outvoted != conflicts.membership_outvoted || difference != conflicts.membership;
            conflicts.membership_outvoted = is_outvoted;
            conflicts.membership.clone_from(&difference);
        });
        let message = match standing {
            _ if !is_new => return,
            _ if difference.is_empty() => return logging::info("the members' lists of members agree again", &[]),
            Standing::Trusted => "another member has a wrong list of members",
            Standing::Disputed => "refusing changes of membership, because no list of members has a majority",
            Standing::Outvoted => "not ready and not leading, because a majority has another list of members",
        };
        report(message, difference);
    }

    pub(crate) fn note_stopped_steps(&self, steps: &[String]) {
        let mut known = Vec::new();
        self.conflicts.send_modify(|conflicts| known = std::mem::replace(&mut conflicts.stopped_steps, steps.to_vec()));
        // The texts contain times, so only a higher count shows that one is new.
        if steps.len() > known.len() {
            report("autopilot has stopped a step", steps.join(" "));
        }
    }
}

fn report(message: &str, evidence: String) {
    logging::error(message, &[("reason", evidence.into()), ("remedy", "Run `etcdctl doctor`.".into())]);
}

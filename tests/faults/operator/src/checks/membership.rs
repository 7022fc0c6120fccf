//! What the autopilot and joining members may do to the voters and the settings of a cluster.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Evidence, Objection};
use crate::action::{Machine, Program};
use crate::backend::MemberState;
use crate::record::{ClusterRecord, MachineRecord};

/// A voter that has been ready for this long is healthy.
const HEALTHY_AFTER: Duration = Duration::from_secs(3);
/// If two looks take longer, a voter may have stalled between them.
const UNOBSERVED_MAX: Duration = Duration::from_millis(2500);
/// A leader must know of a loss after this time.
const NOTICED_AFTER: Duration = Duration::from_secs(10);
/// A machine joins at most four times in a row, and its twin counts under the same name.
const JOINS_MAX: usize = 8;

pub(super) fn healthy_voters_removed(evidence: &mut Evidence) -> Vec<Objection> {
    let Evidence { record, look, .. } = evidence;
    if look.ended_at > record.looked_at + UNOBSERVED_MAX {
        return Vec::new();
    }
    let is_healthy = |home: &MachineRecord| {
        let ready_since = home.process.as_ref().and_then(|process| process.ready_since);
        ready_since.is_some_and(|since| since + HEALTHY_AFTER <= record.looked_at)
    };
    let mut objections = Vec::new();
    for (cluster, state) in changes(evidence) {
        let before = cluster.latest.voters();
        // A learner may have been promoted between the two looks.
        let voters_at_most = (&before | &state.voters()).len();
        let was_asked = cluster.size_asked_min.is_some_and(|size| size < voters_at_most);
        if was_asked {
            continue;
        }
        for id in before.iter().filter(|id| !state.members.contains_key(id) && !cluster.removals.contains(id)) {
            if evidence.record.data_dir_of(state.cluster, *id).is_some_and(is_healthy) {
                let host = cluster.latest.members[id].host;
                let detail = format!("m{host} ({id:x}) was removed from {}", cluster.latest.member_names());
                objections.push(Objection { subject: id.to_string(), detail });
            }
        }
    }
    objections
}

pub(super) fn majorities_lost(evidence: &mut Evidence) -> Vec<Objection> {
    let mut objections = Vec::new();
    for (cluster, state) in changes(evidence) {
        let is_lost = |id: &u64| {
            let runs = evidence.record.data_dir_of(state.cluster, *id).is_some_and(|home| home.process.is_some());
            let is_silent = cluster.heard_at.get(id).is_some_and(|at| *at + NOTICED_AFTER < evidence.record.looked_at);
            let answers_now = evidence.look.members().any(|(_, member)| member.id == *id);
            !runs && is_silent && !answers_now
        };
        let works = |voters: &BTreeSet<u64>| 2 * voters.iter().filter(|id| !is_lost(id)).count() > voters.len();
        let before = cluster.latest.voters();
        let after = state.voters();
        let was_asked = before.difference(&after).any(|id| cluster.removals.contains(id));
        if works(&before) && !works(&after) && !was_asked {
            let detail = format!("the members went from {} to {}", cluster.latest.member_names(), state.member_names());
            objections.push(Objection { subject: state.cluster.to_string(), detail });
        }
    }
    objections
}

pub(super) fn endless_joins(evidence: &mut Evidence) -> Vec<Objection> {
    let additions = evidence.record.clusters.values().flat_map(|cluster| &cluster.additions);
    let objection = |(host, count): (&Machine, &usize)| Objection {
        subject: host.to_string(),
        detail: format!("m{host} has joined {count} times since the operator's last action"),
    };
    additions.filter(|(_, count)| **count > JOINS_MAX).map(objection).collect()
}

/// The known clusters whose voters have changed since the last look, with their new state.
fn changes<'a>(evidence: &Evidence<'a>) -> Vec<(&'a ClusterRecord, &'a MemberState)> {
    let change = |state: &'a MemberState| {
        let cluster = evidence.record.clusters.get(&state.cluster)?;
        let is_newer = state.applied_index > cluster.latest.applied_index;
        (is_newer && state.voters() != cluster.latest.voters()).then_some((cluster, state))
    };
    evidence.look.newest().into_values().filter_map(change).collect()
}

pub(super) fn foreign_settings(evidence: &mut Evidence) -> Vec<Objection> {
    let Evidence { record, look, events, .. } = evidence;
    // Only a leader of Quorate restores the keys.
    let runs_quorate = |home: &MachineRecord| home.runs(Program::Current) || home.runs(Program::Previous);
    let all_run_quorate = look.members().all(|(machine, _)| runs_quorate(&record.machines[&machine]));
    if !all_run_quorate || record.has_faults() {
        return Vec::new();
    }
    let mut objections = Vec::new();
    for (machine, state) in look.members().filter(|(_, state)| state.is_ready) {
        let Some(cluster) = record.clusters.get(&state.cluster) else { continue };
        let sizes = cluster.sizes.values();
        let pauses = cluster.pauses.values();
        let is_size_right = state.size.map_or(!cluster.has_stored_size, |size| sizes.contains(&size));
        events.push("settings checked");
        if !is_size_right || !pauses.contains(&state.is_paused) {
            let detail = format!(
                "machine {machine} has the size {:?} and the pause {}, in place of {sizes:?} and {pauses:?}",
                state.size, state.is_paused
            );
            objections.push(Objection { subject: machine.to_string(), detail });
        }
    }
    objections
}

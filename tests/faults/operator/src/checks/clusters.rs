//! One cluster at most accepts writes at one set of addresses.
//!
//! An operator can always bring two clusters together, by old volumes or a restore. So the promise has two parts:
//! members found no cluster if they can know of another one, and a cluster that is outnumbered is not ready.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{Evidence, Objection};
use crate::action::{Machine, Program};
use crate::backend::{MemberState, StartMode};
use crate::record::{MachineRecord, Record};

pub(super) fn rash_foundings(evidence: &mut Evidence) -> Vec<Objection> {
    let Evidence { record, look, .. } = evidence;
    let is_founded =
        |state: &&MemberState| !record.clusters.contains_key(&state.cluster) && record.inheritance_of(state).is_none();
    let objection = |state: &MemberState| {
        let founders: Vec<Machine> = state.members.values().map(|member| member.host).collect();
        let starts = founders.iter().map(|founder| record.machines[founder].disk.first_started_at);
        // A founder without a start has lost its disk since, so nobody knows when the founding began.
        let began_at = starts.min()??;
        let others = record.machines.iter().filter(|(machine, _)| !founders.contains(machine));
        let (machine, sign) = others
            .filter_map(|(machine, other)| Some((machine, sign_of_a_cluster(other, &founders, began_at)?)))
            .find(|(machine, _)| look.members().all(|(seen, it)| seen != **machine || it.cluster != state.cluster))?;
        let detail = format!("{} have founded a cluster, although machine {machine} {sign}", state.member_names());
        Some(Objection { subject: state.cluster.to_string(), detail })
    };
    look.newest().into_values().filter(is_founded).filter_map(objection).collect()
}

/// How the founders could have known of this machine's cluster, all the time since they first started.
fn sign_of_a_cluster(other: &MachineRecord, founders: &[Machine], began_at: Duration) -> Option<&'static str> {
    let has_data = other.disk.owner.is_some() && other.disk.attached_at <= began_at;
    if has_data && other.listed_since.is_some_and(|since| since <= began_at) {
        return Some("has data of another one, and --join leads to it");
    }
    let was_running = other.process.as_ref()?.answers_since? <= began_at;
    let calls_founder = other.state()?.members.values().any(|member| founders.contains(&member.host));
    (was_running && calls_founder).then_some("is a member of another one, and calls the peer URL of a founder")
}

pub(super) fn ready_minorities(evidence: &mut Evidence) -> Vec<Objection> {
    let Evidence { record, look, .. } = evidence;
    if record.has_faults() {
        return Vec::new();
    }
    let answering = |cluster: u64| {
        let listed = look.members().filter(|(machine, _)| record.network.listed.contains(machine));
        // A twin with a copy of the directory is the same member.
        let ids = listed.filter(|(_, state)| state.cluster == cluster).map(|(_, state)| state.id);
        ids.collect::<BTreeSet<u64>>().len()
    };
    let mut objections = Vec::new();
    for (machine, state) in look.members().filter(|(machine, state)| state.is_ready && has_join(record, *machine)) {
        let own_at_most = record.listed_members_at_most(state.cluster);
        let others = look.newest().into_keys().filter(|cluster| *cluster != state.cluster);
        // What is left of a cluster without a leader outnumbers nobody.
        let serves = |cluster: &u64| look.members().any(|(_, other)| other.cluster == *cluster && other.is_ready);
        let foreign = others.filter(serves).map(answering).max().unwrap_or(0);
        let is_outnumbered = answering(state.cluster) > 0 && foreign > own_at_most;
        if is_outnumbered {
            let detail = format!(
                "machine {machine} is ready, but --join leads to {foreign} members of another cluster, and to \
                 {own_at_most} of its own"
            );
            objections.push(Objection { subject: machine.to_string(), detail });
        }
    }
    objections
}

pub(super) fn data_given_up(evidence: &mut Evidence) -> Vec<Objection> {
    let objection = |(machine, state): (Machine, &MemberState)| {
        let earlier_id = evidence.record.ids_before_force.get(&machine).filter(|id| **id != state.id)?;
        let detail = format!("machine {machine} was {earlier_id:x}, and is now one of {}", state.member_names());
        Some(Objection { subject: machine.to_string(), detail })
    };
    evidence.look.members().filter_map(objection).collect()
}

fn has_join(record: &Record, machine: Machine) -> bool {
    let setup = record.machines[&machine].process.as_ref().map(|process| &process.setup);
    setup.is_some_and(|setup| setup.program == Program::Current && matches!(setup.mode, StartMode::Join { .. }))
}

//! Members of one cluster that have applied the same index have the same members and the same keys.

use super::{Evidence, Objection};
use crate::action::Program;
use crate::backend::MemberState;
use crate::events::beside;

pub(super) fn differences(evidence: &mut Evidence) -> Vec<Objection> {
    let members: Vec<_> = evidence.look.members().collect();
    let mut objections = Vec::new();
    for (position, (first_machine, first)) in members.iter().enumerate() {
        for (second_machine, second) in members[position + 1..].iter().filter(|(_, it)| it.cluster == first.cluster) {
            let subject = format!("{:x} {:x}", first.id, second.id);
            if !is_comparable(first, second) {
                evidence.undecided.push(subject);
                continue;
            }
            let processes = [first_machine, second_machine].map(|machine| &evidence.record.machines[machine].process);
            let mut programs: Vec<Program> = processes.into_iter().flatten().map(|it| it.setup.program).collect();
            programs.sort();
            if let [Program::Current, other] = programs[..] {
                evidence.events.push(beside(other));
            }
            if let Some(difference) = difference(first, second) {
                let index = first.applied_index;
                let detail =
                    format!("at the index {index}, machines {first_machine} and {second_machine} have {difference}");
                objections.push(Objection { subject, detail });
            }
        }
    }
    objections
}

/// `None` also if the two are not at one index.
pub(crate) fn difference_at_one_index(first: &MemberState, second: &MemberState) -> Option<String> {
    is_comparable(first, second).then(|| difference(first, second))?
}

fn is_comparable(first: &MemberState, second: &MemberState) -> bool {
    first.is_consistent && second.is_consistent && first.applied_index == second.applied_index
}

fn difference(first: &MemberState, second: &MemberState) -> Option<String> {
    if first.members != second.members {
        return Some(format!("the members {} and {}", first.member_names(), second.member_names()));
    }
    if first.revision != second.revision {
        return Some(format!("the revisions {} and {}", first.revision, second.revision));
    }
    let (first_compacted, first_hash) = first.hash?;
    let (second_compacted, second_hash) = second.hash?;
    let differs = first_compacted == second_compacted && first_hash != second_hash;
    differs.then(|| format!("the hashes {first_hash:x} and {second_hash:x}"))
}

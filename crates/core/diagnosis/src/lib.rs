//! What is wrong with a cluster: a pure function from the members' facts to findings. `etcdctl doctor`, the console and
//! the metrics all use it; they differ only in whom they can ask. docs/doctor.md lists the findings.

pub mod attempts;
mod causes;
mod certificates;
mod clients;
mod cluster;
mod conflicts;
mod damage;
pub mod facts;
mod finding;
pub mod latency;
mod load;
mod members;
mod moves;
mod network;
mod passwords;
mod past;
mod readiness;
mod records;
mod requests;
mod series;
mod services;
mod setup;
mod space;
#[cfg(test)]
mod tests;
pub mod timeline;

use std::collections::BTreeMap;

use cluster::Cluster;
pub use finding::shell_word;
pub use network::handshake_advice;
use proto::quoratepb::member_facts::Detail;
use proto::quoratepb::{ClusterFacts, Diagnosis, Finding, MemberReadiness};
use serde_json::{Value, json};

/// Causes come before what follows from them.
const RULES: [fn(&Cluster<'_>, &mut Vec<Finding>); 15] = [
    conflicts::check,
    damage::check,
    certificates::check,
    members::check,
    network::check,
    moves::check,
    space::check,
    requests::check,
    records::check,
    passwords::check,
    setup::check,
    load::check,
    clients::check,
    services::check,
    past::check,
];

pub fn diagnose(facts: &ClusterFacts) -> Diagnosis {
    if let Some(diagnosis) = requests::without_login(facts) {
        return diagnosis;
    }
    let (cluster, mut findings) = (Cluster::of(facts), Vec::new());
    RULES.iter().for_each(|rule| rule(&cluster, &mut findings));
    let mut findings = causes::fold(&cluster, findings);
    findings.sort_by_key(|finding| !finding.critical);
    Diagnosis {
        findings,
        unchecked: [
            unchecked(&cluster),
            requests::unchecked(&cluster).into_iter().chain(damage::unchecked(&cluster)).collect(),
            passwords::unchecked(&cluster).into_iter().collect(),
            facts.untried.clone(),
        ]
        .concat(),
        data_checks: setup::in_memory(&cluster).into_iter().chain(damage::checks(&cluster)).collect(),
        leader: cluster.leader.unwrap_or(0),
        voters: cluster.voters() as i64,
        voters_up: cluster.voters_up() as i64,
        failures_tolerated: cluster.failures_tolerated() as i64,
    }
}

/// Whether a write and a read were tried at each running voter. Otherwise the lack of findings doesn't show that the
/// cluster works. Learners of etcd refuse both.
pub fn has_tried_all_voters(facts: &ClusterFacts) -> bool {
    requests::untried(&Cluster::of(facts)).all(|member| member.is_learner)
}

/// Whether the members are still looking for empty passwords, which they begin when they are first asked.
pub fn is_checking_passwords(facts: &ClusterFacts) -> bool {
    passwords::is_checking(&Cluster::of(facts))
}

/// A row for each member, from which [`autopilot::readiness`] tells what the cluster can do without.
pub fn readiness(facts: &ClusterFacts) -> Vec<MemberReadiness> {
    readiness::rows(&Cluster::of(facts))
}

/// The form in which `etcdctl doctor` and the console's API show it. IDs are hexadecimal, as commands take them.
pub fn to_json(diagnosis: &Diagnosis) -> Value {
    let id = |id: u64| (id != 0).then(|| format!("{id:x}"));
    let finding = |finding: &Finding| {
        json!({
            "kind": finding.kind,
            "level": if finding.critical { "critical" } else { "warning" },
            "member": id(finding.member_id),
            "title": finding.title,
            "evidence": finding.evidence,
            "consequence": finding.consequence,
            "remedy": finding.remedy,
            "commands": finding.commands,
            "past": finding.past,
        })
    };
    json!({
        "leader": id(diagnosis.leader),
        "voters": diagnosis.voters,
        "voters_up": diagnosis.voters_up,
        "failures_tolerated": diagnosis.failures_tolerated,
        "findings": diagnosis.findings.iter().map(finding).collect::<Value>(),
        "unchecked": diagnosis.unchecked,
        "data_checks": diagnosis.data_checks,
    })
}

fn unchecked(cluster: &Cluster<'_>) -> Vec<String> {
    let mut gaps = BTreeMap::<String, Vec<u64>>::new();
    for id in cluster.members.iter().map(|member| member.id).filter(|id| cluster.is_running(*id)) {
        let facts = cluster.facts_of(id);
        let what = match facts.map_or(Detail::Nothing, |facts| facts.detail()) {
            Detail::All => continue,
            Detail::Status => {
                "disks, links, large packets, clocks, certificates, settings, history, limits, past faults, and whether \
                 users and leases are equal"
            }
            Detail::Version | Detail::Nothing => "anything but that it runs",
        };
        let why = facts.map(|facts| finding::shown(facts.error.as_bytes())).filter(|why| !why.is_empty());
        gaps.entry(format!("{what} ({})", why.as_deref().unwrap_or("no answer from here"))).or_default().push(id);
    }
    gaps.into_iter().map(|(gap, ids)| format!("on {}: {gap}", cluster.names(ids))).collect()
}

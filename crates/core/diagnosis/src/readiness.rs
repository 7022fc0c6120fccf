//! Which members the cluster can count on, and which would start again. [`autopilot::readiness`] draws the conclusions.

use proto::etcdserverpb::{AlarmType, Member};
use proto::quoratepb::member_facts::Detail;
use proto::quoratepb::{LinkFacts, MemberFacts, MemberReadiness};
use proto::states::Readiness;

use crate::cluster::{Cluster, Request};
use crate::finding::shown;
use crate::setup::is_data_directory;
use crate::space::hangs;

/// With less free space, a member can't create the next segment of its log.
const FREE_BYTES_MIN: i64 = 64_000_000;

pub(crate) fn rows(cluster: &Cluster<'_>) -> Vec<MemberReadiness> {
    let row = |member: &Member| {
        let facts = cluster.facts_of(member.id).filter(|facts| facts.detail() == Detail::All);
        let links_where = |holds: fn(&LinkFacts) -> bool| {
            let links = cluster.links().filter(|(from, link)| *from == member.id && holds(link));
            links.map(|(_, link)| link.to).collect()
        };
        let reason = unready_reason(cluster, member.id);
        let readiness = reason.as_deref().map_or(Readiness::Ready, Readiness::NotReady);
        let obstacle = facts.and_then(|facts| start_obstacle(cluster, facts));
        let obstacle = obstacle.or_else(|| network_obstacle(cluster, member.id, readiness == Readiness::Ready));
        MemberReadiness {
            disconnected: links_where(|link| link.has_failed() || link.drops_large_packets),
            lossy_links: links_where(|link| link.drops_large_packets),
            proven_links: links_where(|link| link.carries_largest_write),
            has_parsed_start_files: facts.is_some_and(|facts| facts.has_parsed_start_files),
            start_obstacle: obstacle.unwrap_or_default(),
            tells_all: facts.is_some(),
            ..MemberReadiness::new(member.clone(), readiness)
        }
    };
    cluster.members.iter().map(row).collect()
}

/// Causes come before what follows from them.
fn unready_reason(cluster: &Cluster<'_>, id: u64) -> Option<String> {
    if !cluster.is_running(id) || cluster.has_wrong_responder(id) {
        let error = cluster.links_to(id).map(|(_, link)| &link.error).find(|error| !error.is_empty());
        return Some(error.map_or("it does not answer".to_owned(), |error| shown(error.as_bytes())));
    }
    // Others reach it, but without its facts nothing shows that it is sound.
    let Some(facts) = cluster.facts_of(id).filter(|facts| facts.detail() > Detail::Nothing) else {
        return Some("it has not told its state to the member that was asked".to_owned());
    };
    if let Some(fault) = self_reported_fault(facts) {
        return Some(fault.to_owned());
    }
    if cluster.alarms(AlarmType::Corrupt).any(|alarm| alarm.member_id == id) {
        return Some("the alarm CORRUPT names it".to_owned());
    }
    let outcome = |request| {
        let errors = cluster.attempts(request).filter(|(tried, _)| *tried == id).map(|(_, attempt)| &attempt.error);
        errors.max_by_key(|error| !error.is_empty())
    };
    match (outcome(Request::Write), outcome(Request::Read)) {
        (Some(error), _) if !error.is_empty() => Some(format!("a write fails there: {}", shown(error.as_bytes()))),
        (_, Some(error)) if !error.is_empty() => Some("it has no leader, or is behind".to_owned()),
        // A linearizable read proves a leader, also if the member that asks knows none.
        (_, Some(_)) => None,
        (_, None) if cluster.leader.is_none() || cluster.is_cut_off(id) => Some("it has no leader".to_owned()),
        // Quorate tries a read whenever it has a leader. No read means that it found the leader only while it
        // gathered its facts.
        (_, None) => (facts.detail() == Detail::All && facts.read.is_none())
            .then(|| "it had no leader when it was checked".to_owned()),
    }
}

fn self_reported_fault(facts: &MemberFacts) -> Option<&'static str> {
    if facts.stopping {
        Some("it is stopping, or has just ceased to answer")
    } else if facts.conflicts.as_ref().is_some_and(|conflicts| conflicts.membership_outvoted) {
        Some("its list of members differs from the majority's")
    } else if facts.integrity.as_ref().is_some_and(|data| !integrity::is_fit(data)) {
        Some("its data is damaged, or differs from the majority's")
    } else if facts.disk.as_ref().is_some_and(hangs) {
        Some("its disk hangs")
    } else if facts.unusable_files.iter().any(is_data_directory) {
        Some("it cannot write in its directory")
    } else {
        is_disk_full(facts).then_some("its disk is full")
    }
}

fn is_disk_full(facts: &MemberFacts) -> bool {
    let Some(disk) = &facts.disk else { return false };
    (!disk.path.is_empty() && disk.free_bytes < FREE_BYTES_MIN) || !disk.path_without_inodes.is_empty()
}

/// A member may still vote and serve over connections that a restart would end.
fn network_obstacle(cluster: &Cluster<'_>, id: u64, is_ready: bool) -> Option<String> {
    let from_it = || cluster.links().filter(|(from, _)| *from == id).map(|(_, link)| link);
    let with_others = || from_it().map(|link| (link.to, link)).chain(cluster.links_to(id));
    let voters = || cluster.members.iter().filter(|member| !member.is_learner).map(|member| member.id);
    let can_connect = |voter: &u64| with_others().any(|(other, link)| other == *voter && !link.has_failed());
    let others_needed = (autopilot::majority(voters().count()) - 1).max(1);
    let lacks_majority = voters().filter(can_connect).count() < others_needed;
    if let Some((_, link)) = with_others().find(|(_, link)| link.has_old_connection).filter(|_| lacks_majority) {
        return Some(format!("it works only over connections that are open already: {}", shown(link.error.as_bytes())));
    }
    if cluster.is_running(id) && cluster.facts_of(id).is_none() {
        return Some("the member that was asked can't learn whether it would start again; ask another one".to_owned());
    }
    // A leader that runs etcd does not tell whether it could connect.
    let leader = cluster.leader.filter(|_| is_ready)?;
    let fails = from_it().any(|link| link.to == leader && link.has_failed());
    let works_back = cluster.links_to(id).any(|(from, link)| from == leader && !link.has_failed());
    let why = format!("it could not connect with the leader {} again", cluster.name(leader));
    (fails && !works_back).then(|| format!("{why}; fix that link, or move the leader"))
}

/// Why the member might not start again. A damaged database is no obstacle, because a start repairs it. A lost
/// directory is no obstacle either, because only a restart fixes it.
fn start_obstacle(cluster: &Cluster<'_>, facts: &MemberFacts) -> Option<String> {
    if facts.forces_new_cluster && cluster.members.len() > 1 {
        let why = "it has --force-new-cluster, which would remove all other members at its next start. Take the flag out, \
                   and unless it was in the configuration file, restart the member without asking";
        return Some(why.to_owned());
    }
    if cluster.has_lost_directory(facts.id) {
        return None;
    }
    let files = facts.unusable_files.iter().map(|file| (&file.path, &file.error));
    let certificates = facts.certificates.iter().map(|file| (&file.path, &file.error));
    let why = if let Some((path, error)) = files.chain(certificates).find(|(_, error)| !error.is_empty()) {
        format!("it cannot use {}: {}", shown(path.as_bytes()), shown(error.as_bytes()))
    } else if is_disk_full(facts) {
        "its disk is full".to_owned()
    } else if facts.integrity.as_ref().is_some_and(|data| data.log_damage_needed) {
        "its log is damaged".to_owned()
    } else {
        return None;
    };
    Some(format!("it might not start again, since {why}"))
}

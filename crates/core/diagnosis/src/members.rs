//! The leader, and the members that are missing, cut off or behind.

use proto::etcdserverpb::Member;
use proto::quoratepb::Finding;

use crate::certificates::refusals;
use crate::cluster::Cluster;
use crate::finding::{Parts, count, critical, shown, warning};
use crate::network::handshake_advice;
use crate::space;

pub(crate) fn check(cluster: &Cluster<'_>, findings: &mut Vec<Finding>) {
    findings.extend(cluster.leader.is_none().then(|| no_leader(cluster)));
    findings.extend(cluster.members.iter().filter_map(|member| Some(of_member(cluster, member)?.of(member.id))));
    findings.extend(too_few_voters(cluster).or_else(|| even_voters(cluster)));
}

fn no_leader(cluster: &Cluster<'_>) -> Finding {
    let finding = critical("no-leader", "The cluster has no leader and accepts no writes")
        .so("Writes, logins and linearizable reads fail, and leases can't be renewed.");
    if cluster.members.is_empty() {
        return finding.because("The members that answer say so.").remedy("Start the other members, and connect them.");
    }
    let (up, voters, majority) = (cluster.voters_up(), cluster.voters(), cluster.majority());
    let has_lost_one = cluster.members.iter().any(|member| cluster.has_lost_directory(member.id));
    let verb = if has_lost_one { "answer and have their directories" } else { "answer" };
    let remedy = if has_lost_one {
        "Stop no member before you have saved the data of those without a directory. Then start the members that are \
         down. If they are too few, make a new cluster (docs/recovery.md)."
    } else if up < majority {
        "Start the others, or connect them again. Delete no data directory. If they are lost for good, stop the rest, and \
         make a new cluster from what is left with etcdutl recover (docs/recovery.md)."
    } else {
        "Enough members run, so an election should end within seconds. If it doesn't, fix the network between their peer \
         URLs, and look for a disk that hangs."
    };
    let runs_enough = !has_lost_one && up >= majority;
    let advice =
        if runs_enough { handshake_advice(cluster.members.iter().flat_map(|member| &member.peer_urls)) } else { "" };
    finding
        .because(format!("Voting members that {verb}: {up} of {voters}. A leader needs {majority}."))
        .remedy(format!("{remedy}{advice}"))
}

fn of_member(cluster: &Cluster<'_>, member: &Member) -> Option<Finding> {
    let (id, name) = (member.id, cluster.name(member.id));
    // A member that has refused or presented a certificate is evidently running.
    let has_refusal = refusals(cluster).iter().any(|refusal| [refusal.owner, refusal.refuser].contains(&id));
    // So is one that responds to small packets.
    let loses_large_packets = cluster.links_to(id).any(|(_, link)| link.drops_large_packets);
    if !cluster.is_running(id) {
        return (!has_refusal && !loses_large_packets).then(|| missing(cluster, member));
    }
    // The findings about its data say why it is cut off or behind.
    if cluster.has_lost_directory(id) || cluster.integrity_of(id).is_some_and(|facts| facts.stalled) {
        return None;
    }
    if cluster.is_cut_off(id) {
        let failed = cluster.links().filter(|(from, link)| *from == id && link.has_failed());
        let failed = Some(cluster.names(failed.map(|(_, link)| link.to))).filter(|names| !names.is_empty());
        let leader = cluster.name(cluster.leader?);
        let links = failed.map(|names| format!(" It cannot connect to {names}.")).unwrap_or_default();
        return Some(
            Finding {
                critical: !member.is_learner,
                ..warning("member-cut-off", format!("{name} is cut off from the leader"))
            }
            .because(format!("It runs and knows no leader, while {leader} leads.{links}"))
            .so(format!("Its clients can't write, and may read old data. {}", margin(cluster)))
            .remedy(if has_refusal {
                "See the finding about the peer certificate.".to_owned()
            } else {
                let advice = handshake_advice(&member.peer_urls);
                format!(
                    "Open the way between its peer URL {} and the others, in both directions.{advice}",
                    urls(member)
                )
            }),
        );
    }
    let overdue = cluster.reporting().map(|facts| facts.overdue_index).max().unwrap_or(0);
    if let Some(facts) = cluster.reporting().find(|facts| facts.id == id && facts.applied_index < overdue) {
        return Some(
            warning("member-behind", format!("{name} is behind"))
                .because(format!(
                    "It has applied the log up to {}; {overdue} was due seconds ago.",
                    facts.applied_index
                ))
                .so("Its watchers and serializable reads see old data, and its other calls wait or fail.")
                .remedy("If it doesn't catch up, check its disk, its CPU and the network to it."),
        );
    }
    (member.is_learner && !is_intended_learner(cluster, id)).then(|| learner(cluster, id))
}

fn wanted_voters(cluster: &Cluster<'_>) -> Option<usize> {
    cluster.size().and_then(|size| usize::try_from(size.wanted_voters).ok()).filter(|wanted| *wanted > 0)
}

/// Whether it is a spare, a permanent learner, or on trial.
fn is_intended_learner(cluster: &Cluster<'_>, id: u64) -> bool {
    let is_permanent = cluster.size().is_some_and(|size| size.permanent_learner_ids.contains(&id));
    let is_spare = wanted_voters(cluster).is_some_and(|wanted| cluster.voters() >= wanted);
    is_permanent || is_spare || is_on_trial(cluster, id)
}

/// A learner is the way to try Quorate in a cluster of etcd. Its operator has not decided to give Quorate a vote.
pub(crate) fn is_on_trial(cluster: &Cluster<'_>, id: u64) -> bool {
    let runs_quorate = |id: u64| cluster.facts_of(id).is_some_and(|facts| !facts.quorate_version.is_empty());
    runs_quorate(id) && cluster.members.iter().all(|member| member.is_learner || !runs_quorate(member.id))
}

fn learner(cluster: &Cluster<'_>, id: u64) -> Finding {
    let finding = warning("learner", format!("{} is a learner and has no vote", cluster.name(id)))
        .because("It runs, and is not behind.")
        .so("It doesn't help the cluster to survive a failure.");
    // With a vote, it may be needed for the majority at once.
    if !cluster.can_commit() || !cluster.works(id) || cluster.has_bad_link(id) || space::is_near_quota(cluster, id) {
        return finding.remedy("Fix what the other findings name before you promote it.");
    }
    finding.remedy("Unless it is to stay a learner, promote it:").run(format!("etcdctl member promote {id:x}"))
}

fn missing(cluster: &Cluster<'_>, member: &Member) -> Finding {
    let (id, name) = (member.id, cluster.name(member.id));
    let from_members = cluster.links_to(id).map(|(from, link)| (format!("From {}", cluster.name(from)), &link.error));
    let from_here = cluster.facts_of(id).map(|facts| ("From here".to_owned(), &facts.error));
    let attempt = from_members.chain(from_here).find(|(_, error)| !error.is_empty());
    let evidence = attempt.map_or("It answers nobody.".to_owned(), |(from, error)| {
        format!("It answers nobody. {from}: {}", shown(error.as_bytes()))
    });
    let (finding, remedy) = if member.name.is_empty() {
        let remedy = format!("Start it on {} with the settings that member add has printed.", urls(member));
        (warning("member-not-started", format!("{name} was added but has not started")), remedy)
    } else {
        let finding = warning("member-unreachable", format!("{name} cannot be reached"));
        let remedy = format!(
            "If it runs, fix the network to {}. If not, read the end of its log, and look for a full disk or a lack of \
             memory. Then start it again on its own data directory.",
            urls(member)
        );
        (Finding { critical: !member.is_learner, ..finding }, remedy)
    };
    let finding = finding.because(evidence).so(margin(cluster));
    // Without it, each of the others may be needed for the majority.
    let has_other_faults = cluster.members.iter().any(|other| cluster.has_bad_link(other.id));
    if !cluster.can_do_without(id) || has_other_faults {
        return finding.remedy(remedy);
    }
    // The removal is not among the commands. Those get pasted, perhaps after the member has come up.
    let removal = format!("`etcdctl member remove {id:x}`");
    if member.name.is_empty() {
        let remedy =
            format!("{remedy} If it was added by mistake, remove it with {removal}. To see whether it has started:");
        return finding.remedy(remedy).run("etcdctl member list");
    }
    // A learner refuses the read of `endpoint health`.
    let probe =
        if member.is_learner { "etcdctl endpoint status --cluster" } else { "etcdctl endpoint health --cluster" };
    let remedy = format!(
        "{remedy} Only if its data is lost for good, remove it with {removal}, and add a new member. To see whether it is back:"
    );
    finding.remedy(remedy).run(probe)
}

fn margin(cluster: &Cluster<'_>) -> String {
    match cluster.failures_tolerated() {
        _ if !cluster.can_commit() => "The cluster lacks its vote.".to_owned(),
        0 => "One more failure stops the cluster.".to_owned(),
        more => format!("The cluster survives {}.", count(more as u64, "more failure")),
    }
}

fn urls(member: &Member) -> String {
    shown(member.peer_urls.join(", ").as_bytes())
}

fn too_few_voters(cluster: &Cluster<'_>) -> Option<Finding> {
    let voters = cluster.voters();
    let wanted = wanted_voters(cluster).filter(|wanted| voters < *wanted)?;
    let finding = warning("too-few-voters", format!("The cluster has {} of {wanted}", count(voters as u64, "voter")))
        .because(format!("Its stored size is {wanted}."))
        .so(margin(cluster))
        .remedy(
            "Start the missing members, and read their logs if they don't join. If you want fewer, say so with `etcdctl \
             autopilot set-size`.",
        );
    Some(finding)
}

fn even_voters(cluster: &Cluster<'_>) -> Option<Finding> {
    let voters = cluster.voters();
    // A member that is still joining has a finding of its own.
    let is_settled = cluster
        .members
        .iter()
        .all(|member| !member.name.is_empty() && (!member.is_learner || is_intended_learner(cluster, member.id)));
    (cluster.can_commit() && is_settled && voters.is_multiple_of(2)).then(|| {
        warning("even-voters", "The number of voting members is even")
            .because(format!("There are {voters}, and a leader needs {}.", cluster.majority()))
            .so(format!("They survive no more failures than {} would.", voters - 1))
            .remedy("Add a member or remove one (docs/cluster.md).")
    })
}

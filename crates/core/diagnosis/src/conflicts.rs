//! Member lists that differ, a second cluster at the same addresses, steps that the autopilot has given up, and
//! authentication that is wanted but off.

use proto::quoratepb::member_facts::Detail;
use proto::quoratepb::{ConflictFacts, Finding};

use crate::cluster::Cluster;
use crate::facts::EndpointCheck;
use crate::finding::{Parts, critical, shown, warning};

pub(crate) fn check(cluster: &Cluster<'_>, findings: &mut Vec<Finding>) {
    let all = || cluster.reporting().filter_map(|facts| Some((facts.id, facts.conflicts.as_ref()?)));
    let differing = || all().filter(|(_, conflicts)| !conflicts.membership.is_empty());
    let outvoted = || differing().filter(|(_, conflicts)| conflicts.membership_outvoted);
    findings.extend(outvoted().map(|(id, conflicts)| wrong_list(cluster, id, conflicts)));
    // Members that run etcd don't compare their lists, so only the other members can report a difference.
    if let Some((id, conflicts)) = differing().next().filter(|_| outvoted().next().is_none()) {
        findings.push(different_lists(evidence(cluster, id, &conflicts.membership)));
    }
    if findings.iter().all(|finding| finding.kind != "members-differ") {
        findings.extend(lists_at_endpoints(cluster));
    }
    findings.extend(split(cluster));
    findings.extend(authentication_off(cluster));
    let seeing_other = all().filter(|(_, conflicts)| !conflicts.other_cluster.is_empty());
    if let Some((id, conflicts)) = seeing_other.max_by_key(|(_, conflicts)| conflicts.outnumbered) {
        findings.push(other_cluster(cluster, id, conflicts));
    } else if let Some((id, conflicts)) = all().find(|(_, conflicts)| !conflicts.strangers.is_empty()) {
        let evidence = evidence(cluster, id, &conflicts.strangers);
        findings.push(left_behind(cluster, &evidence).unwrap_or_else(|| strangers(cluster, id, evidence)));
    }
    for (id, conflicts) in all() {
        findings.extend(conflicts.stopped_steps.iter().map(|step| {
            warning("autopilot-stopped", format!("The autopilot of {} has given up a step", cluster.name(id)))
                .because(shown(step.as_bytes()))
                .so("The cluster stays as it is until somebody acts.")
                .remedy("Remove the cause. Then pause the autopilot for a few seconds, and resume it.")
                .of(id)
        }));
    }
}

/// A member that is behind may not know yet that it is on.
fn authentication_off(cluster: &Cluster<'_>) -> Option<Finding> {
    let newest =
        cluster.reporting().filter(|facts| facts.detail() == Detail::All).max_by_key(|facts| facts.applied_index);
    let wanting: Vec<u64> = cluster.reporting().filter(|facts| facts.wants_users).map(|facts| facts.id).collect();
    (!wanting.is_empty() && !newest?.has_users).then(|| {
        let names = cluster.names(wanting);
        critical("authentication-off", "Authentication is wanted, but off")
            .because(format!("--enable-auth or ETCD_ENABLE_AUTH is set on {names}."))
            .so("The clients of these members wait. Whoever reaches another one can read and change all keys.")
            .remedy(format!(
                "A voter with that flag switches it on within seconds, if the cluster takes writes. Otherwise look for \
                 `failed to switch authentication on` in the log of {names}, and check --root-password-file. \
                 Without that file, the member serves only its own machine: run `etcdctl auth enable` there."
            ))
    })
}

fn evidence(cluster: &Cluster<'_>, id: u64, text: &str) -> String {
    format!("{} says: {}.", cluster.name(id), shown(text.as_bytes()))
}

fn wrong_list(cluster: &Cluster<'_>, id: u64, conflicts: &ConflictFacts) -> Finding {
    let name = cluster.name(id);
    let remedy = if cluster.can_do_without(id) {
        let replace = crate::damage::how_to_replace(cluster, id);
        format!("Stop {name}, and move its data directory away. Then {replace} at another member.")
    } else {
        format!("Keep {name} and its data directory until the others are a majority that works. Then check again.")
    };
    critical("members-differ", format!("{name} has another list of members than the majority"))
        .because(evidence(cluster, id, &conflicts.membership))
        .so("It is not ready and does not lead, since its list could give the cluster a second majority.")
        .remedy(remedy)
        .of(id)
}

/// Members of etcd don't compare their lists, so a client must.
fn lists_at_endpoints(cluster: &Cluster<'_>) -> Option<Finding> {
    // A proxy lists itself.
    let mut listing = cluster.endpoint_checks.iter().filter(|check| check.member_ids.contains(&check.member_id));
    let first = listing.next()?;
    let other = listing.find(|check| check.member_ids != first.member_ids)?;
    let list = |check: &EndpointCheck| {
        format!("{} lists {}", cluster.name(check.member_id), cluster.names(check.member_ids.iter().copied()))
    };
    Some(different_lists(format!("{}, but {}.", list(first), list(other))))
}

/// Either cluster may have writes that the other lacks, so the remedy discards nothing.
fn split(cluster: &Cluster<'_>) -> Option<Finding> {
    let leader = cluster.name(cluster.leader.unwrap_or(0));
    let (title, cause) = if cluster.split_has_other_id {
        ("There are two clusters at the addresses of one", "when a member loses its data, and starts as a new cluster")
    } else {
        ("There are two clusters with the same ID", "after --force-new-cluster, or a restore without --initial-cluster")
    };
    (!cluster.split_endpoints.is_empty()).then(|| {
        critical("two-clusters", title)
            .because(format!(
                "{leader} leads the members that are examined here. Another cluster answers at {}. That happens {cause}.",
                shown(cluster.split_endpoints.join(", ").as_bytes())
            ))
            .so("Both accept writes, and clients can't tell them apart.")
            .remedy(
                "Save a snapshot of each, and compare their keys. Then stop the members of the one that you don't want, \
                 and keep their data directories.",
            )
    })
}

fn different_lists(evidence: String) -> Finding {
    critical("members-differ", "Members have different lists of members")
        .because(evidence)
        .so("In a partition, both sides could take writes. Unless a majority has one list, no member can be added or removed.")
        .remedy(
            "Start all members. If a majority has one list, replace the other members, one at a time. Otherwise stop all, \
             and use `etcdutl recover` (docs/recovery.md).",
        )
}

/// The remedy discards data only in the cluster that was asked, and only if that cluster does not serve. It names the
/// affected members.
fn other_cluster(cluster: &Cluster<'_>, id: u64, conflicts: &ConflictFacts) -> Finding {
    let finding = critical("two-clusters", "The addresses of --join lead to another cluster").because(evidence(
        cluster,
        id,
        &conflicts.other_cluster,
    ));
    if !conflicts.outnumbered {
        return finding.so("Clients that use these addresses may read and write the data of the other cluster.").remedy(
            "If an address is wrong, correct --join or its DNS name. Otherwise stop the members of the cluster that you \
             don't want, and keep their data directories. `etcdctl doctor` at their addresses lists them.",
        );
    }
    let names = cluster.names(cluster.members.iter().map(|member| member.id));
    let consequence = match cluster.members {
        [_] => "This cluster has only one member, so that member is not ready.",
        _ => "The other cluster holds more of the addresses, so the members of this one are not ready.",
    };
    finding.so(consequence).remedy(format!(
        "If an address is wrong, correct --join or its DNS name. If the data here is what you need, stop the members at \
         the other cluster's addresses; this cluster is ready 30 s later. If not, save a snapshot here, and stop {names} of this cluster. Move their data \
         directories away, and start them, so that they join the other cluster."
    ))
}

/// If this cluster works, and the machine of one of its members runs another cluster, that machine is at fault. Its
/// data may still be newer, so the remedy keeps it.
fn left_behind(cluster: &Cluster<'_>, evidence: &str) -> Option<Finding> {
    let ids = || cluster.members.iter().map(|member| member.id).filter(|id| cluster.is_url_taken_by_other_cluster(*id));
    let first = ids().next().filter(|_| cluster.can_commit())?;
    let names = cluster.names(ids());
    let finding = critical("two-clusters", format!("The data of another cluster is in use on {names}"))
        .because(format!("That happens to a machine that was off during a restore. {evidence}"))
        .so("This cluster works without it. Clients that have only that address fail, or get the other cluster's data.")
        .remedy(format!(
            "If this cluster has the data that you want, stop {names}, move the data directory there away, and keep it. \
             Then start with --join and this cluster's --initial-cluster-token, or use `etcdctl member replace`."
        ));
    Some(finding.of(first))
}

/// Which of the clusters has the wanted data is unknown here, so the remedy discards nothing.
fn strangers(cluster: &Cluster<'_>, id: u64, evidence: String) -> Finding {
    let name = cluster.name(id);
    critical("two-clusters", format!("Another cluster expects one of its members at the address of {name}"))
        .because(evidence)
        .so("Either the callers were off during a restore, or this cluster was started anew after a loss of data. Clients \
             may use both.")
        .remedy(
            "Compare the data of the two clusters. Stop the members of the cluster that you don't want, and keep their data \
             directories. If you want both, remove the member with this address from the other cluster.",
        )
        .of(id)
}

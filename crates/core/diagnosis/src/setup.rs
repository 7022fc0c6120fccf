//! What the next start needs, data that would not survive it, and versions and settings that differ between members.

use std::collections::BTreeMap;

use proto::quoratepb::member_facts::Detail;
use proto::quoratepb::{Finding, MemberFacts, UnusableFile};

use crate::cluster::Cluster;
use crate::finding::{Parts, critical, shown, warning};

/// For each minor version of etcd, the first patch release that applies all entries as Quorate does.
const FIRST_EQUAL_PATCHES: [(&str, u64); 4] = [("3.4.", 44), ("3.5.", 36), ("3.6.", 14), ("3.7.", 1)];

pub(crate) fn check(cluster: &Cluster<'_>, findings: &mut Vec<Finding>) {
    for facts in cluster.reporting().filter(|facts| !cluster.has_lost_directory(facts.id)) {
        findings.extend(facts.unusable_files.iter().map(|file| unusable_file(cluster, facts.id, file)));
    }
    findings.extend(cluster.reporting().filter_map(|facts| forced(cluster, facts)));
    findings.extend(stale_password(cluster));
    findings.extend(no_syncs(cluster));
    findings.extend(versions(cluster));
    findings.extend(outdated_etcd(cluster));
    let mut settings = BTreeMap::<&str, Vec<(u64, String)>>::new();
    for facts in cluster.reporting() {
        // Members of etcd tell only this one.
        let quota = facts
            .store
            .as_ref()
            .map(|store| store.quota_bytes)
            .filter(|bytes| *bytes > 0 || facts.detail() == Detail::All);
        let quota = quota
            .map(|bytes| ("quota-backend-bytes", if bytes > 0 { format!("{bytes} bytes") } else { "off".to_owned() }));
        for (name, value) in
            facts.settings.iter().map(|setting| (setting.name.as_str(), setting.value.clone())).chain(quota)
        {
            settings.entry(name).or_default().push((facts.id, value));
        }
    }
    for (name, values) in settings {
        findings.extend(difference(cluster, values.into_iter()).map(|evidence| {
            warning("settings-differ", format!("Members differ in --{}", shown(name.as_bytes())))
                .because(evidence)
                .so("What the cluster does depends on which member leads, or which one a client calls.")
                .remedy("Give all the same value, and restart them one at a time.")
        }));
    }
}

/// Whether it is the directory of the database or of the log, in which a running member must create files too.
pub(crate) fn is_data_directory(file: &UnusableFile) -> bool {
    ["--data-dir", "--wal-dir"].contains(&file.setting.as_str())
}

fn unusable_file(cluster: &Cluster<'_>, id: u64, file: &UnusableFile) -> Finding {
    let title = format!("{} cannot use {}", cluster.name(id), shown(file.path.as_bytes()));
    let finding = if is_data_directory(file) {
        critical("file-unusable", title)
            .so("It stops when it must create the next file of its log or a snapshot, and will not start again.")
            .remedy("Don't restart the member. Correct the owner, the permissions or the mount of the directory now.")
    } else if file.setting.starts_with("--listen-") {
        warning("file-unusable", title)
            .so("Its machine doesn't have this address, so it will not start again.")
            .remedy("Give the machine that address, or correct the setting before the member restarts.")
    } else {
        warning("file-unusable", title).so("It goes on with what it has read, and will not start again.").remedy(
            "Don't restart the member. Put the file back, or correct its content, its permissions or its mount.",
        )
    };
    finding
        .because(format!("It needs it for {}: {}.", shown(file.setting.as_bytes()), shown(file.error.as_bytes())))
        .of(id)
}

fn forced(cluster: &Cluster<'_>, facts: &MemberFacts) -> Option<Finding> {
    (facts.forces_new_cluster && cluster.members.len() > 1).then(|| {
        warning("force-new-cluster", format!("{} still runs with --force-new-cluster", cluster.name(facts.id)))
            .because(format!(
                "Its configuration has that flag, and the cluster now has {} members.",
                cluster.members.len()
            ))
            .so("If it starts with the flag again, it removes all other members, and their newer writes are lost.")
            .remedy(
                "Remove the flag from its unit, its variables or its configuration file now. Only the file is read again; \
                 otherwise this finding ends when it has restarted without the flag.",
            )
            .of(facts.id)
    })
}

fn stale_password(cluster: &Cluster<'_>) -> Option<Finding> {
    let ids = || cluster.reporting().filter(|facts| facts.has_stale_password).map(|facts| facts.id);
    ids().next().map(|_| {
        warning("join-password", format!("The password for --join is wrong on {}", cluster.names(ids())))
            .because("The file in --root-password-file does not have the current password of root.")
            .so("A member with that file can't join, for example after it has lost its disk.")
            .remedy("Write the current password into the file, also on spare machines. No restart is needed.")
            .of_all(ids())
    })
}

/// Whether all voters have told their facts, and these meet a condition.
fn all_voters(cluster: &Cluster<'_>, condition: impl Fn(&MemberFacts) -> bool) -> bool {
    let mut voters = cluster.members.iter().filter(|member| !member.is_learner);
    cluster.voters() > 0 && voters.all(|voter| cluster.facts_of(voter.id).is_some_and(&condition))
}

fn skips_syncs(facts: &MemberFacts) -> bool {
    facts.settings.iter().any(|setting| setting.name == "unsafe-no-fsync" && setting.value == "on")
}

/// If only some members have the flag, their settings differ.
fn no_syncs(cluster: &Cluster<'_>) -> Option<Finding> {
    all_voters(cluster, skips_syncs).then(|| {
        warning("no-syncs", "No voting member syncs its data")
            .because("All of them run with --unsafe-no-fsync.")
            .so("A power failure can lose acknowledged writes, and can damage all copies of the data.")
            .remedy("Unless this cluster is only for tests, remove the flag, and restart the members one at a time.")
    })
}

/// A sentence if no copy is durable, and one is in memory. That is no finding, because tests do it on purpose.
pub(crate) fn in_memory(cluster: &Cluster<'_>) -> Option<String> {
    let names = cluster.names(cluster.reporting().filter(|facts| facts.is_in_memory).map(|facts| facts.id));
    let is_volatile = !names.is_empty() && all_voters(cluster, |facts| facts.is_in_memory || skips_syncs(facts));
    is_volatile.then(|| format!("{names}: in memory (tmpfs); no voting member keeps the data through a power failure"))
}

/// Members of Quorate and of etcd may work together for long, so only their releases of etcd must be the same.
fn versions(cluster: &Cluster<'_>) -> Option<Finding> {
    let known = || cluster.members.iter().filter_map(|member| cluster.facts_of(member.id));
    let release = |facts: &MemberFacts| facts.version.split('.').take(2).collect::<Vec<_>>().join(".");
    let releases = known().filter(|facts| !facts.version.is_empty()).map(|facts| (facts.id, release(facts)));
    let own = known().filter(|facts| !facts.quorate_version.is_empty());
    let evidence = difference(cluster, releases)
        .or_else(|| difference(cluster, own.map(|facts| (facts.id, format!("Quorate {}", facts.quorate_version)))))?;
    let finding = warning("versions-differ", "Members run different releases")
        .because(evidence)
        .so("The cluster works by the rules of the oldest.");
    Some(finding.remedy("Finish the upgrade, one member at a time (docs/upgrading.md)."))
}

/// Members of etcd agree with each other whatever their faults, but not with Quorate.
fn outdated_etcd(cluster: &Cluster<'_>) -> Option<Finding> {
    let known = || cluster.members.iter().filter_map(|member| cluster.facts_of(member.id));
    let is_outdated = |facts: &&MemberFacts| {
        let patch_after = |minor: &str| facts.version.strip_prefix(minor)?.parse::<u64>().ok();
        facts.quorate_version.is_empty()
            && FIRST_EQUAL_PATCHES.iter().any(|(minor, first)| patch_after(minor).is_some_and(|patch| patch < *first))
    };
    let outdated = Vec::from_iter(
        known().filter(is_outdated).map(|facts| format!("{} runs {}.", cluster.name(facts.id), facts.version)),
    );
    let has_quorate = known().any(|facts| !facts.quorate_version.is_empty());
    (has_quorate && !outdated.is_empty()).then(|| {
        warning("etcd-outdated", "An old patch release of etcd runs beside Quorate")
            .because(outdated.join(" "))
            .so("It applies some writes differently, so the members can end up with different data.")
            .remedy("Upgrade it to its newest patch release, or finish the switch (docs/compatibility/log-entries.md).")
    })
}

/// Who has which value, if they are not all the same.
fn difference(cluster: &Cluster<'_>, values: impl Iterator<Item = (u64, impl AsRef<str>)>) -> Option<String> {
    let mut holders = BTreeMap::<String, Vec<u64>>::new();
    values.for_each(|(id, value)| holders.entry(shown(value.as_ref().as_bytes())).or_default().push(id));
    let parts: Vec<_> = holders.into_iter().map(|(value, ids)| format!("{value} on {}", cluster.names(ids))).collect();
    (parts.len() > 1).then(|| format!("{}.", parts.join("; ")))
}

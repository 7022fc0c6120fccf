//! Certificates that end, and versions and settings that differ between members.

use std::collections::BTreeMap;

use proto::quoratepb::member_facts::Detail;
use proto::quoratepb::{CertificateFacts, Finding, MemberFacts};

use crate::cluster::Cluster;
use crate::finding::{Parts, shown, span, warning};

const DAY_MS: i64 = 86_400_000;
const WARNING_MS: i64 = 30 * DAY_MS;
const CRITICAL_MS: i64 = 7 * DAY_MS;

pub(crate) fn check(cluster: &Cluster<'_>, findings: &mut Vec<Finding>) {
    for facts in cluster.reporting() {
        // Several flags often name the same file.
        let files: BTreeMap<_, _> = facts.certificates.iter().rev().map(|file| (&file.path, file)).collect();
        findings.extend(files.into_values().filter_map(|file| certificate(cluster, facts, file)));
    }
    findings.extend(versions(cluster));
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

fn certificate(cluster: &Cluster<'_>, facts: &MemberFacts, file: &CertificateFacts) -> Option<Finding> {
    if !file.error.is_empty() {
        let (name, flag, error) = (cluster.name(facts.id), shown(file.flag.as_bytes()), shown(file.error.as_bytes()));
        let finding = warning("certificate", format!("The certificate {} cannot be read", shown(file.path.as_bytes())))
            .because(format!("{name} has it in {flag}: {error}"))
            .so("The member uses the one that it read last, and will not start again.");
        return Some(finding.remedy("Put the file back, and let the member's user read it.").of(facts.id));
    }
    let (left_ms, life_ms) =
        (file.not_after_ms.saturating_sub(facts.time_ms), file.not_after_ms.saturating_sub(file.not_before_ms));
    // One that lives for a day or less is renewed by a program, which is late only in its last quarter.
    let is_late = left_ms < life_ms / 4;
    if left_ms > WARNING_MS || (life_ms <= DAY_MS && !is_late) {
        return None;
    }
    let when = if left_ms > 0 { format!("ends in {}", span(left_ms)) } else { "has ended".to_owned() };
    let title = format!("The certificate {} {when}", shown(file.path.as_bytes()));
    let (name, subject) = (cluster.name(facts.id), shown(file.subject.as_bytes()));
    let end = gotext::format_unix_seconds(file.not_after_ms / 1000);
    let finding =
        Finding { critical: left_ms <= 0 || (is_late && left_ms < CRITICAL_MS), ..warning("certificate", title) }
            .because(format!(
                "{name} has it in {}. Its subject is \"{subject}\", and its end {end}.",
                shown(file.flag.as_bytes())
            ))
            .so("New connections that rely on it fail from then on.")
            .remedy(match file.flag.as_str() {
                flag if flag.ends_with("auto-tls") => {
                    "Stop the member, remove this file and its key, and start it again."
                }
                flag if flag.ends_with("ca-file") => {
                    "Add a new CA to the file on all members, replace the certificates, and then remove the old one."
                }
                _ => "Replace the file and its key. No restart is needed.",
            });
    Some(finding.of(facts.id))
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

/// Who has which value, if they are not all the same.
fn difference(cluster: &Cluster<'_>, values: impl Iterator<Item = (u64, impl AsRef<str>)>) -> Option<String> {
    let mut holders = BTreeMap::<String, Vec<u64>>::new();
    values.for_each(|(id, value)| holders.entry(shown(value.as_ref().as_bytes())).or_default().push(id));
    let parts: Vec<_> = holders.into_iter().map(|(value, ids)| format!("{value} on {}", cluster.names(ids))).collect();
    (parts.len() > 1).then(|| format!("{}.", parts.join("; ")))
}

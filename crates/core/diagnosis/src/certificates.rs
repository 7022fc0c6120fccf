//! Findings about certificates that expire, can't be used, are refused by other members, or grant too much access.

use std::collections::{BTreeMap, BTreeSet};

use proto::quoratepb::link_facts::Cause;
use proto::quoratepb::{CertificateFacts, Finding, LinkFacts, MemberFacts};

use crate::cluster::Cluster;
use crate::finding::{Parts, critical, shown, span, warning};

const DAY_MS: i64 = 86_400_000;
const WARNING_MS: i64 = 30 * DAY_MS;
const CRITICAL_MS: i64 = 7 * DAY_MS;

pub(crate) fn check(cluster: &Cluster<'_>, findings: &mut Vec<Finding>) {
    of_refusals(cluster, findings);
    for facts in cluster.reporting() {
        // Several flags often name the same file.
        let by_path = facts.certificates.iter().rev().map(|file| ((&file.path, file.error.is_empty()), file));
        let files: BTreeMap<_, _> = by_path.collect();
        let of_file = |file| unusable(cluster, facts, file).or_else(|| outside_validity(cluster, facts, file));
        findings.extend(files.into_values().filter_map(of_file).map(|finding| finding.of(facts.id)));
    }
    findings.extend(open_peer_port(cluster));
}

/// Without users every client may do everything anyway, as in the clusters of kubeadm, which have one CA.
fn open_peer_port(cluster: &Cluster<'_>) -> Option<Finding> {
    let open = || cluster.reporting().filter(|facts| facts.has_users && !facts.peer_port_opening.is_empty());
    let ids = || open().map(|facts| facts.id);
    open().next().map(|first| {
        warning("peer-port-open", format!("Clients are accepted at the peer port of {}", cluster.names(ids())))
            .because(format!("On {}, {}.", cluster.name(first.id), shown(first.peer_port_opening.as_bytes())))
            .so("A client that reaches that port can read and change everything, whatever its roles.")
            .remedy(
                "Use https:// between members, with a CA of their own in --peer-trusted-ca-file, or with the names of \
                 all their certificates in --peer-cert-allowed-cn (docs/tls.md).",
            )
            .of_all(ids())
    })
}

fn unusable(cluster: &Cluster<'_>, facts: &MemberFacts, file: &CertificateFacts) -> Option<Finding> {
    let name = cluster.name(facts.id);
    (!file.error.is_empty()).then(|| {
        warning("certificate", format!("The certificate {} cannot be used", shown(file.path.as_bytes())))
            .because(format!("{name} has it in {}: {}", shown(file.flag.as_bytes()), shown(file.error.as_bytes())))
            .so("The member uses the one that it read last, and will not start again.")
            .remedy("Don't restart the member. Put the right file in place, with its key, and let its user read them.")
    })
}

fn outside_validity(cluster: &Cluster<'_>, facts: &MemberFacts, file: &CertificateFacts) -> Option<Finding> {
    let left_ms = file.not_after_ms.saturating_sub(facts.time_ms);
    let life_ms = file.not_after_ms.saturating_sub(file.not_before_ms);
    // A certificate with a lifetime of a day or less is renewed automatically. The renewal is late only in the last
    // quarter of the lifetime.
    let is_late = left_ms < life_ms / 4;
    let is_early = facts.time_ms < file.not_before_ms;
    if !is_early && (left_ms > WARNING_MS || (life_ms <= DAY_MS && !is_late)) {
        return None;
    }
    let when = match left_ms {
        _ if is_early => "is not valid yet".to_owned(),
        1.. => format!("ends in {}", span(left_ms)),
        _ => "has ended".to_owned(),
    };
    let finding = warning("certificate", format!("The certificate {} {when}", shown(file.path.as_bytes())));
    let [start, end] = [file.not_before_ms, file.not_after_ms].map(|ms| gotext::format_unix_seconds(ms / 1000));
    let subject = match file.subject.as_str() {
        "" => "It".to_owned(),
        subject => format!("Its subject is \"{}\", and it", shown(subject.as_bytes())),
    };
    let evidence = format!(
        "{} uses it for {}. {subject} is valid from {start} to {end}.",
        cluster.name(facts.id),
        shown(file.flag.as_bytes()),
    );
    let remedy = match file.flag.as_str() {
        _ if is_early => "Check the clocks of this machine and of the one that has issued it.",
        flag if flag.ends_with("auto-tls") => "Stop the member, move this file and its key away, and start it again.",
        flag if flag.ends_with("ca-file") => {
            "Add a new CA to the file on all members, replace the certificates, and then remove the old one. For a CA \
             that etcdutl has made, etcdutl cluster renew is enough."
        }
        _ => {
            "Replace the file and its key. No restart is needed. For files of etcdutl init, run etcdutl cluster renew."
        }
    };
    let is_critical = is_early || left_ms <= 0 || (is_late && left_ms < CRITICAL_MS);
    let finding = Finding { critical: is_critical, ..finding }.because(evidence);
    Some(finding.so("New connections that rely on it fail outside that time.").remedy(remedy))
}

/// Whether a finding is about a certificate for peers that is not valid now.
pub(crate) fn breaks_links(cluster: &Cluster<'_>, finding: &Finding) -> bool {
    let Some(facts) = cluster.facts_of(finding.member_id) else { return false };
    let is_invalid = |file: &&CertificateFacts| !(file.not_before_ms..file.not_after_ms).contains(&facts.time_ms);
    let invalid = facts.certificates.iter().filter(|file| file.flag.starts_with("--peer-")).filter(is_invalid);
    invalid.filter_map(|file| outside_validity(cluster, facts, file)).any(|own| own.title == finding.title)
}

/// One member does not accept the peer certificate of another one.
pub(crate) struct Refusal<'a> {
    pub owner: u64,
    pub refuser: u64,
    reason: &'a str,
}

/// The refusal that has broken this link, if any.
pub(crate) fn refusal_of<'a>(cluster: &Cluster<'a>, from: u64, link: &'a LinkFacts) -> Option<Refusal<'a>> {
    // The connecting member learns little or nothing of the reason.
    let told = cluster.facts_of(link.to).map(|facts| facts.refused_certificate.as_str()).filter(|it| !it.is_empty());
    match link.cause() {
        Cause::OtherCertificate => Some(Refusal { owner: link.to, refuser: from, reason: &link.error }),
        Cause::OwnCertificate => Some(Refusal { owner: from, refuser: link.to, reason: told.unwrap_or(&link.error) }),
        Cause::Closed => told.map(|reason| Refusal { owner: from, refuser: link.to, reason }),
        Cause::Unknown | Cause::Refused => None,
    }
}

pub(crate) fn refusals<'a>(cluster: &Cluster<'a>) -> Vec<Refusal<'a>> {
    cluster.links().filter_map(|(from, link)| refusal_of(cluster, from, link)).collect()
}

/// Blames the member that conflicts with the most others: either its certificate or its trusted CAs are wrong.
fn of_refusals(cluster: &Cluster<'_>, findings: &mut Vec<Finding>) {
    let mut left = refusals(cluster);
    loop {
        let mut opponents = BTreeMap::<(bool, u64), BTreeSet<u64>>::new();
        for Refusal { owner, refuser, .. } in &left {
            opponents.entry((true, *owner)).or_default().insert(*refuser);
            opponents.entry((false, *refuser)).or_default().insert(*owner);
        }
        let Some(((is_owner, id), others)) = opponents.into_iter().max_by_key(|(_, others)| others.len()) else {
            return;
        };
        let (explained, rest): (Vec<_>, Vec<_>) =
            left.into_iter().partition(|refusal| id == if is_owner { refusal.owner } else { refusal.refuser });
        left = rest;
        let name = cluster.name(id);
        let others = cluster.names(others);
        let (title, remedy) = if is_owner {
            (
                format!("The peer certificate of {name} is refused by {others}"),
                format!(
                    "Give {name} a peer certificate that is valid now, for its address, for servers and clients, and from \
                     a CA that the others trust (docs/tls.md)."
                ),
            )
        } else {
            (
                format!("{name} refuses the peer certificates of {others}"),
                format!("Check the clock of {name}, its --peer-trusted-ca-file, and its allowed names (docs/tls.md)."),
            )
        };
        let finding = critical("peer-certificate", title).because(shown(explained[0].reason.as_bytes()));
        let consequence = "No new connection can be made, for example after a restart. Open ones go on, unless a certificate is revoked.";
        findings.push(finding.so(consequence).remedy(remedy).of(id));
    }
}

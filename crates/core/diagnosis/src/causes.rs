//! Merges findings into the finding that names their cause, so that the reader has one thing to fix. The cause lists
//! the titles of its symptoms and takes over their level, so no symptom is hidden and the exit code stays the same.

use proto::quoratepb::Finding;
use proto::quoratepb::link_facts::Cause;

use crate::certificates;
use crate::cluster::Cluster;

/// What clients notice of a member that doesn't work.
const SYMPTOMS: [&str; 7] =
    ["member-behind", "writes-fail", "reads-fail", "requests-slow", "calls-slow", "renewals-fail", "stalled"];

/// Where a cause has symptoms.
#[derive(Clone, Copy)]
enum Reach {
    /// At its member.
    Member,
    /// At all members, if the cause concerns the cluster, the leader, or a voter that every majority needs. Otherwise
    /// only at the member that it concerns.
    Majority,
}

/// The kinds of findings that explain symptoms, in order of precedence. A kind also explains the kinds after it in this
/// list.
const CAUSES: [(&str, Reach); 16] = [
    ("directory-lost", Reach::Member),
    ("database-damaged", Reach::Member),
    ("data-differs", Reach::Member),
    ("members-differ", Reach::Member),
    ("disk-slow", Reach::Majority),
    ("large-packets", Reach::Majority),
    ("peer-certificate", Reach::Majority),
    ("no-leader", Reach::Majority),
    ("member-unreachable", Reach::Majority),
    ("member-cut-off", Reach::Member),
    ("link-broken", Reach::Majority),
    ("member-paused", Reach::Member),
    ("member-behind", Reach::Member),
    ("writes-fail", Reach::Majority),
    ("reads-fail", Reach::Member),
    ("requests-slow", Reach::Majority),
];

pub(crate) fn fold(cluster: &Cluster<'_>, findings: Vec<Finding>) -> Vec<Finding> {
    let mut groups = Groups(findings.into_iter().map(|finding| (finding, Vec::new())).collect());
    for (kind, reach) in CAUSES {
        let affected: Vec<u64> = groups.of_kind(kind).map(|finding| finding.member_id).collect();
        let is_everywhere = matches!(reach, Reach::Majority) && affects_all_members(cluster, &affected);
        let first_symptom = SYMPTOMS.iter().position(|symptom| *symptom == kind).map_or(0, |own| own + 1);
        groups.fold(kind, |cause, effect| {
            SYMPTOMS[first_symptom..].contains(&effect.kind.as_str())
                && (is_everywhere || is_same_member(cause, effect))
        });
    }
    groups.fold("peer-certificate", |cause, effect| effect.kind == "member-cut-off" && is_same_member(cause, effect));
    groups.fold("certificate", |cause, effect| {
        effect.kind == "peer-certificate" && is_same_member(cause, effect) && certificates::breaks_links(cluster, cause)
    });
    groups.fold("two-clusters", |cause, effect| {
        let both_are_displaced =
            [cause, effect].iter().all(|finding| cluster.is_url_taken_by_other_cluster(finding.member_id));
        effect.kind == "member-unreachable" && both_are_displaced
    });
    // One firewall or name server fails many connections in the same way.
    for kind in ["link-broken", "client-url-unusable", "endpoint-unreachable"] {
        groups.fold(kind, has_same_failure_reason);
    }
    // A leader suggests that a majority runs, so the fault is on the way to it. A refusal comes from the machine itself.
    if cluster.leader.is_some() && cluster.voters_up() < cluster.majority() {
        let refuses = |id: u64| cluster.links_to(id).any(|(_, link)| link.cause() == Cause::Refused);
        groups.fold("member-unreachable", |one, other| has_same_failure_reason(one, other) && !refuses(one.member_id));
    }
    groups.finish()
}

/// Whether a fault of these members affects all other members. The ID 0 stands for the cluster.
fn affects_all_members(cluster: &Cluster<'_>, ids: &[u64]) -> bool {
    let other_voters = cluster.members.iter().filter(|member| !member.is_learner && !ids.contains(&member.id));
    ids.iter().any(|id| *id == 0 || Some(*id) == cluster.leader) || other_voters.count() < cluster.majority()
}

fn is_same_member(cause: &Finding, effect: &Finding) -> bool {
    cause.member_id != 0 && cause.member_id == effect.member_id
}

/// Compares the reasons of two failed connections. The reason is the end of the evidence, after the address.
fn has_same_failure_reason(one: &Finding, other: &Finding) -> bool {
    let has_same_reason = one.evidence.rsplit(": ").next() == other.evidence.rsplit(": ").next();
    one.kind == other.kind && has_same_reason && other.commands.is_empty()
}

/// Each finding, with the titles of the findings that it explains.
struct Groups(Vec<(Finding, Vec<String>)>);

impl Groups {
    fn of_kind(&self, kind: &str) -> impl Iterator<Item = &Finding> {
        self.0.iter().map(|(finding, _)| finding).filter(move |finding| finding.kind == kind)
    }

    /// Merges each finding into the first finding of this kind that explains it.
    fn fold(&mut self, kind: &str, explains: impl Fn(&Finding, &Finding) -> bool) {
        while let Some((cause, effect)) = self.find_pair(kind, &explains) {
            let (finding, titles) = self.0[effect].clone();
            let (cause, explained) = &mut self.0[cause];
            cause.critical |= finding.critical;
            explained.push(finding.title);
            explained.extend(titles);
            self.0.remove(effect);
        }
    }

    fn find_pair(&self, kind: &str, explains: impl Fn(&Finding, &Finding) -> bool) -> Option<(usize, usize)> {
        let all = || self.0.iter().map(|(finding, _)| finding).enumerate();
        all().filter(|(_, cause)| cause.kind == kind).find_map(|(cause_index, cause)| {
            // A past fault must not hide a current one.
            let mut others = all().filter(|(index, effect)| *index != cause_index && (effect.past || !cause.past));
            others.find(|(_, effect)| explains(cause, effect)).map(|(index, _)| (cause_index, index))
        })
    }

    fn finish(self) -> Vec<Finding> {
        let finish = |(mut finding, titles): (Finding, Vec<String>)| {
            if !titles.is_empty() {
                finding.consequence += &format!(" Probably for the same reason: {}.", titles.join("; "));
            }
            finding
        };
        self.0.into_iter().map(finish).collect()
    }
}

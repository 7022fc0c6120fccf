//! Callers that meet limits, and watchers that fall behind.

use std::collections::BTreeSet;

use proto::quoratepb::Finding;
use proto::quoratepb::shortage::Cause;

use crate::cluster::Cluster;
use crate::finding::{Parts, count, shown, warning};

const NAMES_MAX: usize = 5;
const TOP: &str = "etcdctl top";

pub(crate) fn check(cluster: &Cluster<'_>, findings: &mut Vec<Finding>) {
    let causes = [Cause::Limit, Cause::Quota, Cause::Memory, Cause::Connections];
    findings.extend(causes.into_iter().filter_map(|cause| shortage(cluster, cause)));
    for facts in cluster.reporting().filter(|facts| facts.slow_watchers > 0) {
        let finding = warning("watchers-behind", format!("Watchers on {} are behind", cluster.name(facts.id)))
            .because(format!(
                "For ten seconds, at least {} had not been sent all events.",
                count(facts.slow_watchers, "watcher")
            ))
            .so("They are cancelled if the history is compacted before they catch up.");
        findings.push(finding.remedy("Look for a client that reads slowly or writes much:").run(TOP).of(facts.id));
    }
    if let Some(keys @ 1..) = cluster.reporting().map(|facts| facts.invalid_limit_keys).max() {
        let finding = warning("limit-invalid", "A limit is ignored")
            .because(format!("Invalid keys under /quorate/limits/: {keys}. The members' logs say why."))
            .so("It protects nobody.");
        findings.push(
            finding
                .remedy("Delete it, and set it again if it is needed. The keys:")
                .run("etcdctl get --prefix /quorate/limits/"),
        );
    }
}

fn shortage(cluster: &Cluster<'_>, cause: Cause) -> Option<Finding> {
    let all = cluster.reporting().flat_map(|facts| facts.shortages.iter().map(|shortage| (facts.id, shortage)));
    let (ids, names): (Vec<u64>, BTreeSet<_>) =
        all.filter(|(_, shortage)| shortage.cause() == cause).map(|(id, shortage)| (id, &shortage.name[..])).unzip();
    let members = Some(cluster.names(ids)).filter(|members| !members.is_empty())?;
    let mut listed: Vec<_> = names.iter().filter(|name| !name.is_empty()).map(|name| shown(name)).collect();
    if listed.len() > NAMES_MAX {
        listed.splice(NAMES_MAX.., ["others".to_owned()]);
    }
    let who = if listed.is_empty() { String::new() } else { format!(": {}", listed.join(", ")) };
    let finding = match cause {
        Cause::Limit => warning("caller-limited", format!("Callers are at a limit{who}"))
            .so("Their requests wait or fail.")
            .remedy("Slow them down, or raise the limit of the caller or the prefix. The limits:")
            .run("etcdctl limit list"),
        Cause::Quota => warning("quota-full", format!("The quota of a prefix is full{who}"))
            .so("Writes that would make it grow fail.")
            .remedy("Delete keys there, or raise the quota. The quotas:")
            .run("etcdctl limit list"),
        Cause::Memory => warning("memory-short", format!("Callers hold too much memory{who}"))
            .so("Their calls are refused or cut off.")
            .remedy("Make them read their responses, or raise --response-memory-budget. Who holds what:")
            .run(TOP),
        Cause::Connections => warning("connections-short", format!("Callers have too many connections{who}"))
            .so("The member closes some of them.")
            .remedy(
                "Make them close what they don't use. To allow more, raise the member's limit of open files, and give \
                 it more memory or a smaller --response-memory-budget. Who holds what:",
            )
            .run(TOP),
    };
    Some(finding.because(format!("It has happened on {members} in the last ten seconds.")))
}

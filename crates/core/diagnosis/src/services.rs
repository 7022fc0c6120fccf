//! Services without a healthy instance, and keys of the registry that are ignored.

use proto::quoratepb::Finding;

use crate::cluster::Cluster;
use crate::finding::{Parts, count, shown, warning};

const LIST: &str = "etcdctl service list";

pub(crate) fn check(cluster: &Cluster<'_>, findings: &mut Vec<Finding>) {
    let all = || cluster.reporting().filter_map(|facts| Some((facts.applied_index, facts.services.as_ref()?)));
    // A member that is behind may still show a failure that has ended.
    if let Some((_, newest)) = all().max_by_key(|(index, _)| *index).filter(|(_, newest)| newest.down > 0) {
        let names: Vec<_> = newest.down_names.iter().map(|name| shown(name.as_bytes())).collect();
        let more = if (names.len() as i64) < newest.down { ", others" } else { "" };
        let which = if names.is_empty() { String::new() } else { format!(": {}{more}", names.join(", ")) };
        let finding = warning("service-down", format!("No instance of a service is healthy{which}"))
            .because(format!("Health checks fail for {}.", count(newest.down, "service")))
            .so("DNS and the other lists of healthy instances are empty for such a service.");
        findings.push(finding.remedy("Mend the instances or their checks, or deregister them. The reasons:").run(LIST));
    }
    if let Some(keys @ 1..) = all().map(|(_, facts)| facts.invalid_keys).max() {
        let finding = warning("service-invalid", "A key of a service or of DNS is ignored")
            .because(format!("Invalid keys: {keys}. The members' logs name them, and say why."))
            .so("Clients don't find what it describes.");
        findings.push(finding.remedy("Write it again, or delete it. Those of services are also named by:").run(LIST));
    }
}

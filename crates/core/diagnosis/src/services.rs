//! Services without a healthy instance, and keys of the registry that are ignored.

use proto::quoratepb::Finding;

use crate::cluster::Cluster;
use crate::finding::{Parts, count, shown, warning};

const LIST: &str = "etcdctl service list";

pub(crate) fn check(cluster: &Cluster<'_>, findings: &mut Vec<Finding>) {
    let all = || cluster.reporting().filter_map(|facts| Some((facts.applied_index, facts.services.as_ref()?)));
    // A member that is behind may still show a failure that has ended.
    if let Some((_, newest)) = all().max_by_key(|(index, _)| *index).filter(|(_, newest)| newest.down > 0) {
        let name_list = name_list(&newest.down_names, newest.down);
        let finding = warning("service-down", format!("No instance of a service is healthy{name_list}"))
            .because(format!("Health checks fail for {}.", count(newest.down, "service")))
            .so("DNS and the other lists of healthy instances are empty for such a service.");
        findings.push(
            finding
                .remedy("Fix the instances or their checks, or deregister them. A user who may read them sees why:")
                .run(LIST),
        );
    }
    if let Some((_, newest)) = all().filter(|(_, facts)| facts.held_removals > 0).max_by_key(|(index, _)| *index) {
        let finding = warning("checks-failing", "Health checks fail, and no instance is removed")
            .because(format!("{} of {} are critical.", newest.critical_instances, count(newest.instances, "instance")))
            .so("The members may be unable to reach the services, so they deregister no instance.")
            .remedy("Fix the network to the services. If the instances are gone, deregister them yourself. To see why they fail:");
        findings.push(finding.run(LIST));
    }
    if let Some(unchecked @ 1..) = all().map(|(_, facts)| facts.unchecked_instances).min() {
        let finding = warning("checks-off", "No member runs the health checks")
            .because(format!("Checks are registered for {}.", count(unchecked, "instance")))
            .so("Clients go on getting an instance that has failed, and don't get one that has recovered.");
        findings.push(finding.remedy("Start the members with --service-check-networks."));
    }
    // Only members with DNS look at the keys of SkyDNS.
    let invalid = all().filter(|(_, facts)| facts.invalid_keys > 0);
    if let Some((_, most)) = invalid.max_by_key(|(index, facts)| (facts.invalid_keys, *index)) {
        let (keys, name_list) =
            (count(most.invalid_keys, "invalid key"), name_list(&most.invalid_names, most.invalid_keys));
        let finding = warning("service-invalid", "A key of a service or of DNS is ignored")
            .because(format!("The registry has {keys}{name_list}. The members' logs say why."))
            .so("Clients don't find what it describes.");
        findings.push(finding.remedy("Write it again, or delete it. Those of services are also named by:").run(LIST));
    }
}

/// The first of `total` names, after a colon. There are none if the caller may not see them.
fn name_list(names: &[impl AsRef<[u8]>], total: i64) -> String {
    let names: Vec<_> = names.iter().map(|name| shown(name.as_ref())).collect();
    let more = if (names.len() as i64) < total { ", others" } else { "" };
    if names.is_empty() { String::new() } else { format!(": {}{more}", names.join(", ")) }
}

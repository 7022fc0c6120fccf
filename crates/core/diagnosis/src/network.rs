//! Links that are broken or slow, client URLs that don't work, and clocks that differ.

use proto::quoratepb::link_facts::Cause;
use proto::quoratepb::{FailedEndpoint, Finding, LinkFacts};

use crate::certificates::refusal_of;
use crate::cluster::Cluster;
use crate::facts::is_same;
use crate::finding::{Parts, critical, shown, span, warning};
use crate::requests::late_login;

/// An election timeout should be at least this many round trips long.
const ROUND_TRIPS_PER_TIMEOUT: i64 = 10;
const CLOCK_DIFFERENCE_MS_MAX: i64 = 1000;

pub(crate) fn check(cluster: &Cluster<'_>, findings: &mut Vec<Finding>) {
    findings.extend(cluster.members.iter().filter_map(|member| broken_links(cluster, member.id)));
    findings.extend(large_packets(cluster));
    findings.extend(slow_links(cluster));
    findings.extend(cluster.failed_endpoints.iter().filter_map(|failed| endpoint(cluster, failed)));
    findings.extend(shared_url(cluster));
    clocks(cluster, findings);
}

/// A further sentence for the remedy if one of these URLs has TLS, and otherwise nothing. Only members of Quorate test whether
/// handshakes fail because of their size, and on a slow link even they can't tell.
pub fn handshake_advice<'a>(urls: impl IntoIterator<Item = &'a String>) -> &'static str {
    if urls.into_iter().any(|url| url.starts_with("https:")) {
        " If connections time out, also check the MTU of the path, because a TLS handshake has large packets."
    } else {
        ""
    }
}

/// A member that is missing has a finding of its own.
fn endpoint(cluster: &Cluster<'_>, failed: &FailedEndpoint) -> Option<Finding> {
    let FailedEndpoint { endpoint, error, .. } = failed;
    let owner = cluster.members.iter().find(|member| member.client_urls.iter().any(|url| is_same(endpoint, url)));
    let known = owner.map_or("No member advertises it".to_owned(), |owner| format!("{} runs", cluster.name(owner.id)));
    let finding =
        warning("endpoint-unreachable", format!("The endpoint {} does not answer", shown(endpoint.as_bytes())))
            .because(format!("{known}. From here: {}", shown(error.as_bytes())))
            .so("Clients that have only this endpoint fail.")
            .remedy(format!(
                "Check the address, the firewall and the certificate, and the member's --listen-client-urls.{}",
                handshake_advice([endpoint])
            ));
    let finding = late_login(failed).unwrap_or(finding);
    owner.is_none_or(|owner| cluster.is_running(owner.id)).then(|| finding.of(owner.map_or(0, |owner| owner.id)))
}

/// Besides addresses of their own, members may well advertise a common one.
fn shared_url(cluster: &Cluster<'_>) -> Option<Finding> {
    let holders = |urls: &[String]| -> Vec<u64> {
        cluster.members.iter().filter(|member| member.client_urls == urls).map(|member| member.id).collect()
    };
    let mut lists = cluster.members.iter().map(|member| &member.client_urls);
    let urls = lists.find(|urls| !urls.is_empty() && holders(urls).len() > 1)?;
    let finding = warning("client-url-shared", "Members advertise the same client URL")
        .because(format!("{} have only {}.", cluster.names(holders(urls)), shown(urls.join(", ").as_bytes())))
        .so("Commands with --cluster, and clients that ask for the members, reach only one of them.");
    Some(finding.remedy("Give each an address of its own in --advertise-client-urls, and restart them one at a time."))
}

/// A member that is missing or cut off has a finding of its own. So do a refused certificate and lost large packets.
fn broken_links(cluster: &Cluster<'_>, to: u64) -> Option<Finding> {
    let is_broken = |(from, link): &(u64, &LinkFacts)| {
        let has_known_cause = link.drops_large_packets || refusal_of(cluster, *from, link).is_some();
        link.has_failed() && cluster.is_up(*from) && !has_known_cause
    };
    let broken: Vec<_> = cluster.links_to(to).filter(is_broken).filter(|_| cluster.is_up(to)).collect();
    let (first, link) = broken.first()?;
    let (name, sources) = (cluster.name(to), cluster.names(broken.iter().map(|(from, _)| *from)));
    let works_back = cluster.links_to(*first).any(|(from, link)| from == to && !link.has_failed());
    let known = if works_back { "The link works one way only".to_owned() } else { format!("{name} runs") };
    let remedy = if link.cause() == Cause::Closed {
        format!(
            "The connection is accepted and then closed. Read the log of {name}: it may refuse the peer certificate of \
             {sources}. If not, check what stands between them."
        )
    } else {
        let target = cluster.members.iter().filter(|member| member.id == to);
        format!(
            "Check the firewall and DNS at {sources}, and the firewall, the name and the certificate at {name}.{}",
            handshake_advice(target.flat_map(|member| &member.peer_urls))
        )
    };
    let finding = warning("link-broken", format!("{sources} cannot connect to {name}"))
        .because(format!("{known}. From {}: {}", cluster.name(*first), shown(link.error.as_bytes())))
        .so("An election may fail. If one of them leads, the other may be unable to renew leases or to catch up.")
        .remedy(remedy);
    Some(finding.of(to))
}

fn large_packets(cluster: &Cluster<'_>) -> Option<Finding> {
    let dropping = || cluster.links().filter(|(_, link)| link.drops_large_packets);
    let fails_handshakes = dropping().any(|(_, link)| link.has_failed());
    let consequence = if fails_handshakes {
        "TLS handshakes fail, so only connections that are open already work. One large value can end them, and stop all writes."
    } else {
        "Heartbeats pass, but one large value can stop all writes, or keep a member behind."
    };
    let links: Vec<String> =
        dropping().map(|(from, link)| format!("from {} to {}", cluster.name(from), cluster.name(link.to))).collect();
    (!links.is_empty()).then(|| {
        critical("large-packets", "Large packets are lost between members")
            .because(format!("Small requests get a response, but large ones don't: {}.", links.join(", ")))
            .so(consequence)
            .remedy(
                "Lower the MTU of these machines to that of the path, such as a tunnel, and let ICMP messages pass. If a \
                 firewall or a proxy stands between them, check its limits on size.",
            )
    })
}

fn slow_links(cluster: &Cluster<'_>) -> Option<Finding> {
    let timeout_ms = cluster.reporting().map(|facts| facts.election_timeout_ms).filter(|ms| *ms > 0).min()?;
    let (from, link) = cluster.links().max_by_key(|(_, link)| link.round_trip_us)?;
    let (round_trip_ms, ends) = (link.round_trip_us / 1000, [cluster.name(from), cluster.name(link.to)]);
    (round_trip_ms * ROUND_TRIPS_PER_TIMEOUT > timeout_ms).then(|| {
        warning("link-slow", format!("The link from {} to {} is slow", ends[0], ends[1]))
            .because(format!(
                "The quickest of three round trips took {round_trip_ms} ms; the election timeout is {timeout_ms} ms."
            ))
            .so("Writes may wait for it, and leaders may change without need.")
            .remedy(format!(
                "Fix the network, or start all members with --heartbeat-interval={0} --election-timeout={1}.",
                round_trip_ms * 3 / 2,
                round_trip_ms * 3 / 2 * ROUND_TRIPS_PER_TIMEOUT
            ))
    })
}

/// The clock in the middle counts as right.
fn clocks(cluster: &Cluster<'_>, findings: &mut Vec<Finding>) {
    let measured = |link: &&LinkFacts| link.round_trip_us > 0;
    let Some(observer) = cluster.reporting().max_by_key(|facts| facts.links.iter().filter(measured).count()) else {
        return;
    };
    let of_link = |link: &LinkFacts| (link.clock_ahead_ms, link.to, link.round_trip_us / 1000);
    let mut clocks: Vec<_> = observer.links.iter().filter(measured).map(of_link).chain([(0, observer.id, 0)]).collect();
    clocks.sort_unstable();
    let (middle_ms, middle, middle_error_ms) = clocks[clocks.len() / 2];
    for (ahead_ms, id, error_ms) in clocks {
        let off_ms = ahead_ms.saturating_sub(middle_ms);
        if off_ms.saturating_abs() > CLOCK_DIFFERENCE_MS_MAX + (error_ms + middle_error_ms) / 2 {
            let side = if off_ms > 0 { "ahead of" } else { "behind" };
            let finding = warning("clock", format!("The clock of {} differs", cluster.name(id)))
                .because(format!("It is {} {side} that of {}.", span(off_ms), cluster.name(middle)))
                .so("Tokens and certificates may be refused, and the times in logs and in the archive are wrong.")
                .remedy("Synchronise the clocks of these machines, for example with chrony or systemd-timesyncd.");
            findings.push(finding.of(id));
        }
    }
}

//! Checks whether the cluster does its job: writes, linearizable reads, client URLs and tokens. These findings need no
//! known cause, so a cluster with an unknown fault does not look healthy.

use proto::etcdserverpb::Member;
use proto::quoratepb::{Attempt, ClusterFacts, Diagnosis, FailedEndpoint, Finding};

use crate::attempts::SLOW_MS;
use crate::cluster::{Cluster, Request};
use crate::facts::EndpointCheck;
use crate::finding::{Parts, critical, shown, span, warning};
use crate::network::handshake_advice;

const FIND_THE_CAUSE: &str = "Fix the causes that other findings name. If there are none, check the disks, the CPU load and \
                              the network of these members and of the leader, and read their logs.";

pub(crate) fn check(cluster: &Cluster<'_>, findings: &mut Vec<Finding>) {
    if cluster.leader.is_none() {
        return;
    }
    findings.extend([Request::Write, Request::Read].into_iter().filter_map(|request| failing(cluster, request)));
    findings.extend(slow(cluster));
    findings.extend(cluster.endpoint_checks.iter().filter_map(|check| unusable_url(cluster, check)));
    findings.extend(cluster.endpoint_checks.iter().filter_map(|check| former_member(cluster, check)));
    findings.extend(refused_tokens(cluster));
}

/// The attempts of this request, except at members that already have a finding which says that they can't serve.
fn attempts<'a>(cluster: &Cluster<'a>, request: Request) -> impl Iterator<Item = (u64, &'a Attempt)> {
    let is_stalled = |id: u64| cluster.integrity_of(id).is_some_and(|facts| facts.stalled);
    cluster.attempts(request).filter(move |(id, _)| cluster.is_up(*id) && !is_stalled(*id))
}

fn failing(cluster: &Cluster<'_>, request: Request) -> Option<Finding> {
    let failed: Vec<_> = attempts(cluster, request).filter(|(_, attempt)| attempt.has_failed()).collect();
    let (first, attempt) = *failed.first()?;
    let names = cluster.names(failed.iter().map(|(id, _)| *id));
    let (finding, what, consequence) = match request {
        Request::Write => (
            critical("writes-fail", format!("Writes fail at {names}")),
            "A write that changes nothing",
            "Clients there can't write or log in.",
        ),
        Request::Read => (
            critical("reads-fail", format!("Linearizable reads fail at {names}")),
            "A read",
            "Clients there can read only with --consistency=s, and may get old data.",
        ),
    };
    let evidence = format!("{what} has failed at {}: {}.", cluster.name(first), shown(attempt.error.as_bytes()));
    let finding = Finding { critical: failed.iter().any(|(id, _)| cluster.is_voter(*id)), ..finding };
    Some(finding.because(evidence).so(consequence).remedy(FIND_THE_CAUSE).of_all(failed.iter().map(|(id, _)| *id)))
}

fn slow(cluster: &Cluster<'_>) -> Option<Finding> {
    let limit_ms = cluster.reporting().map(|facts| facts.election_timeout_ms).fold(SLOW_MS, i64::max);
    let of_kind = |request, noun| attempts(cluster, request).map(move |(id, attempt)| (attempt.took_ms, id, noun));
    let all = of_kind(Request::Write, "write").chain(of_kind(Request::Read, "linearizable read"));
    let slow: Vec<_> = all.filter(|(took_ms, ..)| *took_ms > limit_ms).collect();
    let (took_ms, id, noun) = *slow.iter().max()?;
    let names = cluster.names(slow.iter().map(|(_, id, _)| *id));
    let finding = warning("requests-slow", format!("Requests are slow at {names}"))
        .because(format!("A small {noun} took {} at {}.", span(took_ms), cluster.name(id)))
        .so("Clients may time out, and lose their leases and locks.");
    Some(finding.remedy(FIND_THE_CAUSE).of_all(slow.iter().map(|(_, id, _)| *id)))
}

/// The diagnosis if no member has reported anything because logins time out.
pub(crate) fn without_login(facts: &ClusterFacts) -> Option<Diagnosis> {
    let finding = facts.failed_endpoints.iter().find_map(late_login).filter(|_| facts.facts.is_empty())?;
    let unchecked = vec!["everything else (that needs a login)".to_owned()];
    Some(Diagnosis { findings: vec![finding], unchecked, ..Diagnosis::default() })
}

pub(crate) fn late_login(FailedEndpoint { endpoint, error, login_timed_out }: &FailedEndpoint) -> Option<Finding> {
    login_timed_out.then(|| {
        critical("writes-fail", format!("Logins time out at {}", shown(endpoint.as_bytes())))
            .because(format!("From here, {}.", shown(error.as_bytes())))
            .so("A login waits for the cluster as a write does, so clients there can't write or log in.")
            .remedy("Check the disks, the CPU load and the network of the members, and read their logs.")
    })
}

fn unusable_url(cluster: &Cluster<'_>, check: &EndpointCheck) -> Option<Finding> {
    let name = cluster.name(check.member_id);
    (!check.error.is_empty() && cluster.is_up(check.member_id)).then(|| {
        warning("client-url-unusable", format!("{name} cannot be used at {}", shown(check.endpoint.as_bytes())))
            .because(format!("It runs, and advertises this URL. From here: {}", shown(check.error.as_bytes())))
            .so("Commands with --cluster, and clients that ask for the members, can't use it.")
            .remedy(format!(
                "Check its --advertise-client-urls and --listen-client-urls, its certificate, the name and the firewall.{} If \
                 only this machine is outside the clients' network, run the check from there.",
                handshake_advice([&check.endpoint])
            ))
            .of(check.member_id)
    })
}

/// A member that is cut off does not learn of its removal. No rule about members sees it, but its clients still fail.
fn former_member(cluster: &Cluster<'_>, check: &EndpointCheck) -> Option<Finding> {
    let is_listed = cluster.members.iter().any(|member| member.id == check.member_id);
    let failed = [&check.write, &check.read].into_iter().flatten().find(|attempt| attempt.has_failed())?;
    (!is_listed && !cluster.members.is_empty() && cluster.split_endpoints.is_empty()).then(|| {
        warning(
            "endpoint-unreachable",
            format!("The endpoint {} is no longer a member", shown(check.endpoint.as_bytes())),
        )
        .because(format!(
            "The others don't list {:x}. A request there: {}.",
            check.member_id,
            shown(failed.error.as_bytes())
        ))
        .so("Clients that have only this endpoint fail.")
        .remedy("Give clients the endpoints of the members, and check the network of that machine.")
    })
}

fn refused_tokens(cluster: &Cluster<'_>) -> Option<Finding> {
    let refusing = cluster.endpoint_checks.iter().filter(|check| !check.refused_issuer_ids.is_empty());
    let worst = refusing.max_by_key(|check| check.refused_issuer_ids.len())?;
    let name = cluster.name(worst.member_id);
    let issuers = cluster.names(worst.refused_issuer_ids.iter().copied());
    let finding = critical("token-refused", format!("{name} refuses the tokens of {issuers}"))
        .because("A token from a login there was invalid a moment later.")
        .so("Clients that use several members fail now and then with \"invalid auth token\".")
        .remedy("Give all members the same --auth-token, with the same key files, and synchronise their clocks.");
    Some(finding.of(worst.member_id))
}

/// The running members at which no write or no read was tried.
pub(crate) fn untried<'a>(cluster: &'a Cluster<'_>) -> impl Iterator<Item = &'a Member> {
    cluster.members.iter().filter(|member| {
        let was_tried = |request| cluster.attempts(request).any(|(tried, _)| tried == member.id);
        cluster.is_up(member.id) && !(was_tried(Request::Write) && was_tried(Request::Read))
    })
}

/// A sentence about the members at which nothing was tried.
pub(crate) fn unchecked(cluster: &Cluster<'_>) -> Option<String> {
    let names = cluster.names(untried(cluster).map(|member| member.id));
    (cluster.leader.is_some() && !names.is_empty()).then(|| format!("on {names}: whether writes and reads work"))
}

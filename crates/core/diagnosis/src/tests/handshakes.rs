//! With TLS, a link that loses large packets lets no new connection through.

use super::*;

/// The leader is still connected with the others, but no new connection to it or from it opens.
fn stall_handshakes(cluster: &mut ClusterFacts, drops_large_packets: bool) {
    for facts in &mut cluster.facts {
        for link in facts.links.iter_mut().filter(|link| facts.id == 10 || link.to == 10) {
            let error = "no response".to_owned();
            *link =
                LinkFacts { to: link.to, error, has_old_connection: true, drops_large_packets, ..LinkFacts::default() };
        }
    }
}

#[test]
fn lost_large_packets_are_the_only_finding_whoever_tells_its_facts() {
    for silent in [None, Some(10), Some(11)] {
        let titles = after(|cluster| {
            stall_handshakes(cluster, true);
            cluster.facts.retain(|facts| Some(facts.id) != silent);
        });
        assert_eq!(titles, ["Large packets are lost between members"], "without the facts of {silent:?}");
    }
}

#[test]
fn without_a_proof_the_advice_names_the_mtu_if_there_is_tls() {
    let faults: [fn(&mut ClusterFacts, String); 5] = [
        |cluster, _| stall_handshakes(cluster, false),
        |cluster, _| cluster.facts.iter_mut().for_each(|facts| facts.leader = 0),
        |cluster, _| cluster.facts[1].leader = 0,
        |cluster, endpoint| cluster.trials.push(EndpointCheck { endpoint, error: "late".into(), ..check(11) }),
        |cluster, endpoint| cluster.failed_endpoints.push(FailedEndpoint { endpoint, ..FailedEndpoint::default() }),
    ];
    for (fault, scheme) in faults.iter().flat_map(|fault| [(fault, "http"), (fault, "https")]) {
        let (mut cluster, url) = (healthy(), format!("{scheme}://host:1"));
        cluster.members.iter_mut().for_each(|member| member.peer_urls.push(url.clone()));
        fault(&mut cluster, url);
        let findings = diagnose(&cluster).findings;
        assert_eq!(findings[0].remedy.contains("MTU"), scheme == "https", "{findings:?}");
    }
}

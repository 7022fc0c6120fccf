//! One cause gives one finding.

use super::*;

/// Whatever clients can notice at a member.
fn suffer(facts: &mut MemberFacts) {
    (facts.write, facts.read) = (failed(), failed());
    facts.write_latency = Some(LatencyFacts { slow_seconds: 15, ..LatencyFacts::default() });
    let kinds = [episode::Kind::Stall, episode::Kind::FailedRenewal];
    facts.episodes.extend(kinds.map(|kind| Episode { kind: kind as i32, length_ms: 7000, ..Episode::default() }));
}

fn hang(facts: &mut MemberFacts) {
    facts.disk = Some(DiskFacts { stalled_ms: 9000, ..DiskFacts::default() });
}

fn cut_off(cluster: &mut ClusterFacts) {
    break_links(cluster, |from, to| from == 11 || to == 11);
    cluster.facts[1].leader = 0;
    suffer(&mut cluster.facts[1]);
}

#[test]
fn the_cause_lists_its_symptoms_and_takes_their_level() {
    let mut cluster = healthy();
    cluster.facts[1].disk = Some(DiskFacts { syncs: 3, slow_syncs: 3, ..DiskFacts::default() });
    cluster.facts[1].applied_index = 5;
    suffer(&mut cluster.facts[1]);
    let [finding] = &diagnose(&cluster).findings[..] else { panic!("{:?}", diagnose(&cluster)) };
    assert_eq!((finding.title.as_str(), finding.critical), ("The disk of m1 is slow", true));
    let symptoms = "m1 is behind; Writes fail at m1; Linearizable reads fail at m1; Renewals of leases fail at m1; Calls of \
                    clients take long at m1; Writes have stood still at m1.";
    assert!(finding.consequence.ends_with(symptoms), "{finding:?}");
}

#[test]
fn a_disk_explains_other_members_only_if_they_depend_on_it() {
    let with = |hanging: &[usize]| {
        after(|cluster| {
            hanging.iter().for_each(|member| hang(&mut cluster.facts[*member]));
            cluster.facts.iter_mut().for_each(suffer);
        })
    };
    assert_eq!(with(&[0]), ["The disk of m0 hangs"]);
    assert_eq!(with(&[1, 2]), ["The disk of m1 hangs", "The disk of m2 hangs"]);
    assert_eq!(with(&[1]), ["The disk of m1 hangs", "Writes fail at m0, m1, m2"]);
}

#[test]
fn a_member_that_is_cut_off_or_overruled_has_one_finding() {
    assert_eq!(after(cut_off), ["m1 is cut off from the leader"]);
    let overruled = after(|cluster| {
        let integrity = IntegrityFacts { id: 11, outvoted_ids: vec![11], overruled: true, ..Default::default() };
        cluster.facts[1].integrity = Some(integrity);
        suffer(&mut cluster.facts[1]);
    });
    assert_eq!(overruled, ["The data of m1 differs from that of the majority"]);
}

#[test]
fn only_an_invalid_peer_certificate_explains_its_refusal() {
    let with = |flag: &str, not_after_ms| {
        after(|cluster| {
            cut_off(cluster);
            let links = cluster.facts.iter_mut().flat_map(|facts| &mut facts.links);
            links.filter(|link| link.to == 11).for_each(|link| link.set_cause(link_facts::Cause::OtherCertificate));
            let (flag, path, not_before_ms) = (flag.into(), "a.pem".into(), -300 * DAY_MS);
            let file = CertificateFacts { flag, path, not_before_ms, not_after_ms, ..CertificateFacts::default() };
            cluster.facts[1].certificates.push(file);
        })
    };
    let refusal = "The peer certificate of m1 is refused by m0, m2";
    assert_eq!(with("--peer-cert-file", -1), ["The certificate a.pem has ended"]);
    assert_eq!(with("--cert-file", -1), [refusal, "The certificate a.pem has ended"]);
    assert_eq!(with("--peer-cert-file", 3 * DAY_MS), [refusal, "The certificate a.pem ends in 3 days"]);
}

#[test]
fn connections_that_fail_alike_are_one_finding() {
    let without_dns = |cluster: &mut ClusterFacts| {
        for link in cluster.facts.iter_mut().flat_map(|facts| &mut facts.links) {
            link.error = format!("dial tcp: lookup host{}: no such host", link.to);
        }
        cluster.facts[1].episodes =
            vec![Episode { kind: episode::Kind::FailedRenewal as i32, length_ms: 7000, ..Episode::default() }];
    };
    assert_eq!(after(without_dns), ["m1, m2 cannot connect to m0"]);
    let seen_from_the_leader = after(|cluster| {
        without_dns(cluster);
        cluster.facts.truncate(1);
    });
    assert_eq!(seen_from_the_leader, ["m1 cannot be reached"]);
    let unrelated = after(|cluster| {
        cluster.facts[0].links[0].error = "http://m1: connection refused".into();
        cluster.facts[0].links[1].error = "http://m2: no route to host".into();
    });
    assert_eq!(unrelated, ["m0 cannot connect to m1", "m0 cannot connect to m2"]);
}

#[test]
fn a_fault_of_the_past_hides_nothing_that_goes_on() {
    let titles = after(|cluster| {
        cluster.facts[1].episodes = vec![Episode { kind: episode::Kind::Pause as i32, ..Episode::default() }];
        suffer(&mut cluster.facts[1]);
    });
    assert_eq!(titles, ["Writes fail at m1", "The process of m1 did not run for seconds"]);
}

#[test]
fn a_machine_that_runs_another_cluster_is_blamed_only_by_a_cluster_that_works() {
    let with = |down: &[u64], error: &str| {
        after(|cluster| {
            down.iter().for_each(|id| kill(cluster, *id));
            let links = cluster.facts.iter_mut().flat_map(|facts| &mut facts.links);
            links.filter(|link| down.contains(&link.to)).for_each(|link| error.clone_into(&mut link.error));
            cluster.facts[0].conflicts = Some(ConflictFacts { strangers: "it is called".into(), ..Default::default() });
        })
    };
    let undecided = "Another cluster expects one of its members at the address of m0";
    assert_eq!(with(&[12], proto::states::OTHER_CLUSTER), ["The data of another cluster is in use on m2"]);
    assert_eq!(with(&[12], "refused")[..2], [undecided, "m2 cannot be reached"]);
    assert_eq!(with(&[11, 12], proto::states::OTHER_CLUSTER)[..2], [undecided, "m1 cannot be reached"]);
}

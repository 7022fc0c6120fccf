use proto::etcdserverpb::{AlarmMember, AlarmType, Member, ResponseHeader, StatusResponse};
use proto::quoratepb::member_facts::Detail;
use proto::quoratepb::*;

use super::{diagnose, facts, shell_word};

const DAY_MS: i64 = 86_400_000;

/// Members 10, 11 and 12, which are called m0, m1 and m2. The first one leads.
fn healthy() -> ClusterFacts {
    let ids = 10..13;
    let member = |id: u64| Member { id, name: format!("m{}", id - 10), ..Member::default() };
    let link = |to| LinkFacts { to, round_trip_us: 500, ..LinkFacts::default() };
    let store =
        StoreFacts { revision: 77, file_bytes: 100, used_bytes: 100, quota_bytes: 1000, ..StoreFacts::default() };
    let facts = |id| MemberFacts {
        id,
        detail: Detail::All as i32,
        version: "3.7.5".into(),
        quorate_version: "0.1.0".into(),
        leader: 10,
        applied_index: 90,
        overdue_index: 80,
        election_timeout_ms: 1000,
        links: ids.clone().filter(|to| *to != id).map(link).collect(),
        store: Some(store.clone()),
        settings: vec![Setting { name: "max-txn-ops".into(), value: "128".into() }],
        ..MemberFacts::default()
    };
    ClusterFacts {
        members: ids.clone().map(member).collect(),
        members_index: 90,
        failed_endpoints: Vec::new(),
        facts: ids.clone().map(facts).collect(),
    }
}

fn break_links(cluster: &mut ClusterFacts, is_broken: impl Fn(u64, u64) -> bool) {
    for facts in &mut cluster.facts {
        for link in facts.links.iter_mut().filter(|link| is_broken(facts.id, link.to)) {
            *link = LinkFacts { to: link.to, error: "refused".into(), ..LinkFacts::default() };
        }
    }
}

fn kill(cluster: &mut ClusterFacts, id: u64) {
    cluster.facts.retain(|facts| facts.id != id);
    break_links(cluster, |_, to| to == id);
}

fn fill(cluster: &mut ClusterFacts, file_bytes: i64, history_bytes: i64) {
    let row = |prefix: &'static str| PrefixUsage { prefix: prefix.into(), history_bytes, ..PrefixUsage::default() };
    for store in cluster.facts.iter_mut().filter_map(|facts| facts.store.as_mut()) {
        (store.file_bytes, store.used_bytes, store.history) = (file_bytes, file_bytes, vec![row(""), row("/hot/")]);
    }
}

fn raise(cluster: &mut ClusterFacts, alarm: AlarmType) {
    cluster.facts.iter_mut().for_each(|facts| facts.alarms.push(AlarmMember { member_id: 11, alarm: alarm as i32 }));
}

/// The titles after a change, each followed by its commands.
fn after(change: impl FnOnce(&mut ClusterFacts)) -> Vec<String> {
    let mut cluster = healthy();
    change(&mut cluster);
    let findings = diagnose(&cluster).findings;
    for finding in &findings {
        assert!(
            [&finding.evidence, &finding.consequence, &finding.remedy].iter().all(|part| !part.is_empty()),
            "{finding:?}"
        );
    }
    findings.into_iter().flat_map(|finding| [finding.title].into_iter().chain(finding.commands)).collect()
}

#[test]
fn a_healthy_cluster_has_no_finding_and_a_margin() {
    let expected = Diagnosis { leader: 10, voters: 3, voters_up: 3, failures_tolerated: 1, ..Diagnosis::default() };
    assert_eq!(diagnose(&healthy()), expected);
}

#[test]
fn down_cut_off_one_way_and_behind_are_told_apart() {
    assert_eq!(after(|cluster| kill(cluster, 11)), ["m1 cannot be reached", "etcdctl member remove b"]);
    let cut_off = |cluster: &mut ClusterFacts| {
        break_links(cluster, |from, to| from == 11 || to == 11);
        cluster.facts[1].leader = 0;
        cluster.facts[1].applied_index = 5;
        assert_eq!(diagnose(cluster).failures_tolerated, 0);
    };
    assert_eq!(after(cut_off), ["m1 is cut off from the leader"]);
    assert_eq!(after(|cluster| break_links(cluster, |from, to| (from, to) == (12, 11))), ["m2 cannot connect to m1"]);
    assert_eq!(after(|cluster| cluster.facts[2].applied_index = 79), ["m2 is behind"]);
    assert_eq!(after(|cluster| cluster.facts[2].applied_index = 80), [""; 0]);
}

#[test]
fn without_a_majority_no_command_is_offered_that_needs_one() {
    for leader in [0, 10, 11] {
        let titles = after(|cluster| {
            [11, 12].into_iter().for_each(|id| kill(cluster, id));
            cluster.facts[0].leader = leader;
            fill(cluster, 990, 900);
            [AlarmType::Nospace, AlarmType::Corrupt].into_iter().for_each(|alarm| raise(cluster, alarm));
        });
        assert_eq!(titles[0].contains("no leader"), leader != 10);
        assert!(titles.len() >= 4 && !titles.iter().any(|text| text.starts_with("etcdctl")), "{titles:?}");
    }
}

#[test]
fn the_remedy_for_space_depends_on_what_fills_it() {
    let full = |file_bytes, history_bytes| {
        after(|cluster| {
            fill(cluster, file_bytes, history_bytes);
            raise(cluster, AlarmType::Nospace);
        })
        .split_off(1)
    };
    assert_eq!(
        full(990, 900),
        ["etcdctl compaction --physical 77", "etcdctl defrag --cluster", "etcdctl alarm disarm"]
    );
    assert_eq!(full(990, 10), ["etcdctl usage --depth 2"]);
    let mostly_used = after(|cluster| {
        fill(cluster, 1200, 0);
        cluster.facts.iter_mut().flat_map(|facts| &mut facts.store).for_each(|store| store.used_bytes = 900);
    });
    assert_eq!(mostly_used[1..], ["etcdctl usage --depth 2"]);
    assert_eq!(full(300, 10), ["etcdctl alarm disarm"]);
    assert_eq!(after(|cluster| fill(cluster, 810, 10))[0], "The database takes 81 % of its quota");
    assert_eq!(after(|cluster| fill(cluster, 400, 250))[0], "Nothing compacts the history");
    assert_eq!(after(|cluster| fill(cluster, 400, 249)), [""; 0]);
}

#[test]
fn the_clock_that_differs_from_most_is_named_whoever_has_measured() {
    for wrong in 10..13 {
        let titles = after(|cluster| {
            for facts in &mut cluster.facts {
                let (ahead, own) = (|id| i64::from(id == wrong) * 5000, facts.id);
                facts.links.iter_mut().for_each(|link| link.clock_ahead_ms = ahead(link.to) - ahead(own));
            }
        });
        assert_eq!(titles, [format!("The clock of m{} differs", wrong - 10)]);
    }
}

#[test]
fn a_certificate_counts_by_its_time_left_and_its_lifetime() {
    let level = |age_ms: i64, left_ms| {
        let mut cluster = healthy();
        let file = CertificateFacts { not_before_ms: -age_ms, not_after_ms: left_ms, ..CertificateFacts::default() };
        cluster.facts[0].certificates = vec![file.clone(), file];
        diagnose(&cluster).findings.iter().map(|finding| finding.critical).collect::<Vec<_>>()
    };
    assert_eq!([31, 29, 6, -1].map(|days| level(300 * DAY_MS, days * DAY_MS)), [&[][..], &[false], &[true], &[true]]);
    assert_eq!([level(DAY_MS / 2, DAY_MS / 2), level(DAY_MS / 2, DAY_MS / 10)], [&[][..], &[true]]);
}

#[test]
fn differences_name_who_has_what() {
    let mut cluster = healthy();
    (cluster.facts[1].settings[0].value, cluster.facts[2].version) = ("9".into(), "3.6.1".into());
    let evidence: Vec<_> = diagnose(&cluster).findings.into_iter().map(|finding| finding.evidence).collect();
    assert_eq!(evidence, ["3.6 on m2; 3.7 on m0, m1.", "128 on m0, m2; 9 on m1."]);
}

#[test]
fn a_status_gives_alarms_and_what_it_lacks_is_said() {
    let mut cluster = ClusterFacts { facts: Vec::new(), ..healthy() };
    for member_id in 10..13 {
        let header = Some(ResponseHeader { member_id, ..ResponseHeader::default() });
        let errors = vec!["memberID:11 alarm:CORRUPT ".to_owned(), "other".to_owned()];
        let status = StatusResponse { header, leader: 10, errors, ..StatusResponse::default() };
        facts::add(&mut cluster, facts::of_status(&status, "it runs etcd"));
    }
    let diagnosis = diagnose(&cluster);
    assert_eq!(diagnosis.findings[0].commands, ["etcdctl member remove b", "etcdctl alarm disarm"]);
    assert!(
        matches!(&diagnosis.unchecked[..], [gap] if gap.starts_with("on m0, m1, m2: disks") && gap.ends_with("(it runs etcd)"))
    );
    facts::merge(&mut cluster, healthy());
    assert_eq!(diagnose(&cluster), diagnose(&healthy()));
}

#[test]
fn names_stay_text_and_can_be_removed() {
    let mut cluster = healthy();
    fill(&mut cluster, 900, 800);
    cluster.facts[0].shortages.push(Shortage { cause: 0, name: "ann\n\x1b[2J".into() });
    let text = |cluster: &ClusterFacts| format!("{:?}", diagnose(cluster).findings);
    assert!(text(&cluster).contains("under /hot/") && text(&cluster).contains(r"ann\\n\\x1b[2J"), "{}", text(&cluster));
    facts::remove_private(&mut cluster);
    assert!(
        !text(&cluster).contains("hot") && !text(&cluster).contains("ann") && text(&cluster).contains("caller-limited")
    );
    assert_eq!(
        [&b"a/b"[..], b"", b"it's $x", b"a\n'"].map(shell_word),
        ["a/b", "''", r"'it'\''s $x'", r"$'a\x0a\x27'"]
    );
}

#[test]
fn client_urls_must_answer_and_differ() {
    let fails = |cluster: &mut ClusterFacts| {
        cluster.members[1].client_urls = vec!["http://b:2379".into()];
        cluster.failed_endpoints.push(FailedEndpoint { endpoint: "b:2379".into(), error: "refused".into() });
    };
    assert_eq!(after(fails), ["The endpoint b:2379 does not answer"]);
    let is_down = |cluster: &mut ClusterFacts| {
        fails(cluster);
        kill(cluster, 11);
    };
    assert_eq!(after(is_down), after(|cluster| kill(cluster, 11)));
    let shared = after(|cluster| {
        cluster.members.iter_mut().for_each(|member| member.client_urls = vec!["http://localhost:2379".into()])
    });
    assert_eq!(shared, ["Members advertise the same client URL"]);
}

#[test]
fn what_is_not_known_is_not_taken_for_fine() {
    let unreadable = CertificateFacts { path: "a.pem".into(), error: "gone".into(), ..CertificateFacts::default() };
    assert_eq!(
        after(|cluster| cluster.facts[0].certificates.push(unreadable)),
        ["The certificate a.pem cannot be read"]
    );
    let mut cluster = healthy();
    fill(&mut cluster, 990, 0);
    cluster.facts.iter_mut().flat_map(|facts| &mut facts.store).for_each(|store| store.history.clear());
    let finding = &diagnose(&cluster).findings[0];
    assert_eq!(finding.commands, ["etcdctl compaction --physical 77", "etcdctl defrag --cluster"]);
    assert!(finding.remedy.contains("raise --quota-backend-bytes"), "{finding:?}");
}

#[test]
fn a_corrupt_learner_can_go_even_beside_a_single_voter() {
    let advice = after(|cluster| {
        cluster.members.truncate(2);
        cluster.members[1].is_learner = true;
        raise(cluster, AlarmType::Corrupt);
    });
    assert_eq!(advice[1..3], ["etcdctl member remove b", "etcdctl alarm disarm"]);
}

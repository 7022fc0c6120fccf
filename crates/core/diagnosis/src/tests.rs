use autopilot::readiness::Unchecked;
use proto::etcdserverpb::{AlarmMember, AlarmType, Member, ResponseHeader, StatusResponse};
use proto::quoratepb::member_facts::Detail;
use proto::quoratepb::*;
use proto::quoratepb::{ClusterFacts, Episode, IntegrityFacts, LinkFacts, MemberFacts, episode, link_facts};
use std::assert_matches;

use super::facts::EndpointCheck;
use super::{diagnose, facts, shell_word};

mod causes;
mod clients;
mod handshakes;
mod setup;

const STRICT: Unchecked<'_> = Unchecked::Refuse("");
const DAY_MS: i64 = 86_400_000;

/// Members 10, 11 and 12, which are called m0, m1 and m2. The first one leads.
fn healthy() -> ClusterFacts {
    healthy_with(10..13)
}

fn healthy_with(ids: std::ops::Range<u64>) -> ClusterFacts {
    let member = |id: u64| Member { id, name: format!("m{}", id - 10), ..Member::default() };
    let link = |to| LinkFacts { to, round_trip_us: 500, carries_largest_write: true, ..LinkFacts::default() };
    let store =
        StoreFacts { revision: 77, file_bytes: 100, used_bytes: 100, quota_bytes: 1000, ..StoreFacts::default() };
    let facts = |id| MemberFacts {
        id,
        detail: Detail::All as i32,
        has_parsed_start_files: true,
        version: "3.7.5".into(),
        quorate_version: "0.1.0".into(),
        leader: 10,
        applied_index: 90,
        overdue_index: 80,
        election_timeout_ms: 1000,
        write: Some(Attempt::default()),
        read: Some(Attempt::default()),
        links: ids.clone().filter(|to| *to != id).map(link).collect(),
        store: Some(store.clone()),
        settings: vec![Setting { name: "max-txn-ops".into(), value: "128".into() }],
        ..MemberFacts::default()
    };
    ClusterFacts {
        members: ids.clone().map(member).collect(),
        members_index: 90,
        facts: ids.clone().map(facts).collect(),
        ..ClusterFacts::default()
    }
}

#[test]
fn a_stop_is_refused_if_a_check_is_missing() {
    let refusal = |change: fn(&mut ClusterFacts)| {
        let mut cluster = healthy();
        change(&mut cluster);
        autopilot::readiness::can_stop(&crate::readiness(&cluster), 11, STRICT).require_safe().unwrap_err()
    };
    assert!(refusal(|cluster| cluster.facts[1].has_parsed_start_files = false).contains("next start of m1."));
    assert!(refusal(|cluster| cluster.facts[0].links[1].carries_largest_write = false).contains("between m0, m2."));
}

#[test]
fn an_archive_that_lacks_writes_is_critical_for_everybody_who_asks() {
    use proto::calls::{ARCHIVE_LACKS_V2_KEYS, ARCHIVE_LEFT_BEHIND, ARCHIVE_NOT_SHARED};
    let status = |writing, error: &str| {
        Some(ArchiveStatusResponse { enabled: true, writing, error: error.into(), ..Default::default() })
    };
    for (error, title) in [
        (ARCHIVE_LACKS_V2_KEYS, "The archive lacks the keys of the v2 API"),
        (ARCHIVE_NOT_SHARED, "The members don't share the archive"),
        (ARCHIVE_LEFT_BEHIND, "The archive fails"),
    ] {
        let titles = after(|cluster| {
            cluster.facts[1].archive = status(true, error);
            facts::remove_private(cluster);
        });
        assert_eq!(titles, [title]);
    }
    let fails_with_m1_cut_off = |of_m0| {
        let titles = after(|cluster| {
            (cluster.facts[1].leader, cluster.facts[1].archive) = (0, status(true, ARCHIVE_LEFT_BEHIND));
            cluster.facts[0].archive = of_m0;
        });
        titles.iter().any(|title| title.contains("archive"))
    };
    assert_eq!([None, status(true, "")].map(fails_with_m1_cut_off), [true, false]);
}

#[test]
fn a_member_that_could_connect_only_with_a_minority_must_not_stop() {
    let mut cluster = healthy_with(10..15);
    break_links(&mut cluster, |from, to| (from < 13) != (to < 13));
    let links = cluster.facts.iter_mut().flat_map(|facts| &mut facts.links);
    links.for_each(|link| link.has_old_connection = link.has_failed());
    let rows = crate::readiness(&cluster);
    let has_obstacle = Vec::from_iter(rows.iter().map(|row| row.start_obstacle.contains("open already")));
    assert_eq!(has_obstacle, [false, false, false, true, true]);
}

fn break_links(cluster: &mut ClusterFacts, is_broken: impl Fn(u64, u64) -> bool) {
    for facts in &mut cluster.facts {
        for link in facts.links.iter_mut().filter(|link| is_broken(facts.id, link.to)) {
            *link = LinkFacts {
                to: link.to,
                error: "refused".into(),
                cause: proto::quoratepb::link_facts::Cause::Refused as i32,
                ..LinkFacts::default()
            };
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
fn a_member_that_has_skipped_its_probes_is_no_part_of_the_margin() {
    let mut cluster = healthy();
    (cluster.facts[1].write, cluster.facts[1].read) = (None, None);
    assert_eq!(diagnose(&cluster).failures_tolerated, 0);
    assert!(!autopilot::readiness::can_stop(&crate::readiness(&cluster), 12, STRICT).is_safe());
}

#[test]
fn down_cut_off_one_way_and_behind_are_told_apart() {
    assert_eq!(after(|cluster| kill(cluster, 11)), ["m1 cannot be reached", "etcdctl endpoint health --cluster"]);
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
    let thinned = after(|cluster| {
        fill(cluster, 990, 0);
        let total = PrefixUsage { keys: 1, bytes: 300, ..PrefixUsage::default() };
        cluster
            .facts
            .iter_mut()
            .flat_map(|facts| &mut facts.store)
            .for_each(|store| store.history = vec![total.clone()]);
    });
    assert_eq!(thinned[1..], ["etcdctl defrag --cluster"]);
    assert_eq!(full(300, 10), ["etcdctl alarm disarm"]);
    assert_eq!(after(|cluster| fill(cluster, 810, 10))[0], "The database takes 81 % of its quota");
    assert_eq!(after(|cluster| fill(cluster, 400, 250))[0], "Nothing compacts the history");
    assert_eq!(after(|cluster| fill(cluster, 400, 249)), [""; 0]);
}

#[test]
fn free_pages_count_only_where_the_quota_counts_them() {
    const MIB: i64 = 1 << 20;
    let compacted = |change: fn(&mut MemberFacts)| {
        after(|cluster| {
            fill(cluster, 95 * MIB, 0);
            for facts in &mut cluster.facts {
                facts.store.iter_mut().for_each(|store| (store.used_bytes, store.quota_bytes) = (30 * MIB, 100 * MIB));
                change(facts);
            }
        })
    };
    let low = "The database takes 95 % of its quota".to_owned();
    assert_eq!(compacted(|_| {}), [""; 0]);
    assert!(compacted(|facts| facts.quorate_version.clear()).contains(&low));
    let on_full_disk = |facts: &mut MemberFacts| {
        facts.disk = Some(proto::quoratepb::DiskFacts { path: "/data".into(), free_bytes: MIB, ..Default::default() });
    };
    assert!(compacted(on_full_disk).contains(&low));
    let with_alarm =
        |facts: &mut MemberFacts| facts.alarms.push(AlarmMember { member_id: 11, alarm: AlarmType::Nospace as i32 });
    assert_eq!(compacted(with_alarm)[1..], ["etcdctl alarm disarm"]);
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
    assert_eq!(diagnosis.findings[0].commands, ["etcdctl endpoint hashkv --cluster"]);
    assert_eq!(diagnosis.unchecked[1], "on m0, m1, m2: whether writes and reads work");
    assert_matches!(&diagnosis.unchecked[..], [gap, _] if gap.starts_with("on m0, m1, m2: disks") && gap.ends_with("(it runs etcd)"));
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
        cluster.failed_endpoints.push(FailedEndpoint {
            endpoint: "b:2379".into(),
            error: "refused".into(),
            login_timed_out: false,
        });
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
        ["The certificate a.pem cannot be used"]
    );
    let mut cluster = healthy();
    fill(&mut cluster, 990, 0);
    cluster.facts.iter_mut().flat_map(|facts| &mut facts.store).for_each(|store| store.history.clear());
    let finding = &diagnose(&cluster).findings[0];
    assert_eq!(finding.commands, ["etcdctl compaction --physical 77", "etcdctl defrag --cluster"]);
    assert!(finding.remedy.contains("raise --quota-backend-bytes"), "{finding:?}");
}

fn failed() -> Option<Attempt> {
    Some(Attempt { error: "late".into(), took_ms: 0 })
}

fn check(member_id: u64) -> EndpointCheck {
    EndpointCheck { member_id, endpoint: format!("e{member_id}"), revision: 77, ..EndpointCheck::default() }
}

#[test]
fn a_request_that_fails_or_is_slow_is_a_finding_without_any_cause() {
    assert_eq!(after(|cluster| cluster.facts[1].write = failed()), ["Writes fail at m1"]);
    assert_eq!(
        after(|cluster| cluster.trials.push(EndpointCheck { read: failed(), ..check(12) })),
        ["Linearizable reads fail at m2"]
    );
    let taking = |took_ms| after(|cluster| cluster.facts[0].read = Some(Attempt { took_ms, ..Attempt::default() }));
    assert_eq!([taking(1000), taking(1001)], [&[][..], &["Requests are slow at m0"]]);
    let mut cluster = healthy();
    cluster.facts[1].write = failed();
    assert_eq!(diagnose(&cluster).failures_tolerated, 0);
}

#[test]
fn checks_of_endpoints_show_urls_tokens_revisions_and_lists_that_are_wrong() {
    let with = |check: EndpointCheck| {
        after(|cluster| cluster.trials = vec![EndpointCheck { member_ids: vec![10, 11, 12], ..self::check(10) }, check])
    };
    assert_eq!(with(EndpointCheck { member_ids: vec![10, 11, 12], ..check(11) }), [""; 0]);
    assert_eq!(with(EndpointCheck { error: "refused".into(), ..check(11) }), ["m1 cannot be used at e11"]);
    assert_eq!(
        with(EndpointCheck { refused_issuer_ids: vec![10, 12], ..check(11) }),
        ["m1 refuses the tokens of m0, m2"]
    );
    let removed = EndpointCheck { write: failed(), member_ids: Vec::new(), ..check(13) };
    assert_eq!(with(removed), ["The endpoint e13 is no longer a member"]);
    assert_eq!(with(EndpointCheck { revision: 76, ..check(11) }), ["Members have different revisions"]);
    assert_eq!(
        with(EndpointCheck { member_ids: vec![10, 11], ..check(11) }),
        ["Members have different lists of members"]
    );
}

#[test]
fn a_member_at_whose_url_another_one_answers_is_not_counted_on() {
    let mut facts = healthy();
    assert_eq!(crate::cluster::Cluster::of(&facts).failures_tolerated(), 1);
    break_links(&mut facts, |_, to| to == 11);
    let lost = facts.facts.iter_mut().find(|facts| facts.id == 11).unwrap();
    *lost = MemberFacts { id: 11, detail: Detail::Version as i32, ..MemberFacts::default() };
    assert_eq!(crate::cluster::Cluster::of(&facts).failures_tolerated(), 0);
    assert_eq!(crate::cluster::Cluster::of(&facts).voters_up(), 2);
}

#[test]
fn the_margin_and_the_verdict_on_a_stop_follow_from_the_same_facts() {
    type Change = fn(&mut ClusterFacts);
    let verdicts = |change: Change| {
        let mut cluster = healthy();
        change(&mut cluster);
        let rows = crate::readiness(&cluster);
        (
            diagnose(&cluster).failures_tolerated,
            [10, 11, 12].map(|id| autopilot::readiness::can_stop(&rows, id, STRICT).is_safe()),
        )
    };
    assert_eq!(verdicts(|_| ()), (1, [true; 3]));
    assert_eq!(verdicts(|cluster| raise(cluster, AlarmType::Nospace)), (1, [true; 3]));
    let links: [Change; 2] = [
        |cluster| break_links(cluster, |from, to| (from, to) == (12, 11)),
        |cluster| cluster.facts[1].links[1].drops_large_packets = true,
    ];
    assert_eq!(links.map(verdicts), [(0, [false, true, true]); 2]);
    let faults_of_m1: [Change; 7] = [
        |cluster| cluster.facts[1] = MemberFacts { id: 11, error: "timed out".into(), ..MemberFacts::default() },
        |cluster| kill(cluster, 11),
        |cluster| raise(cluster, AlarmType::Corrupt),
        |cluster| cluster.facts[1].stopping = true,
        |cluster| cluster.facts[1].write = failed(),
        |cluster| cluster.facts[1].disk = Some(DiskFacts { stalled_ms: 3000, ..DiskFacts::default() }),
        |cluster| cluster.facts[1].integrity = Some(IntegrityFacts { damage: "x".into(), ..Default::default() }),
    ];
    assert_eq!(faults_of_m1.map(verdicts), [(0, [false, true, false]); 7]);
    let is_not_asked: Change = |cluster| drop(cluster.facts.remove(1));
    let is_refused: Change = |cluster| {
        cluster.facts.remove(1);
        break_links(cluster, |_, to| to == 11);
        let links = cluster.facts.iter_mut().flat_map(|facts| &mut facts.links).filter(|link| link.to == 11);
        links.for_each(|link| link.has_old_connection = true);
    };
    assert_eq!([is_not_asked, is_refused].map(verdicts), [(0, [false; 3]); 2]);
    let misses_leader: Change = |cluster| break_links(cluster, |from, to| from + to == 10 + 11);
    assert_eq!(verdicts(misses_leader), (0, [true, false, false]));
    let obstacles_of_m1: [Change; 4] = [
        |cluster| cluster.facts[1].forces_new_cluster = true,
        |cluster| cluster.facts[1].unusable_files.push(UnusableFile { error: "gone".into(), ..Default::default() }),
        |cluster| cluster.facts[1].certificates.push(CertificateFacts { error: "gone".into(), ..Default::default() }),
        |cluster| cluster.facts[1].integrity = Some(IntegrityFacts { log_damage_needed: true, ..Default::default() }),
    ];
    assert_eq!(obstacles_of_m1.map(verdicts), [(1, [true, false, true]); 4]);
    let forced_without_directory: Change = |cluster| {
        cluster.facts[1].forces_new_cluster = true;
        cluster.facts[1].integrity = Some(IntegrityFacts { lost_directory: "gone".into(), ..Default::default() });
    };
    assert!(!verdicts(forced_without_directory).1[1]);
    let full: Change = |cluster| cluster.facts[1].disk = Some(DiskFacts { path: "/".into(), ..DiskFacts::default() });
    let unwritable: Change = |cluster| {
        cluster.facts[1].unusable_files =
            vec![UnusableFile { setting: "--wal-dir".into(), path: "/".into(), error: "denied".into() }]
    };
    assert_eq!([full, unwritable].map(verdicts), [(0, [false; 3]); 2]);
}

#[test]
fn a_member_is_given_up_only_beside_a_sound_majority() {
    let doubts: [fn(&mut ClusterFacts); 6] = [
        |cluster| cluster.facts[1].write = failed(),
        |cluster| cluster.facts[0].links[1].drops_large_packets = true,
        |cluster| break_links(cluster, |from, to| (from, to) == (10, 12)),
        |cluster| cluster.facts[1].integrity = Some(IntegrityFacts { id: 12, disputed: true, ..Default::default() }),
        |cluster| {
            cluster.facts[1].integrity = Some(IntegrityFacts { id: 12, damage: "x".into(), ..Default::default() })
        },
        |cluster| cluster.split_endpoints.push("other".into()),
    ];
    for doubt in doubts {
        let advice = after(|cluster| {
            kill(cluster, 11);
            doubt(cluster);
        });
        assert!(advice.len() >= 2 && !advice.iter().any(|line| line.contains("remove")), "{advice:?}");
    }
    assert_eq!(after(|cluster| raise(cluster, AlarmType::Corrupt))[1..], ["etcdctl endpoint hashkv --cluster"]);
}

#[test]
fn the_stored_size_tells_a_spare_from_a_missing_voter() {
    let with = |learners: usize, wanted_voters, permanent_learner_ids: &[u64]| {
        after(|cluster| {
            cluster.members.iter_mut().rev().take(learners).for_each(|member| member.is_learner = true);
            let size = SizeFacts { wanted_voters, permanent_learner_ids: permanent_learner_ids.to_vec() };
            cluster.facts.iter_mut().for_each(|facts| facts.size = Some(size.clone()));
        })
    };
    assert_eq!(with(2, 1, &[]), [""; 0]);
    assert_eq!(with(2, 0, &[11]), ["m2 is a learner and has no vote", "etcdctl member promote c"]);
    assert_eq!(with(2, 3, &[11, 12]), ["The cluster has 1 voter of 3"]);
    assert_eq!(with(1, 2, &[]), ["The number of voting members is even"]);
}

#[test]
fn a_learner_of_quorate_among_voters_of_etcd_is_not_urged_to_vote() {
    let is_urged = |etcd_ids: &[u64]| {
        let mut cluster = healthy_with(10..14);
        cluster.members[3].is_learner = true;
        let of_etcd = cluster.facts.iter_mut().filter(|facts| etcd_ids.contains(&facts.id));
        of_etcd.for_each(|facts| facts.quorate_version.clear());
        diagnose(&cluster).findings.iter().any(|finding| finding.kind == "learner")
    };
    assert!(!is_urged(&[10, 11, 12]));
    assert!(is_urged(&[10, 11]));
    assert!(is_urged(&[10, 11, 12, 13]));
}

#[test]
fn the_quota_of_a_learner_is_a_danger_unless_it_is_on_trial() {
    let findings = |etcd_ids: &[u64]| {
        let mut cluster = healthy_with(10..14);
        cluster.members[3].is_learner = true;
        let of_etcd = cluster.facts.iter_mut().filter(|facts| etcd_ids.contains(&facts.id));
        of_etcd.for_each(|facts| facts.quorate_version.clear());
        cluster.facts.iter_mut().find(|facts| facts.id == 13).unwrap().store.as_mut().unwrap().quota_bytes = 1;
        diagnose(&cluster).findings
    };
    for (etcd_ids, warns) in [(&[10, 11, 12][..], false), (&[10, 11, 12, 13], true), (&[10], true), (&[], true)] {
        let findings = findings(etcd_ids);
        assert_eq!(findings.iter().any(|finding| finding.kind == "space-low"), warns, "{etcd_ids:?}");
        assert!(!format!("{findings:?}").contains("member promote"), "{etcd_ids:?}");
    }
}

#[test]
fn the_member_at_odds_with_all_others_is_blamed_for_refused_certificates() {
    use link_facts::Cause::{Closed, OtherCertificate, OwnCertificate};
    for odd in 10..13 {
        let name = format!("m{}", odd - 10);
        let with = |towards_it, from_it| {
            after(|cluster| {
                break_links(cluster, |from, to| from == odd || to == odd);
                for facts in &mut cluster.facts {
                    let is_odd = facts.id == odd;
                    facts.refused_certificate = if is_odd { "" } else { "wrong address" }.into();
                    let broken = facts.links.iter_mut().filter(|link| link.has_failed());
                    broken.for_each(|link| link.set_cause(if is_odd { from_it } else { towards_it }));
                }
            })
        };
        for from_it in [OwnCertificate, Closed] {
            let titles = with(OtherCertificate, from_it);
            assert_matches!(&titles[..], [one] if one.starts_with(&format!("The peer certificate of {name}")),
                "{titles:?}");
        }
        let titles = with(OwnCertificate, OtherCertificate);
        assert_matches!(&titles[..], [one] if one.starts_with(&format!("{name} refuses")), "{titles:?}");
    }
}

#[test]
fn the_past_counts_without_handovers_and_says_whether_it_is_over() {
    use episode::Kind::{Crash, Election, Handover, SlowSync};
    let episode =
        |kind: episode::Kind, term, length_ms| Episode { kind: kind as i32, term, length_ms, ..Episode::default() };
    let elections = |witnessed: u64| {
        after(|cluster| {
            cluster
                .facts
                .iter_mut()
                .for_each(|facts| facts.episodes = [3, 4, 5].map(|term| episode(Election, term, 0)).into());
            cluster.facts[2].episodes.push(episode(Handover, witnessed, 0));
        })
    };
    assert_eq!([elections(9), elections(4)], [&["The leader has changed often"][..], &[]]);
    let syncs = |lengths: &[i64]| {
        after(|cluster| cluster.facts[0].episodes = lengths.iter().map(|ms| episode(SlowSync, 0, *ms)).collect()).len()
    };
    assert_eq!([syncs(&[1024, 2048]), syncs(&[1024; 3]), syncs(&[4096])], [0, 1, 1]);
    let mut cluster = healthy();
    cluster.facts[1].time_ms = 200_000;
    cluster.facts[1].episodes = vec![Episode { ended_ms_ago: 180_000, ..episode(Crash, 0, 0) }];
    let finding = &diagnose(&cluster).findings[0];
    let end = "3 minutes ago, at 1970-01-01T00:00:20Z. It seems to be over.";
    assert!(finding.past && !finding.critical && finding.evidence.ends_with(end), "{finding:?}");
}

#[test]
fn authentication_that_is_wanted_must_be_on() {
    let titles = |has_users: bool| {
        after(|cluster| {
            cluster.facts.iter_mut().for_each(|facts| facts.has_users = has_users);
            (cluster.facts[1].wants_users, cluster.facts[1].has_users) = (true, false);
            cluster.facts[1].applied_index -= 1;
        })
    };
    assert_eq!([titles(true), titles(false)], [&[][..], &["Authentication is wanted, but off"]]);
}

#[test]
fn a_member_has_moved_only_if_the_others_miss_it() {
    let with_new_flag = |cluster: &mut ClusterFacts| cluster.facts[1].moved_to = vec!["http://new:2380".into()];
    assert_eq!(after(with_new_flag), [""; 0]);
    let titles = after(|cluster| {
        with_new_flag(cluster);
        break_links(cluster, |_, to| to == 11);
    });
    assert_eq!(titles, ["The peer URL of m1 has changed", "etcdctl member update b --peer-urls=http://new:2380"]);
}

#[test]
fn a_commit_that_hangs_is_a_slow_disk() {
    let titles =
        |commit_ms| after(|cluster| cluster.facts[1].disk = Some(DiskFacts { commit_ms, ..DiskFacts::default() }));
    assert_eq!([titles(9999), titles(10_000)], [&[][..], &["The disk of m1 hangs"]]);
}

#[test]
fn the_list_of_a_proxy_is_no_list_of_members() {
    let check =
        |member_id, ids: &[u64]| EndpointCheck { member_id, member_ids: ids.into(), ..EndpointCheck::default() };
    let titles = |ids: &[u64]| after(|cluster| cluster.trials = vec![check(10, &[10, 11, 12]), check(11, ids)]);
    assert_eq!([titles(&[0]), titles(&[10, 11])], [&[][..], &["Members have different lists of members"]]);
}

/// The titles if m0 tells these episodes, each with its age and length in seconds.
fn after_episodes(kind: episode::Kind, times: impl IntoIterator<Item = (i64, i64)>) -> Vec<String> {
    let episode = |(number, (age, length)): (usize, (i64, i64))| Episode {
        kind: kind as i32,
        ended_ms_ago: age * 1000,
        length_ms: length * 1000,
        revision: 77 + length,
        detail: format!("/my lock/{number:x}").into(),
        ..Episode::default()
    };
    after(|cluster| cluster.facts[0].episodes = times.into_iter().enumerate().map(episode).collect())
}

#[test]
fn trouble_of_clients_counts_only_as_a_pattern() {
    use episode::Kind::{CutWatch, FutureWatch, LockWait, RefusedCall, Restart, SlowCall};
    let each_second = |ages: std::ops::Range<i64>| ages.map(|age| (age, 5));
    assert_eq!(after_episodes(RefusedCall, each_second(0..5)), ["Calls keep being refused at m0"]);
    assert_eq!(after_episodes(SlowCall, each_second(0..5)), ["Calls of clients take long at m0", "etcdctl top"]);
    assert_eq!(after_episodes(CutWatch, each_second(0..6)), ["Idle watches are cut off at m0"]);
    assert_eq!(after_episodes(Restart, each_second(0..7)), ["Something keeps restarting m0"]);
    assert_eq!(after_episodes(FutureWatch, [(5, 2)]), ["Watchers at m0 wait for a future revision"]);
    let holder = "etcdctl get --prefix --sort-by=create --limit=1 --keys-only -- '/my lock/'";
    assert_eq!(after_episodes(LockWait, each_second(20..25)), ["Clients wait long for the lock /my lock/", holder]);
    let harmless = [
        after_episodes(RefusedCall, [(1, 0); 50]),
        after_episodes(RefusedCall, each_second(8..60)),
        after_episodes(CutWatch, [(9, 5); 50]),
        after_episodes(CutWatch, (0..50).map(|age| (age, 2 + age))),
        after_episodes(Restart, each_second(0..6)),
        after_episodes(FutureWatch, [(60, 1), (0, 9)]),
        after_episodes(LockWait, each_second(0..24)),
    ];
    let of_proxy =
        Episode { kind: FutureWatch as i32, revision: i64::MAX - 2, ended_ms_ago: 9000, ..Episode::default() };
    assert_eq!(after(|cluster| cluster.facts[0].episodes = vec![of_proxy]), [""; 0]);
    assert_eq!(harmless, <[Vec<String>; 7]>::default());
}

#[test]
fn facts_about_passwords_are_completed_or_named_as_missing() {
    let mut relayed = healthy();
    relayed.facts.iter_mut().for_each(|facts| (facts.has_users, facts.passwords) = (true, None));
    assert!(diagnose(&relayed).unchecked.iter().any(|gap| gap.starts_with("whether a password is empty")));
    let passwords = Some(proto::quoratepb::PasswordFacts { unchecked_count: 1, ..Default::default() });
    let direct = MemberFacts { passwords, ..relayed.facts[1].clone() };
    facts::add(&mut relayed, direct);
    assert!(crate::is_checking_passwords(&relayed));
}

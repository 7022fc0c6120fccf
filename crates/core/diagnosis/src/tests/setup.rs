//! Set-ups that work now, and fail at the next start or the next loss.

use super::*;
use std::assert_matches;

#[test]
fn the_flag_that_forces_a_new_cluster_counts_beside_other_members() {
    let among = |members| {
        after(|cluster| {
            cluster.members.truncate(members);
            cluster.facts[0].forces_new_cluster = true;
        })
    };
    assert_eq!([among(1), among(3)], [&[][..], &["m0 still runs with --force-new-cluster"]]);
}

#[test]
fn stale_passwords_are_one_finding() {
    let titles = after(|cluster| cluster.facts[1..].iter_mut().for_each(|facts| facts.has_stale_password = true));
    assert_eq!(titles, ["The password for --join is wrong on m1, m2"]);
}

#[test]
fn open_peer_ports_are_one_finding_once_there_are_users() {
    let titles = |has_users| {
        after(|cluster| {
            cluster.facts.iter_mut().for_each(|facts| facts.has_users = has_users);
            cluster.facts[1..].iter_mut().for_each(|facts| facts.peer_port_opening = "one CA".into());
        })
    };
    assert_eq!(titles(false), [""; 0]);
    assert_eq!(titles(true), ["Clients are accepted at the peer port of m1, m2"]);
}

#[test]
fn a_directory_that_takes_no_files_is_critical() {
    let is_critical = |setting: &str| {
        let mut cluster = healthy();
        cluster.facts[1].unusable_files.push(UnusableFile { setting: setting.into(), ..UnusableFile::default() });
        diagnose(&cluster).findings[0].critical
    };
    assert_eq!(["--data-dir", "--wal-dir", "--audit-policy"].map(is_critical), [true, true, false]);
}

#[test]
fn data_without_a_durable_copy_is_reported_but_is_not_critical() {
    let mut cluster = healthy();
    cluster.facts[1..].iter_mut().for_each(|facts| facts.is_in_memory = true);
    assert_eq!(diagnose(&cluster), diagnose(&healthy()));
    cluster.facts[0].is_in_memory = true;
    let Diagnosis { findings, data_checks, .. } = diagnose(&cluster);
    assert!(findings.is_empty() && data_checks[0].starts_with("m0, m1, m2: in memory"), "{data_checks:?}");
    let setting = Setting { name: "unsafe-no-fsync".into(), value: "on".into() };
    cluster.facts.iter_mut().for_each(|facts| facts.settings.push(setting.clone()));
    let findings = diagnose(&cluster).findings;
    assert_matches!(&findings[..], [one] if one.kind == "no-syncs" && !one.critical, "{findings:?}");
}

#[test]
fn a_leader_whose_new_certificate_is_refused_still_leads() {
    let lacks_leader = |cause: link_facts::Cause| {
        let mut cluster = healthy();
        cluster.facts.remove(0);
        break_links(&mut cluster, |_, to| to == 10);
        for link in cluster.facts.iter_mut().flat_map(|facts| &mut facts.links).filter(|link| link.to == 10) {
            (link.has_old_connection, link.cause) = (true, cause as i32);
        }
        let findings = diagnose(&cluster).findings;
        assert!(!findings.is_empty());
        findings.iter().any(|finding| finding.kind == "no-leader")
    };
    assert_eq!([link_facts::Cause::OtherCertificate, link_facts::Cause::Unknown].map(lacks_leader), [false, true]);
}

#[test]
fn empty_passwords_count_as_the_newest_member_has_them_and_only_root_sees_the_names() {
    let open = proto::quoratepb::PasswordFacts { empty_count: 3, empty_users: vec!["a b".into()], unchecked_count: 2 };
    let mut cluster = healthy();
    cluster.facts[1].passwords = Some(open);
    let diagnosis = diagnose(&cluster);
    let [finding] = &diagnosis.findings[..] else { panic!("{diagnosis:?}") };
    assert_eq!((finding.critical, &*finding.title), (true, "The password of 3 users is empty"));
    assert_eq!(finding.evidence, "A login without a password works for a b, and 2 more.");
    assert_eq!(finding.commands, ["etcdctl user passwd -- 'a b'"]);
    assert_eq!(diagnosis.unchecked, ["whether the password of 2 users is empty (the check is still running)"]);
    crate::facts::remove_private(&mut cluster);
    assert_eq!(diagnose(&cluster).findings[0].evidence, "Only root can see the names.");
    cluster.facts[0].passwords = Some(Default::default());
    cluster.facts[0].applied_index += 1;
    assert_eq!(diagnose(&cluster).findings, []);
}

#[test]
fn an_old_patch_release_of_etcd_counts_only_beside_quorate() {
    let has_finding = |version: &str, members_of_etcd: usize| {
        let mut cluster = healthy();
        for facts in &mut cluster.facts[..members_of_etcd] {
            (facts.version, facts.quorate_version) = (version.into(), String::new());
        }
        diagnose(&cluster).findings.iter().any(|finding| finding.kind == "etcd-outdated")
    };
    assert_eq!(["3.4.23", "3.5.35", "3.6.9", "3.7.0"].map(|version| has_finding(version, 1)), [true; 4]);
    assert_eq!(["3.4.44", "3.5.37", "3.6.14", "3.7.5", ""].map(|version| has_finding(version, 1)), [false; 5]);
    assert!(!has_finding("3.5.1", 3));
}

#[test]
fn a_diagnosis_is_incomplete_without_a_write_at_each_voter() {
    let mut cluster = healthy();
    assert!(crate::has_tried_all_voters(&cluster));
    cluster.facts[1].write = None;
    assert!(!crate::has_tried_all_voters(&cluster));
    cluster.members[1].is_learner = true;
    assert!(crate::has_tried_all_voters(&cluster));
}

//! Single decisions. `sim --operator` runs them together, under faults.

use super::*;
use std::assert_matches;

fn joiner(number: u64) -> Joiner {
    Joiner {
        name: format!("m{number}"),
        peer_urls: vec![format!("http://m{number}:2380")],
        size: Some(3),
        token: "t".into(),
        cluster_id: None,
        learners_max: 1,
        autopilot: Options::default(),
    }
}

fn record(number: u64) -> Record {
    Record { nonce: format!("disk{number}"), ..Record::default() }
}

fn empty(number: u64) -> Answer {
    Answer::Empty(joiner(number).offer(&record(number)))
}

fn view(voters: &[u64], learners: &[u64]) -> ClusterView {
    let member = |&id: &u64| {
        let Joiner { name, peer_urls, .. } = joiner(id);
        Member { id, name, peer_urls, is_learner: learners.contains(&id), ..Member::default() }
    };
    ClusterView { members: voters.iter().chain(learners).map(member).collect(), leader: 2, ..ClusterView::default() }
}

fn member(view: ClusterView) -> Answer {
    Answer::Member { cluster_id: 7, member_id: 2, read: Ok(view) }
}

fn survey(answers: &[Answer]) -> Survey {
    let answers: Vec<_> = answers.iter().map(|answer| ("a".to_owned(), answer.clone())).collect();
    let has_cluster = answers.iter().any(|(_, answer)| matches!(answer, Answer::Member { .. }));
    Survey { answers, has_listened: true, calls: Vec::from_iter(has_cluster.then_some(CALL)), ..Survey::default() }
}

/// The leader looks for the member 1 at this machine.
const CALL: PeerCall = PeerCall { cluster_id: 7, from: 2, to: 1 };

#[track_caller]
fn expect(record: &Record, answers: &[Answer], kind: &str, words: &str) {
    expect_of(record, &survey(answers), kind, words);
}

#[track_caller]
fn expect_of(record: &Record, survey: &Survey, kind: &str, words: &str) {
    let step = format!("{:?}", joiner(1).decide(record, survey));
    assert!(step.starts_with(kind) && step.contains(words), "{step}");
}

#[test]
fn only_with_the_autopilot_a_learner_must_be_stable_before_it_asks_for_a_vote() {
    let is_stable = |is_enabled, secs| {
        let autopilot = autopilot::Options { is_enabled, ..autopilot::Options::default() };
        Joiner { autopilot, ..joiner(4) }.is_stable(std::time::Duration::from_secs(secs))
    };
    assert_eq!([is_stable(false, 0), is_stable(true, 9), is_stable(true, 10)], [true, false, true]);
}

#[test]
fn only_exactly_so_many_empty_members_found_a_cluster() {
    let with =
        |third: &[Answer], kind, words| expect(&record(1), &[&[empty(1), empty(2)], third].concat(), kind, words);
    with(&[empty(3), empty(3)], "Agree", "disk3");
    with(&[], "Wait", "exactly 3");
    with(&[empty(3), empty(4)], "Wait", "exactly 3");
    with(&[empty(3), Answer::Nothing("refused".into())], "Wait", "refused");
    with(
        &[empty(3), Answer::Member { cluster_id: 7, member_id: 2, read: Err("no leader".into()) }],
        "Wait",
        "etcdutl recover",
    );
    let third = joiner(3).offer(&record(3));
    with(&[Answer::Empty(Offer { was_removed: true, ..third.clone() })], "Wait", "earlier cluster");
    with(&[Answer::Empty(Offer { size: Some(5), ..third.clone() })], "Wait", "--cluster-size=5");
    expect(&record(1), &[empty(1), Answer::Empty(Offer { size: Some(5), ..third })], "Refuse", "--cluster-size=5");
    with(&[Answer::Empty(joiner(1).offer(&record(3)))], "Refuse", "--name");
}

#[test]
fn an_agreement_binds_until_each_founder_is_accounted_for() {
    let Step::Agree(founding) = joiner(1).decide(&record(1), &survey(&[1, 2, 3].map(empty))) else { panic!() };
    let agreed = |number| Record { agreed: vec![founding.clone()], ..record(number) };
    let [one, two, three] = [1, 2, 3].map(|number| Answer::Empty(joiner(number).offer(&agreed(number))));
    let with = |third, kind, words| expect(&agreed(1), &[one.clone(), two.clone(), third], kind, words);
    with(empty(3), "Wait", "has not agreed");
    with(three, "Found", "disk3");
    with(empty(4), "Wait", "delete join.json");
    with(Answer::Empty(joiner(3).offer(&record(9))), "Agree", "disk9");
    let begun = Survey { founded: vec![founding.cluster_id()], ..survey(&[Answer::Nothing("silent".into())]) };
    assert_eq!(joiner(1).decide(&agreed(1), &begun), Step::Found(founding.clone()));
    assert_matches!(joiner(1).decide(&record(9), &begun), Step::Wait(_), "a new disk has agreed to nothing");
}

#[test]
fn a_joiner_removes_only_its_own_earlier_member() {
    let with = |change: fn(&mut ClusterView), kind, words| {
        let mut cluster = view(&[1, 2, 3], &[]);
        change(&mut cluster);
        expect(&record(1), &[member(cluster)], kind, words);
    };
    with(|_| {}, "Remove", "1");
    with(|cluster| cluster.members[0].name.clear(), "Remove", "1");
    with(|cluster| cluster.members[0].name = "other".into(), "Refuse", "same peer URL");
    with(|cluster| cluster.members[0].peer_urls = vec!["http://other:1".into()], "Refuse", "same name");
    with(|cluster| cluster.stored.token = Some("other".into()), "Refuse", "token");
    with(|cluster| cluster.stored.is_paused = true, "Wait", "paused");
    let other = Answer::Member { cluster_id: 8, member_id: 9, read: Err(String::new()) };
    expect(&record(1), &[member(view(&[1, 2], &[])), other], "Refuse", "cluster 8");
}

#[test]
fn places_are_counted() {
    let removed = Record { set_aside: Some("folder".into()), ..record(1) };
    expect(&record(1), &[member(view(&[2, 3, 4], &[]))], "AddLearner", "");
    expect(&record(1), &[member(view(&[2], &[3]))], "Wait", "beside m3");
    expect(&removed, &[member(view(&[2, 3, 4], &[]))], "Wait", "no place");
    expect(&removed, &[member(view(&[2, 3], &[]))], "AddLearner", "");
    expect(&removed, &[member(ClusterView { dead: vec![4], ..view(&[2, 3, 4], &[]) })], "AddLearner", "");
    assert_eq!([1, 3, 4].map(|id| joiner(id).wants_vote(id, &view(&[1, 2], &[3, 4]))), [false, true, false]);
}

#[test]
fn only_a_former_voter_takes_a_free_place_before_a_spare() {
    let after = |earlier: ClusterView| {
        let mut record = record(1);
        record.note_earlier(1, &earlier);
        record
    };
    let (voter, learner) = (after(view(&[1, 2, 3], &[4])), after(view(&[2, 3], &[1])));
    expect(&voter, &[member(view(&[2, 3], &[4]))], "AddVoter", "");
    expect(&voter, &[member(view(&[2, 3], &[]))], "AddLearner", "");
    expect(&voter, &[member(view(&[2, 3, 4], &[5]))], "Wait", "beside m5");
    expect(&learner, &[member(view(&[2, 3], &[4]))], "Wait", "beside m4");
    let paused = Stored { is_paused: true, ..Stored::default() };
    expect(&voter, &[member(ClusterView { stored: paused, ..view(&[2, 3], &[4]) })], "Wait", "paused");
}

#[test]
fn nothing_is_founded_while_members_of_a_cluster_call() {
    let all = || survey(&[1, 2, 3].map(empty));
    expect_of(&record(1), &Survey { has_listened: false, ..all() }, "Wait", "listens");
    expect_of(&record(1), &Survey { calls: vec![CALL], ..all() }, "Wait", "members of the cluster 7 call");
}

#[test]
fn nobody_is_told_to_stop_a_caller_that_may_be_at_a_silent_address() {
    let survivor = Answer::Nothing("no leader".into());
    let survey = Survey { calls: vec![CALL], ..survey(&[empty(1), empty(2), survivor]) };
    let Step::Wait(advice) = joiner(1).decide(&record(1), &survey) else { panic!("it does not wait") };
    assert!(advice.contains("no majority of the cluster answers (a: no leader)"), "{advice}");
    assert!(!advice.contains("stop"), "{advice}");
}

#[test]
fn an_earlier_member_is_removed_only_if_the_leader_looks_for_it_here_and_misses_it() {
    let cluster = || view(&[1, 2, 3], &[]);
    let called = |calls| Survey { calls, ..survey(&[member(cluster())]) };
    for calls in [vec![], vec![PeerCall { from: 3, ..CALL }], vec![PeerCall { to: 4, ..CALL }]] {
        expect_of(&record(1), &called(calls), "Wait", "don't arrive here");
    }
    expect(&record(1), &[member(ClusterView { heard: vec![1], ..cluster() })], "Wait", "still hears");
    let itself = Answer::Member { cluster_id: 7, member_id: 1, read: Err(String::new()) };
    expect(&record(1), &[member(cluster()), itself], "Refuse", "a living member");
    expect(&Record { removals: REMOVALS_MAX, ..record(1) }, &[member(cluster())], "Wait", "has stopped trying");
}

#[test]
fn a_second_learner_joins_only_within_a_limit_that_all_members_apply() {
    let step = |own, leaders| {
        let cluster = ClusterView { learners_max: leaders, ..view(&[2], &[3]) };
        Joiner { learners_max: own, ..joiner(1) }.decide(&record(1), &survey(&[member(cluster)]))
    };
    let joins = [(2, Some(2)), (2, None), (2, Some(1)), (1, Some(2))]
        .map(|(own, leaders)| step(own, leaders) == Step::AddLearner);
    assert_eq!(joins, [true, false, false, false]);
}

#[test]
fn a_member_that_is_removed_again_and_again_waits_and_then_stops() {
    let removed = Record { set_aside: Some("folder".into()), ..record(1) };
    let aged = |minutes: &[u64]| Survey {
        set_aside_ages: minutes.iter().map(|minutes| Duration::from_secs(60 * minutes)).collect(),
        ..survey(&[member(view(&[2, 3], &[]))])
    };
    expect_of(&removed, &aged(&[0, 5, 61]), "AddLearner", "");
    expect_of(&removed, &aged(&[0, 5, 59]), "Wait", "in the last hour");
    expect_of(&removed, &aged(&[999; 10]), "Wait", "has stopped joining");
}

/// Each URL is a word, with a letter for each address: `o` is the own cluster, `x` and `y` are others, `-` silent and `e` empty.
/// Returns whether the member is outnumbered, or `None` if there is nothing to report.
fn judge(check: &mut addresses::AddressCheck, urls: &str, secs: u64) -> Option<bool> {
    judge_among(3, check, urls, secs)
}

fn judge_among(own_members: usize, check: &mut addresses::AddressCheck, urls: &str, secs: u64) -> Option<bool> {
    use addresses::{Identity, Reply};
    let mut member_id = 0;
    let mut reply = |letter| {
        member_id += 1;
        let reply = match letter {
            'o' => Reply::Member(Identity { cluster_id: 1, member_id, leader: 1, ..Identity::default() }),
            'x' => Reply::Member(Identity { cluster_id: 2, member_id, leader: 1, ..Identity::default() }),
            'y' => Reply::Member(Identity { cluster_id: 3, member_id, leader: 1, ..Identity::default() }),
            'f' => Reply::Member(Identity {
                cluster_id: 1,
                member_id: 100 + member_id,
                leader: 102,
                ..Identity::default()
            }),
            'c' => Reply::Member(Identity { cluster_id: 1, member_id: 2, leader: 2, removed: vec![1], process: 0 }),
            't' => Reply::Member(Identity { cluster_id: 1, member_id: 1, leader: 1, removed: Vec::new(), process: 2 }),
            'n' => Reply::Member(Identity { cluster_id: 2, member_id, leader: 0, ..Identity::default() }),
            'e' => Reply::Empty,
            _ => Reply::Silent,
        };
        (format!("a{member_id}"), reply)
    };
    let urls: Vec<_> = urls.split(' ').map(|url| Some(url.chars().map(&mut reply).collect())).collect();
    let own = Identity { cluster_id: 1, member_id: 1, leader: 1, removed: (101..110).collect(), process: 1 };
    check.update(&own, own_members, &urls, Duration::from_secs(secs)).map(|other| other.is_outnumbered)
}

#[test]
fn only_a_minority_of_the_addresses_is_outnumbered() {
    let cases = [
        ("ooo", None),
        ("o-e", None),
        // `n` are members of another cluster that have no leader.
        ("onn", None),
        ("oxx", Some(true)),
        ("o x x", Some(true)),
        // `f` are former members that go on under a leader of their own.
        ("off", Some(true)),
        ("offxx", Some(true)),
        // `t` runs on a copy of this member's directory.
        ("ott", Some(false)),
        ("ooot", Some(false)),
        ("oox", Some(false)),
        ("ooo x x", Some(false)),
        ("ox-", Some(false)),
        ("o - x", Some(false)),
        ("ooo xxxxx", Some(false)),
        ("xxx", Some(false)),
    ];
    for (urls, verdict) in cases {
        assert_eq!(judge(&mut Default::default(), urls, 0), verdict, "{urls}");
    }
}

#[test]
fn a_cluster_of_one_is_not_ready_beside_any_other() {
    let alone = |urls| judge_among(1, &mut Default::default(), urls, 0);
    assert_eq!(["ox", "o x y", "x", "ott", "oo"].map(alone), [Some(true); 5]);
    assert_eq!(["o", "oee", "o--", "onn"].map(alone), [None; 4]);
}

#[test]
fn a_member_that_has_given_up_an_unused_cluster_is_like_a_new_one() {
    let unused = Record { set_aside: Some("folder".into()), was_unused: true, ..record(1) };
    expect(&unused, &[1, 2, 3].map(empty), "Agree", "");
    expect(&unused, &[member(view(&[2, 3, 4], &[]))], "AddLearner", "");
}

#[test]
fn restarts_and_ties_do_not_make_an_outnumbered_member_ready() {
    let mut check = Default::default();
    let steps = [("oxx", 0), ("on-", 20), ("ox-", 200), ("oxe", 201), ("oox", 202), ("oxx", 203), ("o--", 300)];
    let verdicts = steps.map(|(urls, secs)| judge(&mut check, urls, secs));
    assert_eq!(verdicts, [Some(true), Some(true), Some(true), Some(true), Some(false), Some(true), None]);
}

#[test]
fn two_outnumbered_clusters_do_not_keep_each_other_unready_when_the_third_has_gone() {
    let mut check = Default::default();
    assert_eq!(judge(&mut check, "oyxx", 0), Some(true));
    assert_eq!(judge(&mut check, "oyee", 3), Some(false));
}

#[test]
fn the_word_of_a_forced_member_sets_no_data_aside() {
    use removal::Verdict::{Confirmed, Disputed, Unknown};
    let own =
        state::members::Membership::new([1, 2, 3].map(|id| state::members::Member { id, ..Default::default() }), []);
    let judge = |cluster_id, voters: &[u64], size| {
        let cluster = ClusterView { stored: Stored { size, ..Stored::default() }, ..view(voters, &[9]) };
        removal::judge(1, cluster_id, &own, &survey(&[member(cluster)]))
    };
    assert_eq!([judge(7, &[3], Some(3)), judge(7, &[3], None)], [Disputed; 2]);
    assert_eq!(judge(7, &[3, 4, 5], Some(3)), Disputed, "empty machines have joined the forced member");
    assert_eq!([judge(7, &[3], Some(1)), judge(7, &[2, 3], Some(3)), judge(7, &[2, 3, 4], None)], [Confirmed; 3]);
    assert_eq!([judge(7, &[1, 2, 3], Some(3)), judge(8, &[2, 3, 4], Some(3))], [Unknown; 2]);
}

#[test]
fn a_forced_clone_is_another_cluster_once_it_has_lasted() {
    let mut check = Default::default();
    let steps = [("ooc", 0), ("ooc", 9), ("ooc", 10), ("ooo", 11), ("ooc", 12), ("oo-", 30)];
    assert_eq!(steps.map(|(urls, secs)| judge(&mut check, urls, secs)), [None, None, Some(false), None, None, None]);
}

#[test]
fn nobody_joins_while_two_clusters_with_one_id_answer() {
    let clone = Answer::Member { cluster_id: 7, member_id: 3, read: Ok(view(&[3], &[])) };
    expect(&record(1), &[clone, member(view(&[2, 3, 4], &[]))], "Wait", "two clusters with one ID");
}

fn founding() -> Founding {
    Founding([1, 2, 3].map(|number| joiner(number).offer(&record(number)).founder).to_vec())
}

#[test]
fn founders_start_the_cluster_whose_id_they_expect_and_a_new_disk_gives_another_id() {
    let FirstStart { members, token, existing } = founding().first_start();
    let members = crate::boot::initial_members(&members, &token).unwrap();
    let ids = Vec::from_iter(members.iter().map(|member| member.id));
    assert_eq!((node::cluster_id(&ids), existing), (founding().cluster_id(), None));
    let mut with_new_disk = founding();
    with_new_disk.0[2].nonce = "new".into();
    assert_ne!(with_new_disk.cluster_id(), founding().cluster_id());
}

#[test]
fn any_sign_of_the_agreed_cluster_makes_a_founder_start() {
    let agreed = Record { agreed: vec![founding()], ..record(1) };
    for (cluster_id, kind) in [(founding().cluster_id(), "Found"), (7, "Wait")] {
        let answer = Answer::Member { cluster_id, member_id: 2, read: Err("no leader".into()) };
        expect_of(&agreed, &Survey { calls: Vec::new(), ..survey(&[answer]) }, kind, "");
        expect_of(&agreed, &Survey { calls: vec![PeerCall { cluster_id, ..CALL }], ..survey(&[]) }, kind, "");
    }
    let begun = Survey { founded: vec![founding().cluster_id()], ..survey(&[]) };
    expect_of(&Record { nonce: "copied record".into(), ..agreed }, &begun, "Wait", "not among them");
}

#[test]
fn founders_must_differ_in_their_urls_and_may_move_with_their_disks() {
    let at = |url: &str| Answer::Empty(Joiner { peer_urls: vec![url.into()], ..joiner(3) }.offer(&record(3)));
    expect(&record(1), &[empty(1), empty(2), at("http://m1:2380")], "Refuse", "--initial-advertise-peer-urls");
    let agreed = Record { agreed: vec![founding()], ..record(1) };
    expect(&agreed, &[empty(1), empty(2), at("http://moved:2380")], "Agree", "moved");
}

#[test]
fn the_founders_with_the_rarer_settings_give_up() {
    let other = |number| Answer::Empty(Joiner { token: "other".into(), ..joiner(number) }.offer(&record(number)));
    expect(&record(1), &[empty(1), other(2), other(3)], "Refuse", "--initial-cluster-token");
    expect(&record(1), &[empty(1), empty(2), empty(3), other(4), other(5)], "Wait", "--initial-cluster-token");
    expect(&record(1), &[empty(1), empty(2), other(3), other(4), other(5)], "Refuse", "--initial-cluster-token");
}

#[test]
fn wrong_credentials_and_another_cluster_end_a_joiner() {
    expect(&record(1), &[Answer::Denied("bad password".into())], "Refuse", "(bad password)");
    let step =
        |id| Joiner { cluster_id: Some(id), ..joiner(1) }.decide(&record(1), &survey(&[member(view(&[2], &[]))]));
    assert_eq!(step(7), Step::AddLearner);
    assert_eq!(step(8), Step::Refuse("a leads to the cluster 7, but --join-cluster-id names 8".into()));
}

#[test]
fn a_member_with_only_some_of_the_urls_is_another_one() {
    let two_urls = Joiner { peer_urls: vec!["http://m1:2380".into(), "http://m1:7001".into()], ..joiner(1) };
    let step = two_urls.decide(&record(1), &survey(&[member(view(&[1, 2], &[]))]));
    assert_matches!(&step, Step::Refuse(why) if why.contains("has the same name"));
    expect(&record(1), &[member(ClusterView { leader: 1, ..view(&[1, 2], &[]) })], "Wait", "still hears");
}

#[test]
fn the_remedy_for_a_full_cluster_names_the_next_size() {
    let removed = Record { set_aside: Some("folder".into()), ..record(1) };
    expect(&removed, &[member(view(&[2, 3, 4], &[]))], "Wait", "set-size 4");
    let an_hour_ago = Survey { set_aside_ages: vec![REJOIN_WINDOW; 3], ..survey(&[member(view(&[2, 3], &[]))]) };
    expect_of(&removed, &an_hour_ago, "AddLearner", "");
}

#[test]
fn only_a_started_learner_that_may_vote_takes_a_place() {
    let wants_vote = |change: fn(&mut Joiner, &mut ClusterView)| {
        let (mut joiner, mut cluster) = (joiner(4), view(&[1, 2], &[3, 4]));
        change(&mut joiner, &mut cluster);
        joiner.wants_vote(4, &cluster)
    };
    assert!(wants_vote(|_, cluster| cluster.members[2].name.clear()));
    assert!(wants_vote(|joiner, _| joiner.autopilot.permanent_learners = vec!["m3".into()]));
    assert!(wants_vote(|_, cluster| cluster.stored.size = Some(4)));
    assert!(!wants_vote(|_, cluster| cluster.stored.size = Some(2)));
    assert!(!wants_vote(|_, cluster| cluster.stored = Stored { size: Some(9), is_paused: true, ..Stored::default() }));
    assert!(!wants_vote(|_, cluster| *cluster = view(&[4], &[3])));
    assert!(!wants_vote(|joiner, cluster| {
        (joiner.autopilot.permanent_learners, cluster.stored.size) = (vec!["m4".into()], Some(9));
    }));
}

#[test]
fn the_status_of_the_leader_goes_before_the_keys_of_the_settings() {
    let keys = Stored { size: Some(5), is_paused: true, token: Some("t".into()), ..Stored::default() };
    let none = AutopilotStatusResponse::default;
    for (status, size, is_paused) in [
        (none(), Some(5), true),
        (AutopilotStatusResponse { size: 1, ..none() }, Some(1), false),
        (AutopilotStatusResponse { paused: true, ..none() }, None, true),
        (AutopilotStatusResponse { members: vec![Default::default()], ..none() }, None, false),
    ] {
        assert_eq!(
            ClusterView::new(Vec::new(), keys.clone(), 2, &status).stored,
            Stored { size, is_paused, ..keys.clone() }
        );
    }
    let limit = |max_learners| {
        ClusterView::new(Vec::new(), Stored::default(), 2, &AutopilotStatusResponse { max_learners, ..none() })
            .learners_max
    };
    assert_eq!([0, 1, 2].map(limit), [None, Some(1), Some(2)]);
}

#[test]
fn an_added_member_finds_itself_among_members_with_any_names() {
    let known = |id: u64| state::members::Member {
        id,
        peer_urls: joiner(id).peer_urls,
        name: "m1".into(),
        ..Default::default()
    };
    let existing = ExistingCluster { members: vec![known(10), known(1), known(11)], ..ExistingCluster::default() };
    let FirstStart { members, existing, .. } = joiner(1).first_start(1, existing);
    let existing = existing.unwrap();
    assert!(existing.has_admitted_it);
    assert_eq!(existing.match_members(&members, "m1").unwrap().member_id, 1);
}

#[test]
fn another_cluster_wins_only_with_more_urls_and_more_members() {
    for after in ["oo x x", "o xx e"] {
        let mut check = Default::default();
        assert_eq!([judge(&mut check, "o x x", 0), judge(&mut check, after, 1)], [Some(true), Some(false)], "{after}");
    }
}

#[test]
fn only_an_address_that_is_silent_itself_is_remembered_and_for_half_a_minute() {
    let verdicts = |steps: [(&str, u64); 3]| {
        let mut check = Default::default();
        steps.map(|(urls, secs)| judge(&mut check, urls, secs))
    };
    assert_eq!(verdicts([("oxx", 5), ("o--", 34), ("o--", 35)]), [Some(true), Some(true), None]);
    assert_eq!(verdicts([("oox", 0), ("o--", 1), ("o-e", 2)]), [Some(false), Some(false), None]);
}

#[test]
fn the_evidence_tells_a_copy_from_a_split_and_from_another_cluster() {
    use addresses::{AddressCheck, Identity, Reply};
    let own = Identity { cluster_id: 1, member_id: 1, leader: 1, removed: vec![2], process: 1 };
    for (cluster_id, member_id, expected) in [
        (0xb, 1, "another cluster, b"),
        (1, 1, "a copy of this member, with the same ID"),
        (1, 2, "another cluster, with the same ID"),
    ] {
        let other = Identity { cluster_id, member_id, leader: member_id, removed: Vec::new(), process: 2 };
        let replies = vec![("here".to_owned(), Reply::Member(own.clone())), ("there".to_owned(), Reply::Member(other))];
        let found = AddressCheck::default().update(&own, 3, &[Some(replies)], Duration::ZERO).unwrap();
        assert_eq!(
            found.evidence,
            format!("--join leads to {expected}, at [there], and to this member's cluster 1 at [here]")
        );
    }
}

#[test]
fn a_removal_needs_a_majority_of_the_known_voters_or_a_cluster_that_was_shrunk() {
    use removal::Verdict::{Confirmed, Disputed};
    let own =
        state::members::Membership::new((1..=5).map(|id| state::members::Member { id, ..Default::default() }), []);
    let cases: [(&[u64], _, _); 5] = [
        (&[2, 3, 4], None, Confirmed),
        (&[2, 3, 8], None, Disputed),
        (&[2, 3], Some(3), Disputed),
        (&[2, 3], Some(2), Confirmed),
        (&[2, 3], Some(1), Confirmed),
    ];
    for (voters, size, expected) in cases {
        let cluster = ClusterView { stored: Stored { size, ..Stored::default() }, ..view(voters, &[9]) };
        assert_eq!(removal::judge(1, 7, &own, &survey(&[member(cluster)])), expected, "{voters:?} of {size:?}");
    }
}

//! Single decisions. `sim --operator` runs them together, under faults.

use super::*;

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
    assert!(matches!(joiner(1).decide(&record(9), &begun), Step::Wait(_)), "a new disk has agreed to nothing");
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
fn nothing_is_founded_while_members_of_a_cluster_call() {
    let all = || survey(&[1, 2, 3].map(empty));
    expect_of(&record(1), &Survey { has_listened: false, ..all() }, "Wait", "listens");
    expect_of(&record(1), &Survey { calls: vec![CALL], ..all() }, "Wait", "members of the cluster 7 call");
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

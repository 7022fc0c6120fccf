//! Single decisions. `sim --autopilot` runs them together, under faults.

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
    ClusterView {
        members: voters.iter().chain(learners).map(member).collect(),
        stored: Stored::default(),
        dead: Vec::new(),
    }
}

fn member(view: ClusterView) -> Answer {
    Answer::Member { cluster_id: 7, read: Ok(view) }
}

fn survey(answers: &[Answer]) -> Survey {
    Survey { answers: answers.iter().map(|answer| ("a".to_owned(), answer.clone())).collect(), founded: Vec::new() }
}

#[track_caller]
fn expect(record: &Record, answers: &[Answer], kind: &str, words: &str) {
    let step = format!("{:?}", joiner(1).decide(record, &survey(answers)));
    assert!(step.starts_with(kind) && step.contains(words), "{step}");
}

#[test]
fn only_exactly_so_many_empty_members_found_a_cluster() {
    let with =
        |third: &[Answer], kind, words| expect(&record(1), &[&[empty(1), empty(2)], third].concat(), kind, words);
    with(&[empty(3), empty(3)], "Agree", "disk3");
    with(&[], "Wait", "exactly 3");
    with(&[empty(3), empty(4)], "Wait", "exactly 3");
    with(&[empty(3), Answer::Nothing("refused".into())], "Wait", "refused");
    with(&[empty(3), Answer::Member { cluster_id: 7, read: Err("no leader".into()) }], "Wait", "etcdutl recover");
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
    with(empty(4), "Wait", "a founding has begun");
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
    let other = Answer::Member { cluster_id: 8, read: Err(String::new()) };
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

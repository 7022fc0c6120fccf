mod decisions;
mod verdicts;

use std::time::Duration;

use proto::etcdserverpb::Member;
use proto::quoratepb::{CompactionHash, IntegrityFacts, StateDigest};

use crate::repair::{Obstacle, Situation};
use crate::{Judge, Senders, Verdict};

fn members(count: u64) -> Vec<Member> {
    (1..=count).map(|id| Member { id, ..Member::default() }).collect()
}

fn digest(index: u64, records: u64) -> StateDigest {
    StateDigest { index, records, ..StateDigest::default() }
}

fn facts(id: u64, records: u64) -> IntegrityFacts {
    IntegrityFacts { id, digests: vec![digest(8, records)], ..IntegrityFacts::default() }
}

fn verified(id: u64) -> IntegrityFacts {
    IntegrityFacts { verified: true, ..facts(id, 0) }
}

fn damaged(facts: IntegrityFacts) -> IntegrityFacts {
    IntegrityFacts { damage: "page 7".to_owned(), ..facts }
}

fn confirmed(own_id: u64, count: u64, facts: &[IntegrityFacts]) -> Verdict {
    let mut judge = Judge::default();
    let hashed_ids = facts.iter().flat_map(|facts| &facts.compaction_hashes).map(|hash| hash.member_id);
    let etcd_ids: Vec<u64> = hashed_ids.filter(|id| facts.iter().all(|facts| facts.id != *id)).collect();
    let first = judge.update(own_id, &members(count), facts, &etcd_ids, Duration::ZERO);
    assert_eq!((first.outvoted_ids, first.differing_ids), (vec![], vec![]), "one sighting blames nobody");
    judge.update(own_id, &members(count), facts, &etcd_ids, Duration::from_secs(1))
}

/// Each member has one of three contents, and is sound, damaged or silent.
#[test]
fn in_every_cluster_of_up_to_five_only_a_minority_is_blamed() {
    for count in 1..=5_u64 {
        for case in 0..7_u64.pow(count as u32) {
            let kind = |id: u64| case / 7_u64.pow(id as u32 - 1) % 7;
            let answer = |id| match kind(id) {
                content @ 0..3 => Some(facts(id, content)),
                content @ 3..6 => Some(damaged(facts(id, content - 3))),
                _ => None,
            };
            let all: Vec<_> = (1..=count).filter_map(answer).collect();
            if kind(1) == 6 {
                continue;
            }
            let sound_with = |content| (1..=count).filter(|id| kind(*id) == content).count() as u64;
            let winner = (0..3).find(|content| sound_with(*content) > count / 2);
            let ids = |wanted: &dyn Fn(u64) -> bool| -> Vec<u64> {
                all.iter().map(|facts| facts.id).filter(|id| wanted(*id)).collect()
            };
            let verdict = confirmed(1, count, &all);
            let losers = ids(&|id| winner.is_some_and(|winner| kind(id) % 3 != winner));
            assert_eq!(verdict.outvoted_ids, losers, "case {case} of {count}");
            assert_eq!(verdict.equal_ids, ids(&|id| id != 1 && kind(id) % 3 == kind(1) % 3));
            assert_eq!(
                verdict.verifies,
                count > 1 && winner == Some(kind(1)) && all.len() as u64 == count,
                "case {case} of {count}"
            );
            let has_sound_rival = !ids(&|id| kind(id) < 3 && kind(id) != kind(1)).is_empty();
            assert_eq!(verdict.is_disputed, winner.is_none() && kind(1) < 3 && has_sound_rival);
        }
    }
}

#[test]
fn members_that_cannot_be_compared_are_not_equal() {
    let with = |digest| IntegrityFacts { digests: vec![digest], ..verified(2) };
    for (why, other) in [
        ("another index", with(digest(9, 0))),
        ("another sweep", with(StateDigest { swept_revision: 4, ..digest(8, 5) })),
        ("an unknown sweep", with(StateDigest { swept_revision: -1, ..digest(8, 0) })),
        ("an old index", IntegrityFacts { recent_index: 9, ..verified(2) }),
    ] {
        assert_eq!(confirmed(1, 2, &[facts(1, 0), other]), Verdict::default(), "{why}");
    }
}

#[test]
fn each_part_of_a_digest_counts() {
    let base = digest(8, 0);
    for (part, digest) in [
        ("the revision", StateDigest { revision: 1, ..base }),
        ("the compacted revision", StateDigest { compact_revision: 1, ..base }),
        ("the number of keys", StateDigest { live_keys: 1, ..base }),
        ("keys or values", StateDigest { records: 1, ..base }),
        ("leases", StateDigest { leases: 1, ..base }),
        ("users or roles", StateDigest { users: 1, ..base }),
        ("alarms", StateDigest { alarms: 1, ..base }),
        ("members", StateDigest { members: 1, ..base }),
    ] {
        let verdict = confirmed(1, 2, &[facts(1, 0), IntegrityFacts { digests: vec![digest], ..facts(2, 0) }]);
        assert_eq!(verdict.difference, format!("{part} at entry 8"));
    }
}

#[test]
fn equality_expires_and_a_difference_does_not() {
    let mut judge = Judge::default();
    let all = [facts(1, 0), facts(2, 0), facts(3, 1)];
    let mut at = |secs, facts: &[IntegrityFacts]| judge.update(1, &members(3), facts, &[], Duration::from_secs(secs));
    at(0, &all);
    assert!(at(1, &all).verifies);
    let later = at(61, &all[..1]);
    assert_eq!((later.equal_ids, later.outvoted_ids, later.verifies), (vec![2], vec![3], false));
    let much_later = at(62, &all[..1]);
    assert_eq!((much_later.equal_ids, much_later.differing_ids), (vec![], vec![3]));
}

/// The facts of the member 1 after a verdict.
fn judged(own: &IntegrityFacts, verdict: Verdict) -> IntegrityFacts {
    let Verdict { differing_ids, difference, outvoted_ids, is_disputed: disputed, .. } = verdict;
    IntegrityFacts { differing_ids, difference, outvoted_ids, disputed, ..own.clone() }
}

#[test]
fn a_refuted_member_stays_so_through_silence_and_restarts_until_its_data_or_the_members_change() {
    for is_verified in [false, true] {
        let own = IntegrityFacts { verified: is_verified, ..facts(1, 1) };
        let mut known = judged(&own, confirmed(1, 3, &[own.clone(), verified(2), verified(3)]));
        let after_restart = |known: &IntegrityFacts, count, answers: &[IntegrityFacts]| {
            let mut judge = Judge::resume(&crate::lasting_facts(known).expect("it is refuted"));
            judge.update(1, &members(count), answers, &[], Duration::from_secs(1));
            judge.update(1, &members(count), answers, &[], Duration::from_secs(100))
        };
        for answers in [vec![own.clone()], vec![own.clone(), verified(3)], vec![own.clone()]] {
            known = judged(&own, after_restart(&known, 3, &answers));
            assert_eq!((&known.outvoted_ids, &known.differing_ids), (&vec![1], &vec![2, 3]));
        }
        let repaired = after_restart(&known, 3, &[facts(1, 0), verified(2)]);
        assert_eq!(repaired, Verdict { equal_ids: vec![2], verifies: true, ..Verdict::default() });
        assert_eq!(after_restart(&known, 1, std::slice::from_ref(&own)), Verdict::default(), "the others were removed");
    }
}

#[test]
fn silence_never_turns_a_dispute_against_the_verified_member() {
    let all = [verified(1), facts(2, 1), facts(3, 1)];
    for own_id in 1..=3 {
        for silent_ids in [vec![1], vec![2], vec![3], vec![1, 2], vec![1, 3], vec![2, 3]] {
            let mut judge = Judge::default();
            for secs in 0..2 {
                judge.update(own_id, &members(3), &all, &[], Duration::from_secs(secs));
            }
            let answers = all.iter().filter(|facts| facts.id == own_id || !silent_ids.contains(&facts.id));
            let answers: Vec<_> = answers.cloned().collect();
            let verdict = judge.update(own_id, &members(3), &answers, &[], Duration::from_secs(2));
            assert!(
                verdict.is_disputed && verdict.outvoted_ids.is_empty(),
                "{own_id} without {silent_ids:?}: {verdict:?}"
            );
        }
    }
}

#[test]
fn a_verified_member_remembers_a_dispute_after_a_restart() {
    let disputed = judged(&verified(1), confirmed(1, 3, &[verified(1), facts(2, 1)]));
    let mut judge = Judge::resume(&crate::lasting_facts(&disputed).expect("it is disputed"));
    let verdict = judge.update(1, &members(3), &[verified(1)], &[], Duration::from_secs(100));
    assert_eq!((verdict.differing_ids, verdict.is_disputed, verdict.outvoted_ids), (vec![2], true, vec![]));
}

#[test]
fn a_verified_member_outweighs_a_majority_as_a_witness() {
    assert!(confirmed(1, 5, &[facts(1, 0), verified(2)]).verifies);
    assert!(!confirmed(1, 5, &[facts(1, 0), facts(2, 0)]).verifies);
    let against_verified = confirmed(1, 3, &[facts(1, 1), facts(2, 1), verified(3)]);
    assert!(!against_verified.verifies && against_verified.is_disputed && against_verified.outvoted_ids.is_empty());
    let against_damaged = confirmed(1, 3, &[facts(1, 1), facts(2, 1), damaged(verified(3))]);
    assert!(!against_damaged.verifies && against_damaged.is_disputed);
    let pair = [facts(1, 0), facts(2, 0)];
    assert!(!confirmed(1, 3, &pair).verifies, "the silent member may be verified");
    assert!(Judge::default().update(1, &members(3), &pair, &[3], Duration::ZERO).verifies);
}

#[test]
fn members_of_etcd_are_compared_by_the_hashes_of_the_same_compaction() {
    let verdict = |told: [(i64, u32); 2]| {
        let hash =
            |(member_id, (previous_revision, hash))| CompactionHash { member_id, revision: 9, previous_revision, hash };
        let compaction_hashes = (1..).zip([(4, 7)].into_iter().chain(told)).map(hash).collect();
        confirmed(1, 3, &[IntegrityFacts { compaction_hashes, ..facts(1, 0) }])
    };
    let equal = verdict([(4, 7), (4, 7)]);
    assert_eq!((equal.equal_keys_ids, equal.equal_ids, equal.verifies), (vec![2, 3], vec![], false));
    assert_eq!(verdict([(4, 7), (4, 8)]).outvoted_ids, [3]);
    assert_eq!(verdict([(4, 8), (4, 8)]).outvoted_ids, [1]);
    assert_eq!(verdict([(3, 8), (5, 8)]), Verdict::default());
}

#[test]
fn a_member_of_etcd_and_its_copy_do_not_outvote_a_verified_member() {
    let hash = |member_id, hash| CompactionHash { member_id, revision: 9, previous_revision: 4, hash };
    let own = IntegrityFacts { compaction_hashes: vec![hash(1, 7), hash(2, 8), hash(3, 8)], ..verified(1) };
    let verdict = confirmed(1, 3, &[own.clone(), facts(3, 1)]);
    assert!(verdict.outvoted_ids.is_empty() && verdict.is_disputed, "{verdict:?}");
    assert_eq!(confirmed(1, 3, &[own.clone(), IntegrityFacts { verified: true, ..facts(3, 1) }]).outvoted_ids, [1]);
    assert_eq!(confirmed(1, 3, &[own]).outvoted_ids, [1], "two members of etcd are a majority");
}

#[test]
fn a_verified_database_is_not_given_up_for_one_that_a_verified_member_opposes() {
    let doubted = |own: IntegrityFacts, others: &[IntegrityFacts]| {
        let mut judge = Judge::default();
        judge.update(1, &members(3), &[others, std::slice::from_ref(&own)].concat(), &[], Duration::ZERO);
        let situation = Situation { own: &own, members: &members(3), others, ids_without_facts: &[] };
        Senders::of(&situation, &judge, Duration::ZERO)
    };
    let distrusted = |own, others: &[IntegrityFacts]| doubted(own, others).distrusted;
    let at = |index, facts| IntegrityFacts { digests: vec![digest(index, 0)], ..facts };
    assert_eq!(distrusted(at(2, verified(1)), &[verified(2), facts(3, 1)]), [3], "one sighting counts");
    assert_eq!(doubted(at(2, verified(1)), &[at(7, verified(2)), facts(3, 1)]).uncompared, [3]);
    assert_eq!(doubted(at(2, verified(1)), &[verified(2), facts(3, 0)]).confirmed, [1, 2, 3]);
    let unknown = doubted(at(2, verified(1)), &[facts(3, 1)]);
    assert_eq!(unknown, Senders { confirmed: vec![1], ..Senders::default() }, "nobody could tell");
    let opposing = |facts| IntegrityFacts { differing_ids: vec![3], ..facts };
    assert_eq!(distrusted(verified(1), &[opposing(verified(2))]), [3]);
    assert_eq!(distrusted(opposing(verified(1)), &[facts(3, 1)]), [3]);
    let outvoted = IntegrityFacts { outvoted_ids: vec![2], ..opposing(verified(2)) };
    for (why, own, others) in [
        ("its own data is unverified", facts(1, 0), vec![opposing(verified(2))]),
        ("its own data is damaged", damaged(verified(1)), vec![opposing(verified(2))]),
        ("the witness is unverified", verified(1), vec![opposing(facts(2, 0))]),
        ("the witness is outvoted", verified(1), vec![outvoted]),
        ("the sender is verified too", verified(1), vec![opposing(verified(2)), verified(3)]),
    ] {
        assert_eq!(distrusted(own, &others), Vec::<u64>::new(), "{why}");
    }
}

#[test]
fn a_repair_needs_a_sound_donor_and_its_turn() {
    let own = damaged(verified(2));
    let decide = |own: &IntegrityFacts, others: &[IntegrityFacts], is_enabled| {
        Situation { own, members: &members(3), others, ids_without_facts: &[] }.automatic_donor(is_enabled)
    };
    let ahead = IntegrityFacts { digests: vec![digest(9, 0)], ..verified(3) };
    assert_eq!(decide(&own, &[verified(1), ahead.clone()], true), Ok(3));
    assert_eq!(decide(&own, &[verified(1)], false), Err(Obstacle::TurnedOff));
    for unfit in [
        facts(1, 0),
        damaged(verified(1)),
        IntegrityFacts { disputed: true, ..verified(1) },
        IntegrityFacts { outvoted_ids: vec![1], ..verified(1) },
        IntegrityFacts { lost_directory: "/data".to_owned(), ..verified(1) },
    ] {
        assert_eq!(decide(&own, &[unfit], true), Err(Obstacle::NoDonor));
    }
    for differing in [
        IntegrityFacts { differing_ids: vec![1], ..own.clone() },
        IntegrityFacts { outvoted_ids: vec![2], ..own.clone() },
    ] {
        assert_eq!(decide(&differing, &[verified(1)], true), Err(Obstacle::Differs));
    }
    let wanting = |id| IntegrityFacts { wants_repair: true, ..damaged(verified(id)) };
    assert_eq!(decide(&own, &[wanting(1), verified(3)], true), Err(Obstacle::Waits(1)));
    assert_eq!(decide(&own, &[verified(1), wanting(3)], true), Ok(1));
    let repairing = IntegrityFacts { repairing: true, ..wanting(3) };
    assert_eq!(decide(&own, &[verified(1), repairing], true), Err(Obstacle::Waits(3)));
    assert_eq!(decide(&own, &[IntegrityFacts { paused: true, ..ahead.clone() }], true), Err(Obstacle::Paused));
    assert_eq!(decide(&IntegrityFacts { paused: true, ..own.clone() }, &[ahead], true), Ok(3), "it has missed the end");
    let after =
        |repairs_in_last_day| decide(&IntegrityFacts { repairs_in_last_day, ..own.clone() }, &[verified(1)], true);
    assert_eq!((after(1), after(2)), (Ok(1), Err(Obstacle::CameBack)));
}

#[test]
fn a_member_joins_anew_only_beside_a_sound_majority() {
    let decide = |others: &[IntegrityFacts], ids_without_facts: &[u64], can_keep_more| {
        Situation { own: &facts(1, 0), members: &members(3), others, ids_without_facts }.may_rejoin(true, can_keep_more)
    };
    assert_eq!(decide(&[verified(2)], &[3], true), Ok(()));
    assert_eq!(decide(&[verified(2)], &[3], false), Err(Obstacle::OldCopies));
    for others in [vec![verified(2)], vec![verified(2), damaged(facts(3, 0))], vec![facts(2, 0), facts(3, 0)]] {
        assert_eq!(decide(&others, &[], true), Err(Obstacle::NoSoundMajority));
    }
}

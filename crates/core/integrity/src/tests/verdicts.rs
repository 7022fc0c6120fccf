//! Verdicts over several rounds: what the judge remembers, and what it needs before it verifies or overrules a member.

use super::*;

fn round(judge: &mut Judge, members: &[Member], facts: &[IntegrityFacts], secs: u64) -> Verdict {
    judge.update(facts[0].id, members, facts, &[], Duration::from_secs(secs))
}

/// The judge of the first of these members, and its verdict, after two rounds.
fn after_two_rounds(members: &[Member], facts: &[IntegrityFacts]) -> (Judge, Verdict) {
    let mut judge = Judge::default();
    round(&mut judge, members, facts, 0);
    let verdict = round(&mut judge, members, facts, 1);
    (judge, verdict)
}

fn verified_with(id: u64, records: u64) -> IntegrityFacts {
    IntegrityFacts { verified: true, ..facts(id, records) }
}

/// It answers, but has no digest in common with the others.
fn ahead(facts: IntegrityFacts) -> IntegrityFacts {
    IntegrityFacts { digests: vec![digest(9, 0)], ..facts }
}

fn with_learner(count: u64) -> Vec<Member> {
    members(count).into_iter().map(|member| Member { is_learner: member.id == count, ..member }).collect()
}

fn hash(member_id: u64, previous_revision: i64, revision: i64, hash: u32) -> CompactionHash {
    CompactionHash { member_id, revision, previous_revision, hash }
}

#[test]
fn only_a_majority_with_a_verified_member_overrules_and_silence_does_not_end_that() {
    for (why, all, is_outvoted, is_overruled) in [
        ("a verified majority", vec![facts(1, 1), verified(2), facts(3, 0)], true, true),
        ("an unverified majority", vec![facts(1, 1), facts(2, 0), facts(3, 0)], true, false),
        (
            "a verified minority",
            vec![facts(1, 1), verified_with(2, 2), facts(3, 0), facts(4, 0), facts(5, 0)],
            true,
            false,
        ),
        ("no majority", vec![facts(1, 1), verified(2), facts(3, 2)], false, false),
    ] {
        let members = members(all.len() as u64);
        let (mut judge, verdict) = after_two_rounds(&members, &all);
        let mut own = all[0].clone();
        verdict.clone().store_in(&mut own);
        let mut restarted = Judge::resume(&crate::lasting_facts(&own).expect("it differs"));
        for verdict in
            [verdict, round(&mut judge, &members, &all[..1], 100), round(&mut restarted, &members, &all[..1], 0)]
        {
            assert_eq!((verdict.outvoted_ids.contains(&1), verdict.is_overruled), (is_outvoted, is_overruled), "{why}");
            assert_eq!(verdict.difference, "keys or values at entry 8");
        }
    }
}

#[test]
fn any_doubt_outweighs_a_verified_witness() {
    for (why, all, verifies) in [
        ("no doubt", vec![facts(1, 0), verified(2)], true),
        ("it is damaged", vec![damaged(facts(1, 0)), verified(2)], false),
        ("a dispute", vec![facts(1, 0), verified(2), facts(3, 1)], false),
        ("an outvoted member", vec![facts(1, 0), verified(2), facts(3, 0), facts(4, 1)], true),
        ("an outvoted verified member", vec![facts(1, 0), verified(2), facts(3, 0), verified_with(4, 1)], false),
    ] {
        assert_eq!(confirmed(1, 5, &all).verifies, verifies, "{why}");
    }
    let first = round(&mut Judge::default(), &members(3), &[facts(1, 0), verified(2), facts(3, 1)], 0);
    assert_eq!(first, Verdict { equal_ids: vec![2], has_suspicion: true, ..Verdict::default() });

    let (mut judge, _) = after_two_rounds(&members(2), &[facts(1, 0), verified(2)]);
    let later = round(&mut judge, &members(2), &[facts(1, 0), ahead(verified(2))], 2);
    assert_eq!(later, Verdict { equal_ids: vec![2], ..Verdict::default() }, "only this round counts");
}

#[test]
fn an_unverified_majority_verifies_only_if_no_verified_voter_can_have_been_overlooked() {
    for (why, members, more, verifies) in [
        ("a silent learner", with_learner(3), None, true),
        ("an unverified voter that is ahead", members(3), Some(ahead(facts(3, 0))), true),
        ("a verified voter that is ahead", members(3), Some(ahead(verified(3))), false),
    ] {
        let all: Vec<_> = [facts(1, 0), facts(2, 0)].into_iter().chain(more).collect();
        assert_eq!(after_two_rounds(&members, &all).1.verifies, verifies, "{why}");
    }
}

#[test]
fn a_damaged_member_yields_unless_only_it_is_verified() {
    for (one, other, is_disputed) in [
        (facts(1, 1), facts(2, 0), false),
        (facts(1, 1), verified(2), false),
        (verified_with(1, 1), verified(2), false),
        (verified_with(1, 1), facts(2, 0), true),
    ] {
        let all = [damaged(one), other];
        assert_eq!([1, 2].map(|own_id| confirmed(own_id, 2, &all).is_disputed), [is_disputed; 2], "{all:?}");
    }
}

#[test]
fn a_single_voter_outvotes_a_learner_only_if_it_is_verified() {
    for (all, outvoted_ids) in [
        (vec![facts(1, 0), facts(2, 1)], vec![]),
        (vec![verified(1), facts(2, 1)], vec![2]),
        (vec![facts(1, 0), facts(2, 0), facts(3, 1)], vec![3]),
    ] {
        assert_eq!(after_two_rounds(&with_learner(all.len() as u64), &all).1.outvoted_ids, outvoted_ids, "{all:?}");
    }
}

#[test]
fn a_first_sighting_expires_and_ends_with_either_member() {
    let all = [facts(1, 0), facts(2, 1)];
    for (secs, is_confirmed) in [(60, true), (61, false)] {
        let mut judge = Judge::default();
        round(&mut judge, &members(2), &all, 0);
        let verdict = round(&mut judge, &members(2), &all, secs);
        assert_eq!((verdict.is_disputed, verdict.has_suspicion), (is_confirmed, !is_confirmed), "after {secs} s");
    }
    for staying in 0..2 {
        let mut judge = Judge::default();
        round(&mut judge, &members(2), &all, 0);
        assert_eq!(round(&mut judge, &members(2)[staying..=staying], &all[staying..=staying], 1), Verdict::default());
    }
}

/// The members 2 and 4 differ from a verified majority, and from each other. The first is the judge's own.
fn two_outvoted() -> (Judge, IntegrityFacts) {
    let all = [facts(2, 1), verified(1), verified(3), facts(4, 2), verified(5)];
    let (judge, verdict) = after_two_rounds(&members(5), &all);
    assert_eq!(verdict.outvoted_ids, [2, 4]);
    let mut own = all[0].clone();
    verdict.store_in(&mut own);
    (judge, own)
}

#[test]
fn a_replaced_database_ends_the_verdicts_about_it_and_no_others() {
    let (mut judge, own) = two_outvoted();
    let mut own = IntegrityFacts { verdict_lost: true, ..own };
    judge.forget(&mut own);
    assert_eq!(own, facts(2, 1));
    assert_eq!(round(&mut judge, &members(5), &[own], 2), Verdict { outvoted_ids: vec![4], ..Verdict::default() });
}

#[test]
fn differences_from_silent_members_end_only_with_the_data_of_a_verified_opponent() {
    let after = |opponent| round(&mut two_outvoted().0, &members(5), &[facts(2, 0), opponent], 2);
    let expected = Verdict { equal_ids: vec![1], outvoted_ids: vec![4], verifies: true, ..Verdict::default() };
    assert_eq!(after(verified(1)), expected);
    assert_eq!(after(facts(1, 0)).differing_ids, [3, 4, 5]);
}

#[test]
fn a_member_that_agrees_with_a_majority_again_is_no_longer_outvoted() {
    let (mut judge, _) = after_two_rounds(&members(3), &[facts(1, 1), facts(2, 0), facts(3, 0)]);
    let verdict = round(&mut judge, &members(3), &[facts(1, 0), facts(2, 0)], 2);
    assert_eq!((verdict.outvoted_ids, verdict.differing_ids), (vec![], vec![3]));
}

#[test]
fn a_comparison_of_hashes_lasts_only_as_long_as_the_hashes() {
    let with = |compaction_hashes| IntegrityFacts { compaction_hashes, ..facts(1, 0) };
    let (own, equal, differing) = (hash(1, 4, 9, 7), hash(2, 4, 9, 7), hash(3, 4, 9, 8));
    let (mut judge, verdict) = after_two_rounds(&members(4), &[with(vec![own, equal, differing]), facts(4, 1)]);
    assert_eq!((verdict.differing_ids, verdict.difference), (vec![3, 4], "keys or values at revision 9".to_owned()));
    for (hashes, equal_keys_ids, differing_ids) in
        [(vec![own, differing], vec![], vec![3, 4]), (vec![own, equal], vec![2], vec![4])]
    {
        let verdict = round(&mut judge, &members(4), &[with(hashes)], 2);
        assert_eq!((verdict.equal_keys_ids, verdict.differing_ids), (equal_keys_ids, differing_ids));
    }
}

#[test]
fn hashes_are_compared_only_for_the_same_revisions() {
    let own = [hash(1, 0, 4, 6), hash(1, 4, 9, 7)];
    for (told, expected) in [
        (hash(2, 0, 4, 6), Some(true)),
        (hash(2, 4, 9, 7), Some(true)),
        (hash(2, 4, 9, 6), Some(false)),
        (hash(2, 0, 9, 7), None),
        (hash(2, 4, 8, 7), None),
    ] {
        assert_eq!(crate::is_hash_equal(&own, &told), expected, "{told:?}");
    }
}

#[test]
fn the_newest_comparable_digests_decide() {
    let verdict = |one: Vec<StateDigest>, other| {
        confirmed(
            1,
            2,
            &[IntegrityFacts { digests: one, ..facts(1, 0) }, IntegrityFacts { digests: other, ..facts(2, 0) }],
        )
    };
    let unswept = |index| StateDigest { swept_revision: -1, ..digest(index, 0) };
    assert_eq!(verdict(vec![unswept(8)], vec![unswept(8)]), Verdict::default());
    assert_eq!(verdict(vec![unswept(8), digest(7, 0)], vec![unswept(8), digest(7, 1)]).differing_ids, [2]);
    assert_eq!(
        verdict(vec![digest(9, 5), digest(8, 0), digest(7, 0)], vec![digest(8, 0), digest(7, 1)]).equal_ids,
        [2]
    );
    let never_compacted = StateDigest { compact_revision: -1, ..digest(8, 0) };
    assert_eq!(verdict(vec![never_compacted], vec![digest(8, 0)]).equal_ids, [2]);
}

#[test]
fn a_lost_verdict_is_replaced_only_by_a_comparison_of_digests() {
    for (verdict, is_compared) in [
        (Verdict::default(), false),
        (Verdict { equal_keys_ids: vec![2], ..Verdict::default() }, false),
        (Verdict { equal_ids: vec![2], ..Verdict::default() }, true),
        (Verdict { differing_ids: vec![2], ..Verdict::default() }, true),
    ] {
        for verdict_lost in [false, true] {
            let mut own = IntegrityFacts { verdict_lost, ..facts(1, 0) };
            verdict.clone().store_in(&mut own);
            assert_eq!(own.verdict_lost, verdict_lost && !is_compared, "{verdict:?}");
            assert_eq!((&own.equal_ids, &own.equal_keys_ids), (&verdict.equal_ids, &verdict.equal_keys_ids));
        }
    }
}

//! What a member may do with what it knows: lead, give up its database, repair itself, or join anew.

use super::*;
use crate::Admission;

fn outvoted(facts: IntegrityFacts) -> IntegrityFacts {
    IntegrityFacts { outvoted_ids: vec![facts.id], ..facts }
}

fn disputed(facts: IntegrityFacts) -> IntegrityFacts {
    IntegrityFacts { disputed: true, ..facts }
}

fn without_directory(facts: IntegrityFacts) -> IntegrityFacts {
    IntegrityFacts { lost_directory: "/data".to_owned(), ..facts }
}

#[test]
fn each_fault_has_its_consequences() {
    // Whether it may lead, whether others may copy it, whether it must be kept, and whether a restart must remember it.
    for (why, own, expected) in [
        ("sound", verified(1), [true, true, false, false]),
        ("unverified", facts(1, 0), [true, false, false, false]),
        ("damaged", damaged(verified(1)), [false, false, false, false]),
        ("unopened", crate::facts_of_unopened(1), [false, false, false, false]),
        ("without directory", without_directory(verified(1)), [false, false, false, false]),
        ("repairing", IntegrityFacts { repairing: true, ..verified(1) }, [true, false, false, false]),
        ("outvoted", outvoted(verified(1)), [false, false, true, true]),
        ("another is outvoted", IntegrityFacts { outvoted_ids: vec![2], ..verified(1) }, [true, true, false, false]),
        ("disputed and verified", disputed(verified(1)), [true, false, true, true]),
        ("disputed and unverified", disputed(facts(1, 0)), [false, false, true, true]),
        ("verdict lost", IntegrityFacts { verdict_lost: true, ..facts(1, 0) }, [true, false, true, false]),
    ] {
        let lasting = crate::lasting_facts(&own);
        let found = [crate::is_fit(&own), crate::repair::can_donate(&own), crate::may_differ(&own), lasting.is_some()];
        assert_eq!((own.id, found), (1, expected), "{why}");
    }
}

#[test]
fn only_the_verdict_about_the_member_itself_outlasts_a_restart() {
    let lasting = IntegrityFacts {
        id: 1,
        differing_ids: vec![2, 3],
        difference: "leases at entry 8".to_owned(),
        outvoted_ids: vec![1],
        disputed: true,
        overruled: true,
        ..IntegrityFacts::default()
    };
    let own = IntegrityFacts { outvoted_ids: vec![1, 4], equal_ids: vec![4], verified: true, ..lasting.clone() };
    assert_eq!(crate::lasting_facts(&own), Some(lasting));
}

#[test]
fn a_snapshot_replaces_a_database_without_a_copy_only_if_nothing_can_be_lost() {
    use Admission::{KeepAsDifferent, KeepAsPrecaution, Refuse, Replace};
    let senders = Senders { distrusted: vec![2], uncompared: vec![3], confirmed: vec![4] };
    for (own, expected) in [
        (facts(1, 0), [Refuse, Replace, Replace]),
        (verified(1), [Refuse, KeepAsPrecaution, Replace]),
        (disputed(verified(1)), [Refuse, KeepAsDifferent, KeepAsDifferent]),
    ] {
        assert_eq!([2, 3, 4].map(|sender| senders.admit(sender, &own)), expected, "{own:?}");
    }
}

#[test]
fn a_member_trusts_its_own_verdict_about_itself_and_waits_only_for_senders_with_digests() {
    let senders = |own: &IntegrityFacts, others: &[IntegrityFacts]| {
        let situation = Situation { own, members: &members(4), others, ids_without_facts: &[4] };
        Senders::of(&situation, &Judge::default(), Duration::ZERO)
    };
    let blaming = IntegrityFacts { outvoted_ids: vec![1], ..verified(2) };
    let expected = Senders { confirmed: vec![1, 2], uncompared: vec![3], distrusted: vec![] };
    assert_eq!(senders(&verified(1), &[blaming, facts(3, 0)]), expected);
    for own in [facts(1, 0), outvoted(verified(1))] {
        assert_eq!(senders(&own, &[verified(2), facts(3, 0)]), Senders { confirmed: vec![2], ..Senders::default() });
    }
}

#[test]
fn a_requested_repair_needs_a_directory_and_a_donor_that_nobody_blames() {
    let own = damaged(facts(1, 0));
    let blaming = IntegrityFacts { outvoted_ids: vec![2], ..facts(3, 0) };
    for (own, count, others, expected) in [
        (&own, 3, vec![verified(2)], Ok(2)),
        (&own, 3, vec![verified(2), blaming], Err(Obstacle::NoDonor)),
        (&own, 1, vec![], Err(Obstacle::Alone)),
        (&without_directory(own.clone()), 3, vec![verified(2)], Err(Obstacle::LostDirectory)),
    ] {
        let situation = Situation { own, members: &members(count), others: &others, ids_without_facts: &[] };
        assert_eq!(situation.donor(), expected);
        // To turn automatic repairs on would not help a member that is alone.
        assert_eq!(
            situation.automatic_donor(false),
            Err(if count == 1 { Obstacle::Alone } else { Obstacle::TurnedOff })
        );
    }
}

#[test]
fn at_the_same_index_another_member_knows_better_whether_repairs_are_paused() {
    for (own_paused, other_paused) in [(true, false), (false, true)] {
        let own = IntegrityFacts { paused: own_paused, ..damaged(facts(1, 0)) };
        let others = [IntegrityFacts { paused: other_paused, ..verified(2) }];
        let situation = Situation { own: &own, members: &members(2), others: &others, ids_without_facts: &[] };
        assert_eq!(situation.automatic_donor(true), if other_paused { Err(Obstacle::Paused) } else { Ok(2) });
    }
}

#[test]
fn only_obstacles_that_depend_on_other_members_pass_by_themselves() {
    use Obstacle::*;
    assert!([NoDonor, NoSoundMajority, LogInDoubt, Waits(2)].iter().all(Obstacle::is_transient));
    assert!(
        ![TurnedOff, Paused, CameBack, OldCopies, LostDirectory, Differs, Alone].iter().any(Obstacle::is_transient)
    );
}

#[test]
fn a_log_that_may_be_an_older_copy_needs_a_majority_of_other_voters_with_their_files() {
    let learner = Member { id: 9, is_learner: true, ..Member::default() };
    for (voters, others, ids_without_facts, has_majority) in [
        (3, vec![facts(2, 0), damaged(facts(3, 0))], vec![], true),
        (3, vec![facts(2, 0)], vec![3], true),
        (3, vec![facts(2, 0), facts(9, 0)], vec![], false),
        (3, vec![facts(2, 0), without_directory(facts(3, 0))], vec![], false),
        (4, vec![], vec![2, 3], false),
        (4, vec![], vec![2, 3, 4], true),
        (5, vec![], vec![2, 3], false),
        (5, vec![], vec![2, 3, 4], true),
    ] {
        let members = [members(voters), vec![learner.clone()]].concat();
        let situation =
            Situation { own: &facts(1, 0), members: &members, others: &others, ids_without_facts: &ids_without_facts };
        assert_eq!(situation.has_other_majority(), has_majority, "{voters} voters, {others:?}, {ids_without_facts:?}");
        assert_eq!(situation.has_all_writes(false), has_majority.then_some(()).ok_or(Obstacle::LogInDoubt));
        assert_eq!(situation.has_all_writes(true), Ok(()));
    }
}

#[test]
fn members_of_etcd_count_for_a_rejoin_and_members_in_doubt_do_not() {
    let decide = |others: &[IntegrityFacts], ids_without_facts: &[u64], is_enabled| {
        Situation { own: &facts(1, 0), members: &members(3), others, ids_without_facts }.may_rejoin(is_enabled, true)
    };
    assert_eq!(decide(&[], &[2, 3], true), Ok(()));
    assert_eq!(decide(&[], &[2, 3], false), Err(Obstacle::TurnedOff));
    assert_eq!(decide(&[verified(2), facts(3, 0)], &[], true), Ok(()));
    for doubtful in [disputed(verified(3)), IntegrityFacts { log_damage_needed: true, ..verified(3) }] {
        assert_eq!(decide(&[verified(2), doubtful], &[], true), Err(Obstacle::NoSoundMajority));
    }
}

#[test]
fn a_damaged_leader_hands_over_to_fit_members_that_nobody_blames() {
    let own = IntegrityFacts { outvoted_ids: vec![4, 6], ..damaged(verified(1)) };
    let others = [facts(2, 0), damaged(verified(3)), verified(4)];
    assert_eq!(
        Situation { own: &own, members: &members(7), others: &others, ids_without_facts: &[5, 6] }.successors(),
        [2, 5]
    );
}

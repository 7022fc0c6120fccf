//! Expiration of leases, and when renewals, checkpoints and revocations are due.

use super::*;

const fn at(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

fn granted(id: i64, ttl_secs: i64) -> LeaseChange {
    LeaseChange::Granted { id, ttl_secs }
}

#[test]
fn only_a_primary_lets_leases_end() {
    let mut lessor = Lessor::new(None);
    lessor.apply(granted(1, 5), at(0));
    assert!(lessor.expired(at(100), 0).is_empty());
    assert_eq!(lessor.renew(1, at(100)), Err(RenewError::NotPrimary));
    lessor.promote(at(1), at(100));
    assert_eq!(lessor.time_left(1, at(100)), Some(LeaseTime { left_secs: 6, granted_secs: 5 }));
    assert!(lessor.expired(at(105), 0).is_empty());
    assert_eq!(lessor.expired(at(106), 0), [1]);
    assert_eq!(lessor.renew(1, at(106)), Err(RenewError::Expired));
    lessor.demote();
    assert!(lessor.expired(at(300), 0).is_empty());
}

#[test]
fn renewal_moves_the_end_and_revocation_is_retried() {
    let mut lessor = Lessor::new(None);
    lessor.promote(at(0), at(0));
    lessor.apply(granted(7, 10), at(0));
    assert_eq!(lessor.renew(7, at(8)), Ok(Renewed { ttl_secs: 10, clear_checkpoint: false }));
    assert!(lessor.expired(at(10), 0).is_empty());
    assert_eq!(lessor.expired(at(18), 0), [7]);
    assert!(lessor.expired(at(19), 0).is_empty());
    assert_eq!(lessor.expired(at(21), 0), [7]);
    lessor.apply(LeaseChange::Revoked { id: 7 }, at(21));
    assert!(lessor.expired(at(99), 0).is_empty());
    assert_eq!(lessor.renew(7, at(22)), Err(RenewError::NotFound));
}

#[test]
fn a_scan_returns_a_limited_number() {
    let mut lessor = Lessor::new(None);
    lessor.promote(at(0), at(0));
    for id in 1..=600 {
        lessor.apply(granted(id, 2), at(0));
    }
    assert_eq!(lessor.expired(at(2), 0).len(), 250);
    assert_eq!(lessor.expired(at(2) + NEXT_SCAN, 0).len(), 250);
    assert_eq!(lessor.expired(at(3), 0).len(), 100);
}

#[test]
fn a_promotion_spreads_the_ends() {
    let mut lessor = Lessor::new(None);
    for id in 1..=2000 {
        lessor.apply(granted(id, 10), at(0));
    }
    lessor.promote(at(1), at(0));
    let ends = |s: u64| (1..=2000).filter(|id| lessor.time_left(*id, at(0)).unwrap().left_secs as u64 == s).count();
    assert_eq!((ends(11), ends(12), ends(13)), (750, 750, 500));
}

#[test]
fn checkpoints_come_every_interval_and_carry_over() {
    let mut lessor = Lessor::new(Some(at(300)));
    lessor.promote(at(0), at(0));
    lessor.apply(granted(1, 1000), at(0));
    lessor.apply(granted(2, 100), at(0));
    assert!(lessor.due_checkpoints(at(299)).is_empty());
    assert_eq!(lessor.due_checkpoints(at(300)), [(1, 700)]);
    lessor.apply(LeaseChange::Checkpointed { id: 1, remaining_secs: 700 }, at(300));
    assert_eq!(lessor.due_checkpoints(at(600)), [(1, 400)]);
    lessor.apply(LeaseChange::Checkpointed { id: 1, remaining_secs: 400 }, at(600));
    lessor.demote();
    lessor.promote(at(1), at(610));
    assert_eq!(lessor.time_left(1, at(610)).unwrap().left_secs, 401);
    assert!(lessor.renew(1, at(611)).unwrap().clear_checkpoint);
    assert_eq!(lessor.time_left(1, at(611)).unwrap().left_secs, 1000);
    assert!(!lessor.renew(1, at(612)).unwrap().clear_checkpoint);
}

#[test]
fn a_revocation_under_way_is_not_repeated() {
    let mut lessor = Lessor::new(None);
    lessor.promote(at(0), at(0));
    lessor.apply(granted(7, 5), at(0));
    assert_eq!(lessor.expired(at(5), 40), [7]);
    lessor.revoking(&[7], 42);
    assert!(lessor.expired(at(8), 41).is_empty());
    // it was applied, but the lease still exists, so the revocation was refused
    assert_eq!(lessor.expired(at(11), 42), [7]);
    // another leader does not know about the revocation
    lessor.revoking(&[7], 50);
    lessor.demote();
    lessor.promote(at(1), at(12));
    assert_eq!(lessor.expired(at(18), 42), [7]);
}

/// Otherwise it would shorten the renewed lease under the next leader.
#[test]
fn a_checkpoint_under_way_is_cleared_behind_itself() {
    let mut lessor = Lessor::new(Some(at(300)));
    lessor.promote(at(0), at(0));
    lessor.apply(granted(1, 1000), at(0));
    assert_eq!(lessor.due_checkpoints(at(300)), [(1, 700)]);
    assert!(lessor.renew(1, at(301)).unwrap().clear_checkpoint);
}

#[test]
fn a_checkpoint_of_others_is_cleared_even_where_none_are_made() {
    let mut lessor = Lessor::new(None);
    lessor.apply(granted(1, 1000), at(0));
    lessor.apply(LeaseChange::Checkpointed { id: 1, remaining_secs: 50 }, at(0));
    lessor.promote(at(1), at(0));
    assert_eq!(lessor.time_left(1, at(0)), Some(LeaseTime { left_secs: 51, granted_secs: 1000 }));
    assert_eq!(lessor.renew(1, at(1)), Ok(Renewed { ttl_secs: 1000, clear_checkpoint: true }));
    assert_eq!(lessor.time_left(1, at(1)).unwrap().left_secs, 1000);
}

#[test]
fn a_lease_lasts_at_least_as_long_as_this_leader_s_minimum() {
    let mut lessor = Lessor::new(None).with_ttl_min(7);
    lessor.promote(at(0), at(0));
    lessor.apply(granted(1, 2), at(0));
    assert!(lessor.expired(at(6), 0).is_empty());
    assert_eq!(lessor.expired(at(7), 0), [1]);
}

#[test]
fn the_time_left_counts_whole_seconds_towards_zero_and_only_on_the_primary() {
    let mut lessor = Lessor::new(None);
    lessor.promote(at(0), at(0));
    lessor.apply(granted(1, 10), at(5));
    let left = |millis| lessor.time_left(1, Duration::from_millis(millis)).unwrap().left_secs;
    assert_eq!([5000, 5001, 14_999, 15_999, 16_000, 18_500].map(left), [10, 9, 0, 0, -1, -3]);
    assert!(lessor.is_primary() && lessor.knows(1) && !lessor.knows(2));
    lessor.demote();
    assert_eq!((lessor.is_primary(), lessor.time_left(1, at(6)), lessor.times_left(at(6)).count()), (false, None, 0));
}

#[test]
fn a_reset_keeps_only_the_leases_of_the_snapshot() {
    let mut lessor = Lessor::new(None);
    lessor.apply(granted(1, 10), at(0));
    lessor.reset(&[granted(3, 10), granted(2, 20)], at(0));
    assert_eq!(lessor.by_time_left(), [2, 3]);
}

#[test]
fn a_lease_expires_once_however_many_renewals_it_had() {
    let mut lessor = Lessor::new(None);
    lessor.promote(at(0), at(0));
    lessor.apply(granted(1, 10), at(0));
    (0..3).for_each(|second| assert!(lessor.renew(1, at(second)).is_ok()));
    assert_eq!([12, 14, 15].map(|second| lessor.expired(at(second), 0)), [vec![1], vec![], vec![1]]);
}

#[test]
fn renewals_fill_the_queues_only_up_to_a_bound_and_lose_no_end_or_checkpoint() {
    let mut lessor = Lessor::new(Some(at(300)));
    lessor.promote(at(0), at(0));
    (1..=3).for_each(|id| lessor.apply(granted(id, 1000), at(0)));
    let mut longest = (0, 0);
    for second in 1..=200 {
        lessor.renew(3, at(second)).unwrap();
        longest = (longest.0.max(lessor.ends.len()), longest.1.max(lessor.checkpoints.len()));
    }
    assert!(longest.0 <= 150 && longest.1 <= 150, "{longest:?}");
    assert_eq!(lessor.due_checkpoints(at(300)), [(1, 700), (2, 700), (3, 900)]);
    assert_eq!(lessor.expired(at(1000), 0), [1, 2]);
}

#[test]
fn a_checkpoint_is_made_only_of_a_lease_that_has_lost_time_and_outlasts_the_interval() {
    let mut lessor = Lessor::new(Some(at(300)));
    lessor.promote(at(0), at(0));
    [(1, 300), (2, 301), (3, 310), (4, 1000)].into_iter().for_each(|(id, ttl)| lessor.apply(granted(id, ttl), at(0)));
    [1, 4].into_iter().for_each(|id| assert!(lessor.renew(id, at(200)).is_ok()));
    lessor.renew(4, at(301)).unwrap();
    assert_eq!(lessor.due_checkpoints(at(301)), [(3, 9)]);
    lessor.apply(LeaseChange::Checkpointed { id: 3, remaining_secs: 9 }, at(301));
    assert!(lessor.checkpoints.iter().all(|Reverse((_, id))| *id != 3), "it ends before the next one");
}

#[test]
fn an_entry_has_at_most_a_thousand_checkpoints() {
    let mut lessor = Lessor::new(Some(at(300)));
    lessor.promote(at(0), at(0));
    (1..=1001).for_each(|id| lessor.apply(granted(id, 1000), at(0)));
    assert_eq!([(); 3].map(|()| lessor.due_checkpoints(at(300)).len()), [1000, 1, 0]);
}

#[test]
fn ends_are_spread_from_a_thousand_leases_on_and_never_come_earlier() {
    let ends_per_second = |groups: &[(usize, i64)]| {
        let mut lessor = Lessor::new(None);
        let ttls = groups.iter().flat_map(|(count, ttl)| std::iter::repeat_n(*ttl, *count));
        ttls.zip(1..).for_each(|(ttl, id)| lessor.apply(granted(id, ttl), at(0)));
        lessor.promote(at(0), at(0));
        let mut counts = BTreeMap::new();
        lessor.times_left(at(0)).for_each(|(_, left)| *counts.entry(left.as_secs()).or_insert(0) += 1);
        Vec::from_iter(counts)
    };
    assert_eq!(ends_per_second(&[(999, 10)]), [(10, 999)]);
    assert_eq!(ends_per_second(&[(1000, 10)]), [(10, 750), (11, 250)]);
    assert_eq!(ends_per_second(&[(800, 10), (750, 11), (750, 20)]), [(10, 750), (11, 750), (12, 50), (20, 750)]);
}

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

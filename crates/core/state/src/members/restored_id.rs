//! The ID of a cluster whose revision a restore has raised by default.
//!
//! etcd's tools don't raise it, and members with different revisions would never notice that. So the lower half of the
//! ID depends on the raised revision, which keeps such members apart. The upper half stays etcd's, so that a member
//! can tell why it refuses another one.

const LOWER_HALF_BITS: u32 = 32;

/// `cluster_id` is the ID that etcd derives from the members. The result always differs from it.
pub fn restored_cluster_id(cluster_id: u64, raised_revision: i64) -> u64 {
    cluster_id ^ (1 + raised_revision.unsigned_abs() % u64::from(u32::MAX))
}

/// The reason for the log, if a restore is why two members have different cluster IDs.
pub fn restore_mismatch(one_cluster_id: u64, other_cluster_id: u64) -> Option<&'static str> {
    let upper_half = one_cluster_id >> LOWER_HALF_BITS;
    let is_related = upper_half != 0 && upper_half == other_cluster_id >> LOWER_HALF_BITS;
    (is_related && one_cluster_id != other_cluster_id).then_some(
        "the two members have different revisions: `snapshot restore` has raised that of one by default, and the other \
         is from before that restore, or from another file, tool or --bump-revision. Restore all members from one file, \
         with the same tool and flags",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_raised_revision_has_its_own_id_and_only_these_are_explained() {
        let of_etcd = 0xcdf8_1819_4e3a_8c32;
        let revisions = [1_000_000_002, 1_000_000_003, i64::from(u32::MAX), 1 << 61];
        let ids = Vec::from_iter(revisions.map(|it| restored_cluster_id(of_etcd, it)).into_iter().chain([of_etcd]));
        // All releases must agree on it, because each member is restored on its own machine.
        assert_eq!(ids[0], 0xcdf8_1819_75a0_4631);
        for (position, id) in ids.iter().enumerate() {
            assert!(ids[..position].iter().all(|other| restore_mismatch(*id, *other).is_some()));
            assert_eq!([*id, 0x8e9e_05c5_2164_694d, 0].map(|other| restore_mismatch(*id, other)), [None; 3]);
        }
    }
}

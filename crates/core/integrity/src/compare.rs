//! Compares two members. `None` always means that they could not be compared.

use proto::quoratepb::{CompactionHash, IntegrityFacts, StateDigest};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Equal,
    /// The keys were equal at a compaction. Nothing is known about later changes, leases or users.
    EqualKeys,
    /// With a phrase that says what differs.
    Differs(String),
}

/// Compares the digests at the newest index for which both members have comparable ones.
pub(crate) fn by_digests(one: &IntegrityFacts, other: &IntegrityFacts) -> Option<Outcome> {
    let recent_index = one.recent_index.max(other.recent_index);
    one.digests.iter().find_map(|digest| {
        let counterpart = other.digests.iter().find(|counterpart| counterpart.index == digest.index)?;
        match differing_part(digest, counterpart) {
            Some(part) => Some(Outcome::Differs(format!("{part} at entry {}", digest.index))),
            None => (have_same_sweep_progress(digest, counterpart) && digest.index >= recent_index)
                .then_some(Outcome::Equal),
        }
    })
}

fn have_same_sweep_progress(one: &StateDigest, other: &StateDigest) -> bool {
    one.swept_revision >= 0 && one.swept_revision == other.swept_revision
}

fn differing_part(one: &StateDigest, other: &StateDigest) -> Option<&'static str> {
    let parts = [
        ("the revision", one.revision != other.revision),
        ("the compacted revision", one.compact_revision.max(0) != other.compact_revision.max(0)),
        ("the number of keys", one.live_keys != other.live_keys),
        ("keys or values", have_same_sweep_progress(one, other) && one.records != other.records),
        ("leases", one.leases != other.leases),
        ("users or roles", one.users != other.users),
        ("alarms", one.alarms != other.alarms),
        ("members", one.members != other.members),
    ];
    parts.into_iter().find_map(|(part, differs)| differs.then_some(part))
}

/// Whether another member's hash equals this member's own one of the same revisions.
pub fn is_hash_equal(own: &[CompactionHash], told: &CompactionHash) -> Option<bool> {
    own.iter().find(|hash| span(hash) == span(told)).map(|hash| hash.hash == told.hash)
}

/// The revisions that a hash covers.
fn span(hash: &CompactionHash) -> (i64, i64) {
    (hash.previous_revision, hash.revision)
}

/// Compares the hashes of the newest compaction that both members began at the same revision.
pub(crate) fn by_hashes(hashes: &[CompactionHash], one: u64, other: u64) -> Option<Outcome> {
    let of = |id: u64| hashes.iter().filter(move |hash| hash.member_id == id);
    let pairs = of(one).filter_map(|hash| Some((hash, of(other).find(|found| span(found) == span(hash))?)));
    let (hash, counterpart) = pairs.max_by_key(|(hash, _)| hash.revision)?;
    if hash.hash == counterpart.hash {
        return Some(Outcome::EqualKeys);
    }
    Some(Outcome::Differs(format!("keys or values at revision {}", hash.revision)))
}

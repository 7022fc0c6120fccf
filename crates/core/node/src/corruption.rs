//! Corruption checks: compares hashes of the members' data.
//!
//! The caller requests the hashes. Two hashes are only compared if they cover the same data: the same revision and the
//! same previous compaction. A hash that is [ambiguous](HashKv::is_ambiguous) is compared with none.

use std::collections::BTreeMap;

use mvcc::HashKv;

/// The response of a member to a HashKV request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerHash {
    pub member: u64,
    pub answer: HashResponse,
}

/// The result of a HashKV request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HashResponse {
    Hash {
        hash: u32,
        /// The compacted revision at which the hashed range begins.
        compact_revision: i64,
        /// The current revision of the member.
        revision: i64,
    },
    /// The member has already compacted the revision.
    Compacted,
    /// The member has not reached the revision yet.
    Future,
    /// No usable response.
    Unavailable,
}

/// The data of this member differ from the others'. It must not serve requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{member:x} found data inconsistency with peers")]
pub struct Inconsistent {
    pub member: u64,
}

/// The check before a member starts to serve. `own` is its hash at its current revision, at which the others were
/// asked for theirs. It fails if a member differs, unless a majority agrees with this one.
pub fn initial(member: u64, own: &HashKv, peers: &[PeerHash]) -> Result<(), Inconsistent> {
    match compaction(member, own, peers) {
        HashComparison::Differ(blamed) if blamed.contains(&member) || blamed == [0] => Err(Inconsistent { member }),
        _ => Ok(()),
    }
}

/// The leader's periodic check. `first` is its hash at the revision for which the others were asked; `second` the same
/// after a linearizable read. Returns the member for which to raise the alarm, at most one per round: one of the minority,
/// which may be the leader, or 0 if there is no majority.
pub fn periodic(leader: u64, first: &HashKv, second: &HashKv, peers: &[PeerHash]) -> Option<u64> {
    let same_moment = first.hash_revision == second.hash_revision && first.compact_revision == second.compact_revision;
    if same_moment && first.hash != second.hash {
        return Some(leader);
    }
    if let HashComparison::Differ(blamed) = compaction(leader, first, peers) {
        return blamed.first().copied();
    }
    // No member can be ahead of a linearizable read.
    let is_ahead = |peer: &&PeerHash| match peer.answer {
        HashResponse::Hash { compact_revision, revision, .. } => {
            revision > second.current_revision || compact_revision > second.compact_revision
        }
        HashResponse::Compacted | HashResponse::Future | HashResponse::Unavailable => false,
    };
    let ahead: Vec<u64> = peers.iter().filter(is_ahead).map(|peer| peer.member).collect();
    let answering = peers.iter().filter(|peer| matches!(peer.answer, HashResponse::Hash { .. })).count();
    let quorum = peers.len().div_ceil(2) + 1;
    match ahead.len() {
        0 => None,
        count if count >= quorum => Some(leader),
        count if 1 + answering - count >= quorum => Some(ahead[0]),
        _ => Some(0),
    }
}

/// The result of comparing the hashes of one compaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HashComparison {
    /// All members have the same hash.
    Equal,
    /// All comparable hashes are equal, but some members did not respond or have a different previous compaction.
    Incomplete,
    /// These members differ from the quorum; `[0]` if no hash has a quorum.
    Differ(Vec<u64>),
}

/// Compares the leader's hash of a compaction with those of all other members.
pub fn compaction(leader: u64, own: &HashKv, peers: &[PeerHash]) -> HashComparison {
    let mut groups = BTreeMap::from([(own.hash, vec![leader])]);
    let mut compared = 0;
    for peer in peers {
        if let HashResponse::Hash { hash, compact_revision, .. } = peer.answer
            && compact_revision == own.compact_revision
            && !own.is_ambiguous
        {
            compared += 1;
            groups.entry(hash).or_default().push(peer.member);
        }
    }
    if groups.len() == 1 {
        return if compared == peers.len() { HashComparison::Equal } else { HashComparison::Incomplete };
    }
    let members = peers.len() + 1;
    let quorum = members / 2 + 1;
    match groups.iter().find(|(_, members)| members.len() >= quorum).map(|(hash, _)| *hash) {
        Some(right) => {
            groups.remove(&right);
            HashComparison::Differ(groups.into_values().flatten().collect())
        }
        None => HashComparison::Differ(vec![0]),
    }
}

/// Tracks which compactions the leader still has to compare.
#[derive(Clone, Copy, Debug, Default)]
pub struct CompactionChecks {
    checked: i64,
}

impl CompactionChecks {
    /// The hashes to compare, newest first, from the remembered ones ([`mvcc::Image::compaction_hashes`]). The caller
    /// compares them in order until [`CompactionChecks::record`] reports the end.
    pub fn due(&self, remembered: &[HashKv]) -> Vec<HashKv> {
        let mut due: Vec<HashKv> =
            remembered.iter().copied().filter(|hash| hash.hash_revision > self.checked && !hash.is_ambiguous).collect();
        due.sort_by_key(|hash| std::cmp::Reverse(hash.hash_revision));
        due
    }

    /// Compares one compaction and records the result. Returns the members for which to raise the alarm, and whether
    /// the round is finished. Records nothing if there are no other members.
    pub fn compare(&mut self, leader: u64, own: &HashKv, peers: &[PeerHash]) -> (Vec<u64>, bool) {
        if peers.is_empty() {
            return (Vec::new(), false);
        }
        match compaction(leader, own, peers) {
            HashComparison::Equal => {
                self.checked = self.checked.max(own.hash_revision);
                (Vec::new(), true)
            }
            HashComparison::Incomplete => (Vec::new(), false),
            HashComparison::Differ(members) => (members, true),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own(hash: u32) -> HashKv {
        HashKv { hash, hash_revision: 10, compact_revision: 5, current_revision: 10, is_ambiguous: false }
    }

    fn peer(member: u64, hash: u32, compact_revision: i64) -> PeerHash {
        PeerHash { member, answer: HashResponse::Hash { hash, compact_revision, revision: 10 } }
    }

    fn silent(member: u64, answer: HashResponse) -> PeerHash {
        PeerHash { member, answer }
    }

    #[test]
    fn a_start_is_refused_only_over_what_can_be_compared() {
        let text = initial(0xab, &own(1), &[peer(2, 9, 5), peer(3, 9, 5)]).unwrap_err().to_string();
        assert_eq!(initial(1, &own(1), &[peer(2, 1, 5), peer(3, 9, 5)]), Ok(()), "another member is the odd one");
        assert!(initial(1, &own(1), &[peer(2, 9, 5), silent(3, HashResponse::Unavailable)]).is_err());
        assert_eq!(text, "ab found data inconsistency with peers");
        assert_eq!(initial(1, &own(1), &[peer(2, 1, 5), peer(3, 9, 4)]), Ok(()), "another compaction");
        let others =
            [silent(2, HashResponse::Future), silent(3, HashResponse::Compacted), silent(4, HashResponse::Unavailable)];
        assert_eq!(initial(1, &own(1), &others), Ok(()));
    }

    #[test]
    fn the_periodic_check_names_one_member() {
        assert_eq!(periodic(1, &own(1), &own(1), &[peer(2, 1, 5), silent(3, HashResponse::Unavailable)]), None);
        assert_eq!(periodic(1, &own(1), &own(2), &[peer(2, 7, 5)]), Some(1), "the leader's own hash changed");
        let moved = HashKv { hash_revision: 11, current_revision: 11, ..own(2) };
        assert_eq!(periodic(1, &own(1), &moved, &[peer(2, 1, 5)]), None);
        let check = |peers: &[PeerHash]| periodic(1, &own(1), &moved, peers);
        assert_eq!(check(&[peer(2, 1, 5), peer(3, 7, 5)]), Some(3));
        assert_eq!(check(&[peer(2, 7, 5), peer(3, 7, 5)]), Some(1), "the leader has no privilege");
        assert_eq!(check(&[peer(2, 1, 5), peer(3, 7, 5), peer(4, 8, 5)]), Some(0), "no hash has a majority");
        assert_eq!(check(&[peer(2, 7, 4)]), None, "the peer has not compacted yet");
        assert_eq!(check(&[peer(2, 7, 6), peer(3, 1, 5)]), Some(2), "the peer has compacted before the leader");
        let ahead = |member| silent(member, HashResponse::Hash { hash: 1, compact_revision: 5, revision: 12 });
        assert_eq!(check(&[ahead(2), peer(3, 1, 5)]), Some(2), "the peer is ahead of the leader");
        assert_eq!(check(&[ahead(2), ahead(3)]), Some(1), "the leader is behind");
        assert_eq!(check(&[ahead(2)]), Some(0));
    }

    #[test]
    fn the_largest_group_with_a_quorum_is_right() {
        assert_eq!(compaction(1, &own(1), &[peer(2, 1, 5), peer(3, 1, 5)]), HashComparison::Equal);
        assert_eq!(compaction(1, &own(1), &[peer(2, 1, 5), peer(3, 9, 4)]), HashComparison::Incomplete);
        assert_eq!(compaction(1, &own(1), &[peer(2, 1, 5), peer(3, 9, 5)]), HashComparison::Differ(vec![3]));
        assert_eq!(
            compaction(1, &own(1), &[peer(2, 9, 5), peer(3, 9, 5)]),
            HashComparison::Differ(vec![1]),
            "the leader itself"
        );
        assert_eq!(
            compaction(1, &own(1), &[peer(2, 2, 5), peer(3, 3, 5)]),
            HashComparison::Differ(vec![0]),
            "no hash has a quorum"
        );
        let four = [peer(2, 1, 5), peer(3, 2, 5), silent(4, HashResponse::Unavailable), peer(5, 1, 5)];
        assert_eq!(compaction(1, &own(1), &four), HashComparison::Differ(vec![3]));
        assert_eq!(
            compaction(1, &own(1), &[peer(2, 9, 5), silent(3, HashResponse::Unavailable)]),
            HashComparison::Differ(vec![0])
        );
    }

    #[test]
    fn what_was_equal_everywhere_is_not_asked_for_again() {
        let at = |hash_revision| HashKv { hash_revision, ..own(1) };
        let remembered = [at(5), at(8), at(10)];
        let mut checks = CompactionChecks::default();
        let revisions = |checks: &CompactionChecks| -> Vec<i64> {
            checks.due(&remembered).iter().map(|hash| hash.hash_revision).collect()
        };
        assert_eq!(revisions(&checks), [10, 8, 5]);
        assert_eq!(checks.compare(1, &at(10), &[peer(2, 1, 5), silent(3, HashResponse::Future)]), (vec![], false));
        assert_eq!(checks.compare(1, &at(8), &[peer(2, 1, 5), peer(3, 1, 5)]), (vec![], true));
        assert_eq!(revisions(&checks), [10]);
        assert_eq!(checks.compare(1, &at(10), &[peer(2, 1, 5), peer(3, 2, 5)]), (vec![3], true));
        assert_eq!(revisions(&checks), [10], "compared again until the alarm is cleared");
        assert_eq!(checks.compare(1, &at(10), &[]), (vec![], false));
    }

    /// All clusters of up to six members, in which each peer gives one of three answers.
    fn clusters(answers: [HashResponse; 3]) -> impl Iterator<Item = Vec<PeerHash>> {
        (1..=5).flat_map(move |peers| {
            let answer =
                move |case: usize, peer: u32| silent(u64::from(peer) + 2, answers[case / 3usize.pow(peer) % 3]);
            (0..3usize.pow(peers)).map(move |case| (0..peers).map(|peer| answer(case, peer)).collect())
        })
    }

    /// The members whose side has no majority, if the leader 1 and those who `agree` stand against those who `differ`.
    fn blamed(peers: &[PeerHash], agree: HashResponse, differ: HashResponse) -> Vec<u64> {
        let side = |answer| peers.iter().filter(move |peer| peer.answer == answer).map(|peer| peer.member);
        let (with_leader, against) = (Vec::from_iter([1].into_iter().chain(side(agree))), Vec::from_iter(side(differ)));
        let is_majority = |side: &[u64]| 2 * side.len() > peers.len() + 1;
        if against.is_empty() || is_majority(&with_leader) {
            against
        } else if is_majority(&against) {
            with_leader
        } else {
            vec![0]
        }
    }

    #[test]
    fn in_every_small_cluster_only_a_majority_of_all_members_blames_the_others() {
        let hash = |hash, revision| HashResponse::Hash { hash, compact_revision: 5, revision };
        let (agree, differ, ahead) = (hash(1, 10), hash(2, 10), hash(1, 11));
        for peers in clusters([agree, differ, HashResponse::Unavailable]) {
            let expected = blamed(&peers, agree, differ);
            assert_eq!(periodic(1, &own(1), &own(1), &peers), expected.first().copied(), "{peers:?}");
            assert_eq!(initial(1, &own(1), &peers).is_ok(), expected.iter().all(|id| *id > 1), "{peers:?}");
        }
        for peers in clusters([agree, ahead, HashResponse::Unavailable]) {
            assert_eq!(
                periodic(1, &own(1), &own(1), &peers),
                blamed(&peers, agree, ahead).first().copied(),
                "{peers:?}"
            );
        }
    }

    #[test]
    fn the_leader_s_own_hash_may_change_with_a_compaction() {
        let compacted = HashKv { compact_revision: 8, ..own(2) };
        assert_eq!(periodic(1, &own(1), &compacted, &[peer(2, 1, 5)]), None);
    }
}

//! The source of the membership when a state is opened.

/// The source of members, removed ids and cluster version.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MembershipSource {
    /// Below cluster version 3.6: the v2 tree of the raft snapshot. The log after the snapshot is replayed into it,
    /// even if the backend already contains these entries. The buckets are rewritten from it. `stored` is what they
    /// held at the start.
    Tree { index: u64, stored: super::Membership },
    /// From 3.6 on, and after a loss of entries: the buckets as of the consistent index. Entries up to it only change the
    /// v2 tree. `behind` is the tree's own membership until it has caught up.
    Buckets { index: u64, behind: Option<super::Membership> },
}

impl MembershipSource {
    /// The membership at open contains the conf changes up to this index.
    pub(crate) fn index(&self) -> u64 {
        match self {
            MembershipSource::Tree { index, .. } | MembershipSource::Buckets { index, .. } => *index,
        }
    }

    pub(crate) fn is_tree(&self) -> bool {
        matches!(self, MembershipSource::Tree { .. })
    }
}

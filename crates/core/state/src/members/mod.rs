//! The members of the cluster, and the ids of removed members, which can never be reused.

mod apply;
mod change;
mod json;
mod learner_limit;
mod restored_id;
mod source;

use std::collections::{BTreeMap, BTreeSet};

use proto::etcdserverpb as pb;
use proto::raftpb::ConfState;

pub(crate) use apply::{replay_attributes, replay_conf_change, replay_recorded_attributes};
pub use change::{ConfChangeRules, MemberChange};
pub use json::{Attributes, ChangeContext, RaftAttributes};
pub use learner_limit::{UndecidedLearner, adds_learner, with_learner_limit};
pub use restored_id::{restore_mismatch, restored_cluster_id};
pub(crate) use source::MembershipSource;

/// A member. Its serialised form is used in buckets and conf changes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    pub id: u64,
    /// Empty until the member has started and published its name.
    pub name: String,
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
    pub is_learner: bool,
}

impl Member {
    pub fn from_proto(member: &pb::Member) -> Member {
        let pb::Member { id, name, peer_urls, client_urls, is_learner } = member.clone();
        Member { id, name, peer_urls, client_urls, is_learner }
    }

    /// The wire format.
    pub fn to_proto(&self) -> pb::Member {
        pb::Member {
            id: self.id,
            name: self.name.clone(),
            peer_urls: self.peer_urls.clone(),
            client_urls: self.client_urls.clone(),
            is_learner: self.is_learner,
        }
    }

    /// Whether the member has published its name.
    pub fn is_started(&self) -> bool {
        !self.name.is_empty()
    }
}

/// The members and removed ids at one moment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    members: BTreeMap<u64, Member>,
    removed: BTreeSet<u64>,
}

impl Membership {
    /// Creates a membership from members and removed ids.
    pub fn new(members: impl IntoIterator<Item = Member>, removed: impl IntoIterator<Item = u64>) -> Membership {
        Membership { members: members.into_iter().map(|m| (m.id, m)).collect(), removed: removed.into_iter().collect() }
    }

    /// The member with this id.
    pub fn get(&self, id: u64) -> Option<&Member> {
        self.members.get(&id)
    }

    /// All members, ordered by id.
    pub fn iter(&self) -> impl Iterator<Item = &Member> {
        self.members.values()
    }

    /// The number of members.
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Whether there are no members.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Whether the member with this id was removed.
    pub fn is_removed(&self, id: u64) -> bool {
        self.removed.contains(&id)
    }

    /// Whether there is more than one member, or has been.
    pub fn has_had_several(&self) -> bool {
        self.members.len() + self.removed.len() > 1
    }

    /// The ids of removed members.
    pub fn removed(&self) -> impl Iterator<Item = u64> {
        self.removed.iter().copied()
    }

    /// All voting members.
    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members.values().filter(|m| !m.is_learner)
    }

    /// Whether the member with this id exists and is a voter.
    pub fn is_voter(&self, id: u64) -> bool {
        self.get(id).is_some_and(|m| !m.is_learner)
    }

    /// Whether the member with this id exists and is a learner.
    pub fn is_learner(&self, id: u64) -> bool {
        self.get(id).is_some_and(|m| m.is_learner)
    }

    /// The raft configuration of this membership: the ids of voters and learners.
    pub fn conf_state(&self) -> ConfState {
        let ids = |learners: bool| self.members.values().filter(|m| m.is_learner == learners).map(|m| m.id).collect();
        ConfState { voters: ids(false), learners: ids(true), ..ConfState::default() }
    }

    /// All members in wire format, ordered by id.
    pub fn to_proto(&self) -> Vec<pb::Member> {
        self.members.values().map(Member::to_proto).collect()
    }

    /// Sets the attributes that a member published. Returns false if the member does not exist.
    pub fn set_attributes(&mut self, id: u64, attributes: Attributes) -> bool {
        let Some(member) = self.members.get_mut(&id) else {
            return false;
        };
        member.name = attributes.name;
        member.client_urls = attributes.client_urls;
        true
    }
}

/// A member id as used in buckets, URLs and the v2 tree: lowercase hex without leading zeros.
pub fn id_text(id: u64) -> String {
    format!("{id:x}")
}

/// Parses [`id_text`], also with leading zeros.
pub fn parse_id(text: &str) -> Option<u64> {
    u64::from_str_radix(text, 16).ok().filter(|id| *id != 0)
}

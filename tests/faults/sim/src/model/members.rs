//! The expected membership: an independent implementation of the rules for conf changes at apply.

use std::collections::{BTreeMap, BTreeSet};

use proto::raftpb::{ConfChange, ConfChangeType};
use state::Version;
use state::members::ChangeContext;

/// A member in the model.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ModelMember {
    pub peer_urls: Vec<String>,
    pub is_learner: bool,
}

/// An effective change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipEvent {
    Added { id: u64, peer_urls: Vec<String> },
    Removed { id: u64 },
}

/// The members after the last entry.
#[derive(Clone, Debug, Default)]
pub struct Members {
    pub current: BTreeMap<u64, ModelMember>,
    removed: BTreeSet<u64>,
    learners_max: usize,
    /// The cluster version, if there is one.
    pub version: Option<Version>,
    /// The members after each changing entry, as text.
    by_index: BTreeMap<u64, String>,
    event: Vec<MembershipEvent>,
    /// Effective changes by kind: additions, learners, promotions, removals, updates.
    pub counts: [u64; 5],
}

impl Members {
    pub fn new(learners_max: usize) -> Self {
        Self { learners_max, ..Self::default() }
    }

    /// The events since the last call.
    pub fn take_events(&mut self) -> Vec<MembershipEvent> {
        std::mem::take(&mut self.event)
    }

    pub fn voters(&self) -> impl Iterator<Item = u64> {
        self.current.iter().filter(|(_, member)| !member.is_learner).map(|(id, _)| *id)
    }

    pub fn learners(&self) -> impl Iterator<Item = u64> {
        self.current.iter().filter(|(_, member)| member.is_learner).map(|(id, _)| *id)
    }

    /// The members after the entry at `index`, formatted with [`member_line`].
    pub fn text_at(&self, index: u64) -> &str {
        self.by_index.range(..=index).next_back().map_or("", |(_, text)| text)
    }

    /// Applies a committed change. Ignores invalid ones.
    pub fn apply(&mut self, index: u64, change: &ConfChange) {
        let id = change.node_id;
        if id == 0 || self.removed.contains(&id) {
            return;
        }
        let context = ChangeContext::from_json(&change.context).unwrap_or_default();
        let is_taken = self
            .current
            .iter()
            .filter(|(other, _)| **other != id)
            .any(|(_, other)| other.peer_urls.iter().any(|url| context.member.peer_urls.contains(url)));
        let is_learner = change.change_type == ConfChangeType::ConfChangeAddLearnerNode as i32;
        match ConfChangeType::try_from(change.change_type) {
            Ok(ConfChangeType::ConfChangeAddNode) if context.is_promote => {
                let Some(member) = self.current.get_mut(&id).filter(|member| member.is_learner) else { return };
                member.is_learner = false;
                self.counts[2] += 1;
            }
            Ok(ConfChangeType::ConfChangeAddNode | ConfChangeType::ConfChangeAddLearnerNode) => {
                // members of 3.5 always allow exactly one learner
                let is_old = self.version.is_some_and(|version| version < Version::V3_6);
                let learners_max = if is_old { 1 } else { self.learners_max };
                let full = is_learner && self.learners().count() >= learners_max;
                if self.current.contains_key(&id) || is_taken || full {
                    return;
                }
                let peer_urls = context.member.peer_urls;
                self.current.insert(id, ModelMember { peer_urls: peer_urls.clone(), is_learner });
                self.event.push(MembershipEvent::Added { id, peer_urls });
                self.counts[usize::from(is_learner)] += 1;
            }
            Ok(ConfChangeType::ConfChangeRemoveNode) => {
                if self.current.remove(&id).is_none() {
                    return;
                }
                self.removed.insert(id);
                self.event.push(MembershipEvent::Removed { id });
                self.counts[3] += 1;
            }
            Ok(ConfChangeType::ConfChangeUpdateNode) => {
                let Some(member) = self.current.get_mut(&id).filter(|_| !is_taken) else { return };
                *member = ModelMember { peer_urls: context.member.peer_urls, is_learner: context.member.is_learner };
                self.counts[4] += 1;
            }
            Err(_) => return,
        }
        let lines = self.current.iter().map(|(id, m)| member_line(*id, &m.peer_urls, m.is_learner));
        self.by_index.insert(index, lines.collect::<Vec<_>>().join(" "));
    }
}

/// A member in one line, without its published attributes.
pub fn member_line(id: u64, peer_urls: &[String], is_learner: bool) -> String {
    format!("{id:x}={}{}", peer_urls.join(","), if is_learner { " (learner)" } else { "" })
}

//! Applies conf changes, and the names and URLs that members publish.

use std::sync::Arc;

use proto::membershippb;
use proto::raftpb::ConfChange;

use super::learner_limit::change_rules;
use super::{Attributes, MemberChange, MembershipSource};
use crate::applied::{ApplyResponse, Effect};
use crate::apply::{ApplyContext, EntryResult, persist, v2};
use crate::tables::{ApplyConfig, Tables};
use crate::versions::Version;

impl From<membershippb::Attributes> for Attributes {
    fn from(a: membershippb::Attributes) -> Attributes {
        Attributes { name: a.name, client_urls: a.client_urls }
    }
}

/// Replays an old conf change. Returns the effects that are still needed: raft has to learn about changes that its
/// configuration does not contain yet. The buckets show whether a further learner was admitted.
pub(crate) fn replay_conf_change(
    tables: &mut Tables,
    config: &ApplyConfig,
    index: u64,
    change: &ConfChange,
) -> Vec<Effect> {
    match &mut tables.source {
        MembershipSource::Tree { stored, .. } => {
            let rules = change_rules(change, tables.versions.cluster, stored.has_had(change.node_id));
            let checked = tables.members.check(change, rules);
            let mut effects = to_raft(tables, index, change, checked.is_ok());
            if let Ok(member_change) = &checked {
                Arc::make_mut(&mut tables.members).apply(member_change);
                member_change.apply_to_conf(change, &mut tables.conf);
                v2::change_member(&mut tables.tree, member_change, &tables.members);
                effects.extend(follow_up_effects(member_change, config));
            }
            effects
        }
        MembershipSource::Buckets { behind: Some(behind), .. } => {
            // A tree without a valid version is not the source of membership; it is corrected after the state has
            // caught up.
            let cluster = tables.tree.view().cluster_version().ok().flatten();
            let rules = change_rules(change, cluster, tables.members.has_had(change.node_id));
            if let Ok(member_change) = behind.check(change, rules) {
                behind.apply(&member_change);
                v2::change_member(&mut tables.tree, &member_change, behind);
            }
            Vec::new()
        }
        MembershipSource::Buckets { behind: None, .. } => Vec::new(),
    }
}

fn to_raft(tables: &Tables, index: u64, change: &ConfChange, accepted: bool) -> Vec<Effect> {
    if index <= tables.source.index() {
        return Vec::new();
    }
    let node_id = if accepted { change.node_id } else { 0 };
    vec![Effect::ConfChange(ConfChange { node_id, ..change.clone() })]
}

/// The effects of an accepted change, except the one for raft.
fn follow_up_effects(change: &MemberChange, config: &ApplyConfig) -> impl Iterator<Item = Effect> + use<> {
    let removed_self = *change == MemberChange::Remove(config.member_id);
    [Effect::MembersChanged].into_iter().chain(removed_self.then_some(Effect::RemovedSelf))
}

impl ApplyContext<'_, '_> {
    /// Passes a refused change to raft too, without a node id, because raft waits for it.
    pub(crate) fn conf_change(&mut self, change: &ConfChange) -> EntryResult {
        let is_admitted = self.tables.admitted_learner_index == self.index;
        let checked =
            self.tables.members.check(change, change_rules(change, self.tables.versions.cluster, is_admitted));
        self.effects.extend(to_raft(self.tables, self.index, change, checked.is_ok()));
        let member_change = checked?;
        let removed = Arc::make_mut(&mut self.tables.members).apply(&member_change);
        member_change.apply_to_conf(change, &mut self.tables.conf);
        v2::change_member(&mut self.tables.tree, &member_change, &self.tables.members);
        self.write_change(&member_change);
        self.effects.extend(follow_up_effects(&member_change, self.config));
        let member = removed.as_ref().or(self.tables.members.get(member_change.id())).map(super::Member::to_proto);
        Ok(Some(ApplyResponse::Members { member, members: self.tables.members.to_proto() }))
    }

    fn write_change(&mut self, change: &MemberChange) {
        match (change, self.tables.members.get(change.id())) {
            (MemberChange::Remove(id), _) => persist::remove_member(self.txn, *id),
            (_, Some(member)) => persist::write_member(self.txn, member),
            (_, None) => {}
        }
        if self.config.release >= Version::V3_5 {
            self.txn.set_conf_state(&self.tables.conf);
        }
    }

    /// Sets the attributes that a member published. Ignores members that are unknown or removed.
    pub(crate) fn set_member_attributes(&mut self, id: u64, attributes: Attributes) {
        self.tables.tree.set_member_attributes(id, &attributes);
        self.record_attributes(id, attributes);
    }

    /// Updates the membership with attributes that the tree already contains.
    pub(crate) fn record_attributes(&mut self, id: u64, attributes: Attributes) {
        if Arc::make_mut(&mut self.tables.members).set_attributes(id, attributes)
            && let Some(member) = self.tables.members.get(id)
        {
            persist::write_member(self.txn, member);
            self.effects.push(Effect::MembersChanged);
        }
    }
}

/// Replays the attributes of an entry that the backend already contains.
pub(crate) fn replay_attributes(tables: &mut Tables, id: u64, attributes: Attributes) {
    tables.tree.set_member_attributes(id, &attributes);
    replay_recorded_attributes(tables, id, attributes);
}

/// Replays attributes that the tree already contains. Updates the membership if the tree is its source.
pub(crate) fn replay_recorded_attributes(tables: &mut Tables, id: u64, attributes: Attributes) {
    match &mut tables.source {
        MembershipSource::Tree { .. } => Arc::make_mut(&mut tables.members).set_attributes(id, attributes),
        MembershipSource::Buckets { behind: Some(behind), .. } => behind.set_attributes(id, attributes),
        MembershipSource::Buckets { behind: None, .. } => false,
    };
}

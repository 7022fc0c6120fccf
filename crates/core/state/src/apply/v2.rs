//! Requests to the v2 tree, and the members and cluster version stored in it.

use proto::etcdserverpb::V2Request;

use super::{ApplyContext, EntryResult};
use crate::applied::ApplyResponse;
use crate::error::{ApplyError, Error, Result};
use crate::members::{self, MemberChange, Membership, MembershipSource};
use crate::tables::{ApplyConfig, Tables};
use crate::v2::{MembershipError, Tree, V2Response};
use crate::versions::{self, Version};

/// The tree in a snapshot; an empty tree if the snapshot contains none.
pub(crate) fn load_tree(json: &[u8]) -> Result<Tree> {
    if json.is_empty() {
        return Ok(Tree::new());
    }
    Tree::from_json(json).map_err(|e| Error::V2Snapshot(e.to_string()))
}

impl From<MembershipError> for Error {
    fn from(e: MembershipError) -> Error {
        Error::V2Snapshot(e.to_string())
    }
}

/// Repeats a change in the tree that `members` already contains. Missing nodes are not an error: the snapshot may have
/// had no tree, which is then rebuilt once the state has caught up.
pub(crate) fn change_member(tree: &mut Tree, change: &MemberChange, members: &Membership) {
    let recorded = match (change, members.get(change.id())) {
        (MemberChange::Remove(id), _) => tree.remove_member(*id),
        (MemberChange::Add(_), Some(member)) => tree.add_member(member.id, &member.raft_attributes()),
        (MemberChange::Promote(_) | MemberChange::Update(_), Some(member)) => {
            tree.update_member(member.id, &member.raft_attributes())
        }
        (_, None) => Ok(()),
    };
    recorded.ok();
}

/// Makes the tree equal to the membership in the buckets, if it differs.
pub(crate) fn follow(tree: &mut Tree, members: &Membership, cluster: Option<Version>) {
    if !tree.view().matches_membership(members, cluster) {
        tree.set_membership(members, cluster);
    }
}

/// The v2 part of a snapshot at the last applied entry.
pub(crate) fn snapshot_json(tables: &Tables, applied_index: u64) -> Vec<u8> {
    let by_buckets = match tables.source {
        // The tree only follows the buckets with the first new entry, and a snapshot may come before that.
        MembershipSource::Buckets { index, behind: Some(_) } => applied_index >= index,
        _ => tables.versions.storage.is_some_and(|version| version >= Version::V3_6),
    };
    if by_buckets {
        return tables.tree.view().to_json_for(&tables.members, tables.versions.cluster);
    }
    tables.tree.to_json()
}

/// Replays a v2 request at or below the consistent index. It changes the tree, and the membership if the tree is its
/// source.
pub(crate) fn replay(tables: &mut Tables, config: &ApplyConfig, request: &V2Request) -> Result<()> {
    // A refusal was already returned when the entry was new.
    match tables.tree.apply(request) {
        Ok(V2Response::MemberAttributes { id, attributes }) => {
            members::replay_recorded_attributes(tables, id, attributes)
        }
        Ok(V2Response::ClusterVersion(version)) if tables.source.is_tree() => {
            versions::check_own(Some(version), config.release)?;
            tables.versions.cluster = Some(version);
        }
        Ok(_) | Err(_) => {}
    }
    Ok(())
}

impl ApplyContext<'_, '_> {
    pub(crate) fn v2(&mut self, request: &V2Request) -> Result<EntryResult> {
        let reply = match self.tables.tree.apply(request) {
            Ok(reply) => reply,
            Err(refusal) => return Ok(Err(ApplyError::V2(refusal))),
        };
        match &reply {
            V2Response::MemberAttributes { id, attributes } => self.record_attributes(*id, attributes.clone()),
            V2Response::ClusterVersion(version) => self.record_cluster_version(*version)?,
            V2Response::Event(_) | V2Response::Expired(_) | V2Response::Ignored | V2Response::UnknownMethod => {}
        }
        Ok(Ok(Some(ApplyResponse::V2(reply))))
    }
}

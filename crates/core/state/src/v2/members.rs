//! The membership as stored in the tree under `/0`.

use super::error::V2Error;
use super::ops::{DeleteScope, Ttl};
use super::{CLUSTER_PREFIX, Tree, TreeView};
use crate::members::{Attributes, Member, Membership, RaftAttributes, id_text, parse_id};
use crate::versions::Version;

/// The content of `/0` is not a valid membership.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{path}: {what}")]
pub struct MembershipError {
    pub path: String,
    pub what: String,
}

impl TreeView {
    /// Members and removed ids.
    pub fn membership(&self) -> Result<Membership, MembershipError> {
        let members =
            self.names(&members_path()).iter().map(|name| self.member(name)).collect::<Result<Vec<_>, _>>()?;
        let removed = self.names(&removed_path()).into_iter();
        let removed = removed.map(|name| id_of(&name, &removed_path())).collect::<Result<Vec<_>, _>>()?;
        Ok(Membership::new(members, removed))
    }

    fn member(&self, name: &str) -> Result<Member, MembershipError> {
        let id = id_of(name, &members_path())?;
        let raft_path = format!("{}/{name}/raftAttributes", members_path());
        let bad = |path: &str, what: String| MembershipError { path: path.to_owned(), what };
        let raft = self.value(&raft_path).ok_or_else(|| bad(&raft_path, "missing".to_owned()))?;
        let raft = RaftAttributes::from_json(raft.as_bytes()).map_err(|e| bad(&raft_path, e.to_string()))?;
        let path = format!("{}/{name}/attributes", members_path());
        let attributes = match self.value(&path) {
            Some(json) => Attributes::from_json(json.as_bytes()).map_err(|e| bad(&path, e.to_string()))?,
            None => Attributes::default(),
        };
        Ok(Member {
            id,
            name: attributes.name,
            peer_urls: raft.peer_urls,
            client_urls: attributes.client_urls,
            is_learner: raft.is_learner,
        })
    }

    /// The cluster version; `None` if none was decided yet.
    pub fn cluster_version(&self) -> Result<Option<Version>, MembershipError> {
        let path = version_path();
        let Some(text) = self.value(&path) else {
            return Ok(None);
        };
        let version = text.parse().map_err(|_| MembershipError { path, what: format!("no version: {text:?}") })?;
        Ok(Some(version))
    }

    /// Whether `/0` contains this membership. The names in founding entries are not stored there: a name is only
    /// expected after the member has published it.
    pub fn matches_membership(&self, membership: &Membership, version: Option<Version>) -> bool {
        let Some((mut stored_members, stored_version)) = self.membership().ok().zip(self.cluster_version().ok()) else {
            return false;
        };
        for member in membership.iter() {
            if stored_members.get(member.id).is_some_and(|stored| !stored.is_started()) {
                stored_members.set_attributes(member.id, member.attributes());
            }
        }
        stored_members == *membership && stored_version == version
    }

    /// The JSON of a snapshot, if the buckets are the source of membership: the whole tree, with `/0` corrected if it
    /// differs. etcd 3.6 writes a tree with only the membership, whose indexes restart at each member's own snapshot.
    /// After a downgrade, its members would return different indexes for v2 requests, and conditional changes by index
    /// would succeed only on some of them. All releases that read this format also accept the whole tree.
    pub fn to_json_for(&self, membership: &Membership, version: Option<Version>) -> Vec<u8> {
        if self.matches_membership(membership, version) {
            return self.to_json();
        }
        let mut tree = Tree::from_view(self.clone());
        tree.set_membership(membership, version);
        tree.to_json()
    }
}

impl Tree {
    /// Adds a member after a conf change.
    pub fn add_member(&mut self, id: u64, raft: &RaftAttributes) -> Result<(), V2Error> {
        self.create(&raft_path(id), false, &text(raft.to_json()), Ttl::PERMANENT).map(|_| ())
    }

    /// Updates a member's peer URLs or role after a conf change.
    pub fn update_member(&mut self, id: u64, raft: &RaftAttributes) -> Result<(), V2Error> {
        self.update(&raft_path(id), &text(raft.to_json()), Ttl::PERMANENT).map(|_| ())
    }

    /// Removes a member after a conf change, and records its id as removed.
    pub fn remove_member(&mut self, id: u64) -> Result<(), V2Error> {
        self.delete(&member_path(id), DeleteScope { dir: true, recursive: true })?;
        self.add_removed(id)
    }

    fn add_removed(&mut self, id: u64) -> Result<(), V2Error> {
        let path = format!("{}/{}", removed_path(), id_text(id));
        self.create(&path, false, "", Ttl::PERMANENT).map(|_| ())
    }

    /// Sets the attributes that a member published. Returns false without an effect if the member does not exist.
    pub fn set_member_attributes(&mut self, id: u64, attributes: &Attributes) -> bool {
        if self.view.is_empty_below(&member_path(id)) {
            return false;
        }
        self.set(&attributes_path(id), false, &text(attributes.to_json()), Ttl::PERMANENT).is_ok()
    }

    /// Sets the cluster version. Returns false without an effect if there is a directory at its path.
    pub fn set_cluster_version(&mut self, version: Version) -> bool {
        self.set(&version_path(), false, &version.to_string(), Ttl::PERMANENT).is_ok()
    }

    /// Replaces the membership in `/0`. Does not change other nodes.
    pub fn set_membership(&mut self, membership: &Membership, version: Option<Version>) {
        for path in [members_path(), removed_path(), version_path()] {
            // This fails only if the path does not exist.
            self.delete(&path, DeleteScope { dir: true, recursive: true }).ok();
        }
        // This cannot fail, because the paths were deleted above.
        for member in membership.iter() {
            self.add_member(member.id, &member.raft_attributes()).expect("the members directory was deleted");
            self.set_member_attributes(member.id, &member.attributes());
        }
        for id in membership.removed() {
            self.add_removed(id).expect("the directory of removed members was deleted");
        }
        if let Some(version) = version {
            self.set_cluster_version(version);
        }
    }
}

fn members_path() -> String {
    format!("{CLUSTER_PREFIX}/members")
}

fn removed_path() -> String {
    format!("{CLUSTER_PREFIX}/removed_members")
}

fn version_path() -> String {
    format!("{CLUSTER_PREFIX}/version")
}

fn member_path(id: u64) -> String {
    format!("{}/{}", members_path(), id_text(id))
}

fn raft_path(id: u64) -> String {
    format!("{}/raftAttributes", member_path(id))
}

fn attributes_path(id: u64) -> String {
    format!("{}/attributes", member_path(id))
}

fn id_of(name: &str, dir: &str) -> Result<u64, MembershipError> {
    parse_id(name).ok_or_else(|| MembershipError { path: format!("{dir}/{name}"), what: "no member id".to_owned() })
}

fn text(json: Vec<u8>) -> String {
    String::from_utf8(json).expect("JSON is valid UTF-8")
}

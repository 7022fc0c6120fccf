//! Joining an existing cluster (`--initial-cluster-state existing`). The initial cluster is compared with the members'
//! own information, which also provides the ids. The log starts empty and is filled by the leader.
//!
//! The caller sends all requests and passes the responses in. The steps are public, so that it can stop at the first
//! failure.

use std::collections::{BTreeMap, BTreeSet};

use node::InitialLog;
use proto::raftpb::HardState;
use state::Version;
use state::members::Member;
use wal::{InitialRecords, MemberDir, Wal};

use super::bootstrap::{group_by_name, refuse_duplicates};
use super::database::open_without_log;
use super::{BootError, BootOptions, InitialMember, OpenedMember};

/// What the members of a running cluster report.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExistingCluster {
    /// The cluster ID from the response header.
    pub cluster_id: u64,
    /// The first response to `/members`.
    pub members: Vec<Member>,
    /// The cluster version that each other member reports on `/version` (`not_decided` if there is none).
    pub cluster_versions: Vec<(u64, String)>,
    /// The first response to `/downgrade/enabled`.
    pub downgrade_enabled: bool,
    /// Peer URLs with resolved host names. URLs that are missing here are compared as they are.
    pub resolved: BTreeMap<String, String>,
    /// Why a name could not be resolved.
    pub resolve_error: Option<String>,
    /// Whether the member has just added itself with `--join`. Its own `--max-learners` must then not stop it.
    pub has_admitted_it: bool,
}

/// The identity of this member in the running cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinedCluster {
    pub member_id: u64,
    /// The initial cluster with the ids of the running one.
    pub members: Vec<Member>,
}

impl BootOptions {
    /// The first checks of a joining member, without the other members. The peer URLs may differ from the advertised
    /// ones, because the cluster learned them when the member was added.
    pub fn check_joining(&self) -> Result<(), BootError> {
        let named = self.initial_cluster.iter().any(|member| member.name == self.node.name);
        if !named {
            return Err(BootError::NameNotInCluster { name: self.node.name.clone() });
        }
        refuse_duplicates(&self.initial_cluster)
    }

    /// The sorted peer URLs of the other members in the initial cluster, to request information about the cluster.
    pub fn remote_peer_urls(&self) -> Vec<String> {
        let others = self.initial_cluster.iter().filter(|member| member.name != self.node.name);
        others.flat_map(|member| member.peer_urls.iter().cloned()).collect::<BTreeSet<_>>().into_iter().collect()
    }
}

impl ExistingCluster {
    /// Finds each member of the initial cluster in the running one by its URLs.
    pub fn match_members(&self, initial: &[InitialMember], name: &str) -> Result<JoinedCluster, BootError> {
        let mut members: Vec<Member> = group_by_name(initial)?
            .into_iter()
            .map(|(name, peer_urls)| Member { name, peer_urls, ..Member::default() })
            .collect();
        self.assign_ids(&mut members).map_err(|reason| BootError::PeerUrlsInvalid { cluster: self.text(), reason })?;
        let own = members.iter().find(|member| member.name == name);
        let own = own.ok_or_else(|| BootError::NameNotInCluster { name: name.to_owned() })?;
        Ok(JoinedCluster { member_id: own.id, members })
    }

    fn assign_ids(&self, local: &mut [Member]) -> Result<(), String> {
        if self.members.len() != local.len() {
            return Err("member count is unequal".to_owned());
        }
        let mut existing: Vec<&Member> = self.members.iter().collect();
        existing.sort_by_key(|member| member.id);
        local.sort_by(|a, b| a.peer_urls.first().cmp(&b.peer_urls.first()));
        for known in existing {
            let mut last = "<nil>".to_owned();
            let found = local.iter_mut().find(|member| match self.same_urls(&known.peer_urls, &member.peer_urls) {
                Ok(()) => true,
                Err(why) => {
                    last = why;
                    false
                }
            });
            let Some(member) = found else {
                let urls = known.peer_urls.join(" ");
                return Err(format!(
                    "PeerURLs: no match found for existing member ({:x}, [{urls}]), last resolver error ({last})",
                    known.id
                ));
            };
            member.id = known.id;
        }
        Ok(())
    }

    /// Whether two lists of URLs are equal after name resolution; otherwise the difference.
    fn same_urls(&self, a: &[String], b: &[String]) -> Result<(), String> {
        if a.len() != b.len() {
            return Err(format!("len({}) != len({})", quoted(a), quoted(b)));
        }
        let sorted = |urls: &[String]| urls.iter().cloned().collect::<BTreeSet<_>>();
        if sorted(a) == sorted(b) {
            return Ok(());
        }
        if let Some(error) = &self.resolve_error {
            return Err(error.clone());
        }
        let resolved = |urls: &[String]| {
            let mut all: Vec<String> = urls.iter().map(|url| self.resolved.get(url).unwrap_or(url).clone()).collect();
            all.sort();
            all
        };
        match resolved(a).iter().zip(&resolved(b)).find(|(a, b)| a != b) {
            Some((a, b)) => Err(format!("resolved urls: {a:?} != {b:?}")),
            None => Ok(()),
        }
    }

    /// Whether a member of version `own` may join: at least one member must respond, and none may report a higher
    /// cluster version, except by one minor version during a downgrade. If no version is decided yet, this member may
    /// be needed to decide it; etcd waits for one.
    pub fn check_versions(&self, own: Version) -> Result<(), BootError> {
        let mut highest = own.minor_line();
        highest.minor += u64::from(self.downgrade_enabled);
        // This ignores `not_decided`.
        for version in self.cluster_versions.iter().filter_map(|(_, text)| text.parse::<Version>().ok()) {
            if version < Version::V3_0 || version > highest {
                return Err(BootError::Incompatible);
            }
        }
        if !self.cluster_versions.is_empty() { Ok(()) } else { Err(BootError::Incompatible) }
    }

    /// Whether the cluster has no more learners than this member allows.
    pub fn check_learners(&self, learners_max: usize) -> Result<(), BootError> {
        let learners = self.members.iter().filter(|member| member.is_learner).count();
        if learners > learners_max { Err(BootError::TooManyLearners) } else { Ok(()) }
    }

    /// The cluster as etcd prints it.
    fn text(&self) -> String {
        let members: Vec<String> = self.members.iter().map(member_text).collect();
        format!("{{ClusterID:{:x} Members:[{}] RemovedMemberIDs:[]}}", self.cluster_id, members.join(" "))
    }
}

/// `["a" "b"]`
fn quoted(urls: &[String]) -> String {
    let urls: Vec<String> = urls.iter().map(|url| format!("{url:?}")).collect();
    format!("[{}]", urls.join(" "))
}

fn member_text(member: &Member) -> String {
    format!(
        "&{{ID:{:x} RaftAttributes:{{PeerURLs:[{}] IsLearner:{}}} Attributes:{{Name:{} ClientURLs:[{}]}}}}",
        member.id,
        member.peer_urls.join(" "),
        member.is_learner,
        member.name,
        member.client_urls.join(" ")
    )
}

/// Creates an empty log, which only contains the ids of member and cluster, and an empty database.
pub(super) fn join(
    options: &BootOptions,
    dir: &MemberDir,
    existing: &ExistingCluster,
) -> Result<OpenedMember, BootError> {
    options.check_joining()?;
    let joined = existing.match_members(&options.initial_cluster, &options.node.name)?;
    existing.check_versions(options.node.compat)?;
    if !existing.has_admitted_it {
        existing.check_learners(options.node.learners_max)?;
    }
    if existing.cluster_id == 0 || joined.member_id == 0 {
        let reason = "the cluster ID or the member ID is 0".to_owned();
        return Err(BootError::PeerUrlsInvalid { cluster: existing.text(), reason });
    }
    let state_options = options.state_options(dir, joined.member_id);
    let state = open_without_log(&state_options)?;
    let wal_options = wal::Options { segment_bytes: options.wal_segment_bytes };
    let (disk, cluster_id) = (options.disk.clone(), existing.cluster_id);
    let wal = Wal::create_with(disk, dir.wal(), joined.member_id, cluster_id, &InitialRecords::default(), wal_options)?;
    Ok(OpenedMember {
        snapshot_index: 0,
        member_id: joined.member_id,
        cluster_id,
        wal,
        hard_state: HardState::default(),
        log: InitialLog::default(),
        state,
        state_options,
        fresh: true,
    })
}

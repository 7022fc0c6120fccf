//! Bootstraps a new member of a new cluster. Ids are derived from the initial cluster, and the log starts with one
//! conf change for each member. All initial members write the same entries, without communication.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use node::{InitialLog, cluster_id, member_id};
use proto::raftpb::{ConfChange, ConfChangeType, Entry, EntryType, HardState};
use state::members::{Member, restore_mismatch};
use wal::{InitialRecords, MemberDir, Wal};

use super::database::open_without_log;
use super::{BootError, BootOptions, InitialMember, OpenedMember};

/// The term of the bootstrap entries.
const TERM: u64 = 1;

/// The new cluster, and the identity of this member in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewCluster {
    pub member_id: u64,
    pub cluster_id: u64,
    /// In ascending order of id.
    pub members: Vec<Member>,
}

impl BootOptions {
    /// The new cluster, checked as far as possible without the other members. Before calling [`super::boot`], the
    /// caller should request `/members` from the others ([`BootOptions::remote_peer_urls`]) and pass each
    /// response to [`NewCluster::check_not_bootstrapped`].
    pub fn new_cluster(&self) -> Result<NewCluster, BootError> {
        let name = &self.node.name;
        if self.initial_cluster.iter().all(|member| member.name != *name) {
            return Err(BootError::NameNotInCluster { name: name.clone() });
        }
        let members = initial_members(&self.initial_cluster, &self.initial_cluster_token)?;
        let member_id = find_own_member(&members, name, &self.peer_urls)?.id;
        let cluster_id = cluster_id(&members.iter().map(|member| member.id).collect::<Vec<_>>());
        Ok(NewCluster { member_id, cluster_id, members })
    }
}

impl NewCluster {
    /// Fails if this member can't become a part of the cluster that runs already. `cluster_id` and `answer` are the response
    /// of another member to `/members`.
    pub fn check_not_bootstrapped(&self, cluster_id: u64, answer: &[Member]) -> Result<(), BootError> {
        let has_started = |member: &Member| !member.client_urls.is_empty();
        if let Some(known) = answer.iter().find(|member| member.id == self.member_id) {
            // It has lost its data, and a new start could vote again in a term in which it has already voted.
            if has_started(known) {
                return Err(BootError::AlreadyBootstrapped { member: known.id });
            }
            // That cluster was restored, or founded with another list of members.
            let is_other_cluster = (![0, self.cluster_id].contains(&cluster_id) && answer.iter().any(has_started))
                || restore_mismatch(self.cluster_id, cluster_id).is_some();
            return if is_other_cluster {
                Err(BootError::ExpectedByOtherCluster { cluster: cluster_id })
            } else {
                Ok(())
            };
        }
        // The others may be starting with wrong flags, which can still be corrected.
        if !answer.iter().any(has_started) {
            return Ok(());
        }
        let own = self.members.iter().filter(|member| member.id == self.member_id);
        let own_urls: Vec<&String> = own.flat_map(|member| &member.peer_urls).collect();
        let awaits_it =
            |member: &&Member| !has_started(member) && member.peer_urls.iter().any(|url| own_urls.contains(&url));
        match answer.iter().find(awaits_it) {
            Some(added) => Err(BootError::AddedToExisting { member: added.id }),
            None if cluster_id == self.cluster_id => Err(BootError::RemovedBeforeJoining { member: self.member_id }),
            // That cluster may be about to be replaced by this one.
            None => Ok(()),
        }
    }
}

/// The initial cluster by name with sorted URLs. Names may repeat.
pub(super) fn group_by_name(cluster: &[InitialMember]) -> Result<Vec<(String, Vec<String>)>, BootError> {
    let mut urls_by_name: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for InitialMember { name, peer_urls } in cluster {
        for url in peer_urls {
            if url.is_empty() {
                return Err(BootError::NoUrl);
            }
            urls_by_name.entry(name).or_default().insert(url);
        }
    }
    let owned = |urls: BTreeSet<&str>| urls.into_iter().map(str::to_owned).collect();
    Ok(urls_by_name.into_iter().map(|(name, urls)| (name.to_owned(), owned(urls))).collect())
}

/// Fails if a URL occurs twice in the initial cluster.
pub(super) fn refuse_duplicates(cluster: &[InitialMember]) -> Result<(), BootError> {
    let mut seen = BTreeSet::new();
    match cluster.iter().flat_map(|member| &member.peer_urls).all(|url| seen.insert(url)) {
        true => Ok(()),
        false => Err(BootError::DuplicateUrl { kind: "initial", cluster: cluster_text(cluster) }),
    }
}

/// The initial members with their ids, in ascending order of id.
pub(crate) fn initial_members(cluster: &[InitialMember], token: &str) -> Result<Vec<Member>, BootError> {
    let by_name = group_by_name(cluster)?;
    refuse_duplicates(cluster)?;
    let mut members: Vec<Member> = by_name
        .into_iter()
        .map(|(name, peer_urls)| Member {
            id: member_id(&peer_urls, token, None),
            name,
            peer_urls,
            ..Member::default()
        })
        .collect();
    members.sort_by_key(|member| member.id);
    Ok(members)
}

/// `name=url,name=url`, sorted by name, as etcd prints it.
pub(super) fn cluster_text(cluster: &[InitialMember]) -> String {
    let mut parts: Vec<String> =
        cluster.iter().flat_map(|member| member.peer_urls.iter().map(|url| format!("{}={url}", member.name))).collect();
    parts.sort();
    parts.join(",")
}

/// This member among the initial members. Its URLs must be the advertised ones.
pub(crate) fn find_own_member<'a>(
    initial_members: &'a [Member],
    name: &str,
    advertised: &[String],
) -> Result<&'a Member, BootError> {
    let own = initial_members.iter().find(|member| member.name == name);
    let own = own.ok_or_else(|| BootError::NameNotInCluster { name: name.to_owned() })?;
    let mut sorted = advertised.to_vec();
    sorted.sort();
    sorted.dedup();
    let missing: Vec<&String> = own.peer_urls.iter().filter(|url| !sorted.contains(url)).collect();
    if !missing.is_empty() {
        let named: Vec<String> = missing.iter().map(|url| format!("{name}={url}")).collect();
        let first = |urls: &[String]| urls.first().cloned().unwrap_or_default();
        let why = format!("resolved urls: \"{}\" != \"{}\"", first(&sorted), first(&own.peer_urls));
        let (missing, advertised) = (named.join(","), sorted.join(","));
        return Err(BootError::NotAdvertised { missing, advertised, why });
    }
    let unknown: Vec<&str> = sorted.iter().filter(|url| !own.peer_urls.contains(url)).map(String::as_str).collect();
    if !unknown.is_empty() {
        let cluster: Vec<String> = own.peer_urls.iter().map(|url| format!("{name}={url}")).collect();
        return Err(BootError::NotInCluster { advertised: unknown.join(","), cluster: cluster.join(",") });
    }
    Ok(own)
}

/// The entries that form the cluster.
pub(crate) fn bootstrap_entries(initial_members: &[Member]) -> Vec<Entry> {
    (1..)
        .zip(initial_members)
        .map(|(index, member)| {
            let change = ConfChange {
                id: 0,
                change_type: ConfChangeType::ConfChangeAddNode as i32,
                node_id: member.id,
                context: Bytes::from(member.to_json()),
            };
            let data = change.to_entry_data();
            Entry { entry_type: EntryType::EntryConfChange as i32, term: TERM, index, data }
        })
        .collect()
}

/// Creates log and database. The log is created with all its entries or not at all.
pub(super) fn bootstrap(options: &BootOptions, dir: &MemberDir) -> Result<OpenedMember, BootError> {
    let NewCluster { member_id, cluster_id, members } = options.new_cluster()?;
    let state_options = options.state_options(dir, member_id);
    let state = open_without_log(&state_options)?;
    let entries = bootstrap_entries(&members);
    let hard_state = HardState { term: TERM, vote: 0, commit: entries.len() as u64 };
    let initial = InitialRecords { hard_state, entries: entries.clone(), snapshot: None };
    let wal_options = wal::Options { segment_bytes: options.wal_segment_bytes };
    let disk = options.disk.clone();
    let wal = Wal::create_with(disk, dir.wal(), member_id, cluster_id, &initial, wal_options)?;
    let log = InitialLog { entries, ..InitialLog::default() };
    Ok(OpenedMember {
        snapshot_index: 0,
        member_id,
        cluster_id,
        wal,
        hard_state,
        log,
        state,
        state_options,
        fresh: true,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;

    fn member(name: &str, url: &str) -> InitialMember {
        InitialMember { name: name.into(), peer_urls: vec![url.into()] }
    }

    #[test]
    fn the_initial_cluster_is_checked_with_etcds_texts() {
        let twice = [member("a", "http://x:1"), member("b", "http://x:1")];
        let error = initial_members(&twice, "t").unwrap_err().to_string();
        assert_eq!(error, "initial cluster a=http://x:1,b=http://x:1 has duplicate url");
        let one = initial_members(&[member("m1", "http://a:1")], "t").unwrap();
        let error = find_own_member(&one, "m2", &["http://a:1".into()]).unwrap_err().to_string();
        assert_eq!(error, "couldn't find local name \"m2\" in the initial cluster configuration");
        let error = find_own_member(&one, "m1", &["http://b:1".into()]).unwrap_err().to_string();
        assert_eq!(
            error,
            "--initial-cluster has m1=http://a:1 but missing from --initial-advertise-peer-urls=http://b:1 \
             (resolved urls: \"http://b:1\" != \"http://a:1\")"
        );
        assert!(find_own_member(&one, "m1", &["http://a:1".into()]).is_ok());
        let error = find_own_member(&one, "m1", &["http://a:1".into(), "http://c:1".into()]).unwrap_err().to_string();
        assert_eq!(
            error,
            "--initial-advertise-peer-urls has http://c:1 but missing from --initial-cluster=m1=http://a:1"
        );
    }

    #[test]
    fn founding_entries_are_etcds() {
        let initial_members = initial_members(&[member("default", "http://localhost:2380")], "etcd-cluster").unwrap();
        let entries = bootstrap_entries(&initial_members);
        let change = ConfChange::decode(entries[0].data.clone()).unwrap();
        assert_eq!((entries[0].term, entries[0].index, change.node_id), (1, 1, 0x8e9e_05c5_2164_694d));
        assert_eq!(
            change.context,
            r#"{"id":10276657743932975437,"peerURLs":["http://localhost:2380"],"name":"default"}"#
        );
    }
}

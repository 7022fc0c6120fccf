//! `--force-new-cluster`: continues the log as that of a single-member cluster.

use std::collections::BTreeSet;

use bytes::Bytes;
use prost::Message;
use proto::raftpb::{ConfChange, ConfChangeType, ConfState, Entry, EntryType, HardState};
use state::State;
use state::members::{ChangeContext, Member};
use wal::{Contents, Wal};

use super::BootError;
use super::restart::commit_to;

/// The peer URL of a member that is not in the membership yet: the first one that no other member uses.
const SELF_URLS: [&str; 2] = ["http://localhost:2380", "http://localhost:7001"];

/// Drops the entries after `commit`, then removes all other members with committed entries. Returns the number of
/// dropped entries. Unlike in etcd, the hard state is written together with them, so that a crash right afterwards
/// leaves the new cluster and not the old one.
pub(super) fn rewrite(contents: &mut Contents, wal: &mut Wal, state: &State, commit: u64) -> Result<u64, BootError> {
    let commit = commit_of_sole_voter(contents, state, commit)?;
    let before = contents.entries.len();
    contents.entries.retain(|entry| entry.index <= commit);
    let dropped = (before - contents.entries.len()) as u64;
    let own = contents.identity.node_id;
    let (members, voters) = members_at_commit(&state.conf_state(), &contents.entries)?;
    let last_term = contents.entries.last().map_or(0, |entry| entry.term);
    let term = contents.hard_state.term.max(last_term);
    let is_taken = |url: &str| state.members().iter().any(|member| member.peer_urls.iter().any(|taken| taken == url));
    let url = SELF_URLS.into_iter().find(|url| !is_taken(url)).unwrap_or(SELF_URLS[0]);
    let changes = changes_to_alone(own, url, &members, &voters);
    let added: Vec<Entry> = (commit + 1..)
        .zip(changes)
        .map(|(index, change)| {
            let data = change.to_entry_data();
            Entry { entry_type: EntryType::EntryConfChange as i32, term, index, data }
        })
        .collect();
    wal.save(&HardState::default(), &added)?;
    let commit = added.last().map_or(commit, |entry| entry.index);
    contents.entries.extend(added);
    commit_to(commit, contents, wal)?;
    Ok(dropped)
}

/// A sole voter has committed each entry that it has synced, and may have acknowledged it before it wrote the commit index. A
/// change of the members ends that.
fn commit_of_sole_voter(contents: &Contents, state: &State, commit: u64) -> Result<u64, BootError> {
    let (committed, later) = contents.entries.split_at(contents.entries.partition_point(|entry| entry.index <= commit));
    let (_, voters) = members_at_commit(&state.conf_state(), committed)?;
    let is_alone = voters == BTreeSet::from([contents.identity.node_id]);
    let kept = later.iter().take_while(|entry| is_alone && entry.entry_type() == EntryType::EntryNormal);
    Ok(kept.last().map_or(commit, |entry| entry.index))
}

/// The first entry that removes this member. Once that is committed, its ID can never be used again.
pub(super) fn removal_index(contents: &Contents) -> Option<u64> {
    let removes_it = |entry: &&Entry| {
        let change = ConfChange::decode(entry.data.clone()).unwrap_or_default();
        (change.change_type, change.node_id) == (ConfChangeType::ConfChangeRemoveNode as i32, contents.identity.node_id)
    };
    let mut changes = contents.entries.iter().filter(|entry| entry.entry_type == EntryType::EntryConfChange as i32);
    changes.find(removes_it).map(|entry| entry.index)
}

/// All members, and the voters among them, after all committed entries are applied.
fn members_at_commit(conf_state: &ConfState, entries: &[Entry]) -> Result<(BTreeSet<u64>, BTreeSet<u64>), BootError> {
    let mut voters: BTreeSet<u64> = conf_state.voters.iter().copied().collect();
    let mut members: BTreeSet<u64> = conf_state.learners.iter().copied().chain(voters.iter().copied()).collect();
    for entry in entries.iter().filter(|entry| entry.entry_type == EntryType::EntryConfChange as i32) {
        let change = ConfChange::decode(entry.data.clone())
            .map_err(|error| BootError::Log(format!("entry {} is not a valid conf change: {error}", entry.index)))?;
        match ConfChangeType::try_from(change.change_type) {
            Ok(ConfChangeType::ConfChangeAddNode) => {
                members.insert(change.node_id);
                voters.insert(change.node_id);
            }
            Ok(ConfChangeType::ConfChangeAddLearnerNode) => {
                members.insert(change.node_id);
            }
            Ok(ConfChangeType::ConfChangeRemoveNode) => {
                members.remove(&change.node_id);
                voters.remove(&change.node_id);
            }
            Ok(ConfChangeType::ConfChangeUpdateNode) | Err(_) => {}
        }
    }
    Ok((members, voters))
}

/// If this member does not vote yet, it is added first: a configuration always has a voter.
fn changes_to_alone(own: u64, url: &str, members: &BTreeSet<u64>, voters: &BTreeSet<u64>) -> Vec<ConfChange> {
    let mut changes = Vec::new();
    if !voters.contains(&own) {
        let member = Member { id: own, peer_urls: vec![url.into()], ..Member::default() };
        // A learner is already a member and has to be promoted instead.
        let context = match members.contains(&own) {
            true => ChangeContext { member, is_promote: true }.to_json(),
            false => member.to_json(),
        };
        changes.push(ConfChange {
            change_type: ConfChangeType::ConfChangeAddNode as i32,
            node_id: own,
            context: Bytes::from(context),
            ..ConfChange::default()
        });
    }
    let others = members.iter().filter(|id| **id != own);
    changes.extend(others.map(|id| ConfChange {
        change_type: ConfChangeType::ConfChangeRemoveNode as i32,
        node_id: *id,
        ..ConfChange::default()
    }));
    changes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_others_go_and_a_learner_becomes_a_voter() {
        let ids = |list: &[u64]| list.iter().copied().collect::<BTreeSet<_>>();
        let changes = changes_to_alone(2, "u", &ids(&[1, 2, 3]), &ids(&[1, 2, 3]));
        assert_eq!(changes.iter().map(|change| change.node_id).collect::<Vec<_>>(), [1, 3]);
        assert!(changes.iter().all(|change| change.change_type == ConfChangeType::ConfChangeRemoveNode as i32));
        let changes = changes_to_alone(2, "u", &ids(&[1, 2]), &ids(&[1]));
        assert_eq!(changes.len(), 2);
        assert_eq!(changes[0].change_type, ConfChangeType::ConfChangeAddNode as i32);
    }
}

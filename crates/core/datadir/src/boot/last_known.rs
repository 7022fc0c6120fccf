//! What the log alone says about a member and its cluster, for a member whose database can't be opened.

use std::collections::BTreeMap;
use std::sync::Arc;

use disk::Disk;
use proto::raftpb::{ConfChangeType, Entry};
use state::Command;
use state::members::{ChangeContext, Member};
use wal::{CommitMark, LogStart, MemberDir, SnapFiles, WalError};

use super::skipped;

#[derive(Clone, Debug)]
pub struct LastKnown {
    pub member_id: u64,
    pub cluster_id: u64,
    /// All members, including this one. Without a `.snap` file, some may lack their peer URLs.
    pub members: Vec<Member>,
    /// The index of the newest snapshot, or of a later entry that is damaged. The log can't continue an older database.
    pub snapshot_index: u64,
    /// Whether the member has last run on these very files. Otherwise they may be an older copy.
    pub is_log_whole: bool,
}

impl LastKnown {
    /// Changes no file.
    pub fn read(disk: &Arc<dyn Disk>, dir: &MemberDir) -> Result<LastKnown, WalError> {
        let files = SnapFiles::new(disk.clone(), &dir.snap());
        let (start, log) = skipped::read_log(disk, dir, skipped::applied_index(disk, &dir.db()))?;
        let newest = LogStart::of_newest(&files.records_for_start(dir.wal())?);
        Ok(LastKnown {
            member_id: log.identity.node_id,
            cluster_id: log.identity.cluster_id,
            members: members_of_log(&start, &log.entries),
            snapshot_index: skipped::database_index_min(&newest, &log),
            is_log_whole: CommitMark::read(disk.as_ref(), dir, log.identity).is_some(),
        })
    }
}

/// The members after these entries, if the cluster has accepted all their changes.
pub fn members_of_log(start: &LogStart, entries: &[Entry]) -> Vec<Member> {
    let conf = start.record.conf_state.clone().unwrap_or_default();
    let known_by_id = |id: &u64| (*id, Member { id: *id, is_learner: conf.learners.contains(id), ..Member::default() });
    let mut members: BTreeMap<u64, Member> = conf.voters.iter().chain(&conf.learners).map(known_by_id).collect();
    // A snapshot without a valid tree only lacks the URLs.
    let in_tree = state::v2::Tree::from_json(&start.json).ok().and_then(|tree| tree.view().membership().ok());
    members.extend(in_tree.unwrap_or_default().iter().map(|member| (member.id, member.clone())));
    for decoded in entries.iter().filter_map(|entry| state::command::decode(entry).ok()) {
        let Command::ConfChange(change) = decoded.command else { continue };
        if change.change_type() == ConfChangeType::ConfChangeRemoveNode {
            members.remove(&change.node_id);
        } else if let Ok(ChangeContext { member, is_promote }) = ChangeContext::from_json(&change.context) {
            let known = members.entry(change.node_id).or_insert_with(|| member.clone());
            known.is_learner &= !is_promote;
            if !member.peer_urls.is_empty() {
                known.peer_urls = member.peer_urls;
            }
        }
    }
    members.into_values().collect()
}

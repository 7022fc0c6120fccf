//! Distinguishes a database of another cluster from this member's own. The file has no cluster ID, but it remembers
//! every member that its cluster has ever had.

use mvcc::{Bucket, Image, MetaKey};
use prost::Message;
use proto::raftpb::{ConfChange, Entry, EntryType};
use proto::walpb;

/// The members that the cluster of a log has certainly had, each with an index from which on its database knows them.
pub struct CertainMembers(Vec<(u64, u64)>);

impl CertainMembers {
    /// Collects the members in the snapshot, and the initial members of the cluster. Later additions may have been
    /// refused when they were applied.
    pub fn of(snapshot: &walpb::Snapshot, entries: &[Entry]) -> CertainMembers {
        let in_snapshot = snapshot.conf_state.iter().flat_map(|conf| conf.voters.iter().chain(&conf.learners));
        let founding =
            entries.iter().take_while(|entry| entry.term == 1 && entry.entry_type() == EntryType::EntryConfChange);
        let founders =
            founding.filter_map(|entry| Some((entry.index, ConfChange::decode(&entry.data[..]).ok()?.node_id)));
        CertainMembers(in_snapshot.map(|id| (snapshot.index, *id)).chain(founders).filter(|(_, id)| *id != 0).collect())
    }

    /// Why a database that has applied this index is of another cluster, if it is. Before 3.6, which stores its version,
    /// etcd did not keep the members in the database reliably.
    pub fn contradict(&self, database: &Image, applied_index: u64) -> mvcc::Result<Option<String>> {
        let mut known = Vec::new();
        for pair in [Bucket::Members, Bucket::MembersRemoved].into_iter().flat_map(|it| database.scan(it, b"", None)) {
            known.extend(state::members::parse_id(&String::from_utf8_lossy(&pair?.0)));
        }
        if known.is_empty() || database.get(Bucket::Meta, MetaKey::StorageVersion.bytes())?.is_none() {
            return Ok(None);
        }
        let unknown = self.0.iter().find(|(index, id)| *index <= applied_index && !known.contains(id));
        Ok(unknown
            .map(|(_, id)| format!("it is of another cluster, since it has never had the member {id:x} of the log")))
    }
}

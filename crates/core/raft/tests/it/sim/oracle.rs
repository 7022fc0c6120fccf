//! The safety properties that must hold in every run.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use bytes::Bytes;
use proto::raftpb::{ConfState, Entry, Message, MessageType, Snapshot, SnapshotMetadata};
use raft::{MemoryStorage, RawNode, RoleName, Storage};

/// The known history. An entry applied by any member is committed and must not change.
pub struct Oracle {
    /// The leader of each term.
    leaders: BTreeMap<u64, u64>,
    /// The vote of each member in each term.
    votes: BTreeMap<(u64, u64), u64>,
    /// The committed entries from index 1 on, each with the hash of the history up to it.
    committed: Vec<(Entry, u64)>,
}

/// The state after an entry.
fn chain(before: u64, entry: &Entry) -> u64 {
    let mut hasher = DefaultHasher::new();
    (before, entry.index, entry.term, entry.entry_type, &entry.data).hash(&mut hasher);
    hasher.finish()
}

impl Oracle {
    /// A history that only contains the bootstrap entry 1.
    pub fn new() -> Self {
        let initial = Entry { term: 1, index: 1, ..Default::default() };
        let state = chain(0, &initial);
        Self { leaders: BTreeMap::new(), votes: BTreeMap::new(), committed: vec![(initial, state)] }
    }

    /// The snapshot from which the initial members start. Members that join later receive one, and with it the
    /// configuration.
    pub fn initial_snapshot(&self, voters: Vec<u64>) -> Snapshot {
        let (entry, state) = &self.committed[0];
        let conf_state = Some(ConfState { voters, ..Default::default() });
        let metadata = SnapshotMetadata { conf_state, index: entry.index, term: entry.term };
        Snapshot { data: Bytes::copy_from_slice(&state.to_be_bytes()), metadata: Some(metadata) }
    }

    /// State machine safety: all members apply the same entries in order. Returns the state after the entry.
    pub fn applied(&mut self, member: u64, entry: &Entry, state: u64) -> u64 {
        let after = chain(state, entry);
        let position = entry.index as usize - 1;
        match self.committed.get(position) {
            Some((known, hash)) => {
                assert_eq!(known, entry, "member {member} applies another entry at {}", entry.index);
                assert_eq!(*hash, after, "member {member} has another state at {}", entry.index);
            }
            None => {
                assert_eq!(position, self.committed.len(), "member {member} skips entries");
                self.committed.push((entry.clone(), after));
            }
        }
        after
    }

    /// A snapshot must contain the state after its last entry.
    pub fn snapshot(&self, member: u64, index: u64, data: &Bytes) {
        let (_, hash) = self.committed.get(index as usize - 1).expect("a snapshot of what was applied");
        assert_eq!(data.as_ref(), hash.to_be_bytes(), "member {member} has another snapshot at {index}");
    }

    /// The last index applied by any member.
    pub fn last(&self) -> u64 {
        self.committed.len() as u64
    }

    /// Election safety: at most one leader per term. Leader completeness: it has all committed entries.
    pub fn role(&mut self, raw: &RawNode<MemoryStorage>) {
        let status = raw.basic_status();
        if status.soft_state.role != RoleName::Leader {
            return;
        }
        let (id, term) = (status.id, status.hard_state.term);
        if let Some(&known) = self.leaders.get(&term) {
            assert_eq!(known, id, "two leaders in term {term}");
            return;
        }
        self.leaders.insert(term, id);
        for (entry, _) in &self.committed {
            if entry.index >= raw.storage().first_index() {
                let own = raw.term_at(entry.index);
                assert_eq!(own, Some(entry.term), "leader {id} of term {term} lacks committed {}", entry.index);
            }
        }
    }

    /// At most one vote per term, also after restarts.
    pub fn sent(&mut self, message: &Message) {
        if message.msg_type() == MessageType::MsgVoteResp && !message.reject {
            let known = *self.votes.entry((message.from, message.term)).or_insert(message.to);
            assert_eq!(known, message.to, "member {} votes twice in term {}", message.from, message.term);
        }
    }

    /// Log matching: if two logs have the same term at an index, they are equal up to it.
    pub fn logs(logs: &[&MemoryStorage]) {
        for (position, first) in logs.iter().enumerate() {
            for second in &logs[position + 1..] {
                compare(first, second);
            }
        }
    }
}

fn compare(first: &MemoryStorage, second: &MemoryStorage) {
    let from = first.first_index().max(second.first_index());
    let to = first.last_index().min(second.last_index());
    if from > to {
        return;
    }
    let read = |log: &MemoryStorage| log.entries(from..to + 1, u64::MAX).expect("entries within the log");
    let pairs: Vec<_> = read(first).into_iter().zip(read(second)).collect();
    let agree = pairs.iter().rposition(|(one, other)| one.term == other.term);
    for (one, other) in &pairs[..agree.map_or(0, |position| position + 1)] {
        assert_eq!(one, other, "logs with a later match differ at {}", one.index);
    }
}

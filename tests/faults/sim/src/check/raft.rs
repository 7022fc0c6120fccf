//! The safety properties of raft: election safety, log matching, leader completeness, a single history of committed
//! entries, and equal states at equal indexes.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use proto::raftpb::Entry;

use crate::model::Model;

/// The first observation of a committed entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct CommittedEntry {
    term: u64,
    crc: u32,
}

/// The first observation of an entry in a log.
#[derive(Clone, Copy, Debug)]
struct WrittenEntry {
    crc: u32,
    /// The term of the previous entry.
    before: u64,
    at: Duration,
}

/// Observations of all members.
pub struct Consensus {
    /// The leader of each term, and since when.
    leaders: BTreeMap<u64, (u64, Duration)>,
    /// Entries by index and term.
    written: BTreeMap<(u64, u64), WrittenEntry>,
    committed: Vec<CommittedEntry>,
    /// For each of them, the newest term in which it can have been committed. It may be later than the entry's own.
    commit_terms: Vec<u64>,
    /// The writes of clients, each with the index at which it was committed. Their tickets make them unique.
    writes: BTreeMap<Bytes, Option<u64>>,
    /// Applies the committed entries.
    pub model: Model,
    /// State hashes by applied index, with the first member that reported them.
    hashes: BTreeMap<u64, (u64, String)>,
    pub hashes_compared: u64,
}

fn seen(entry: &Entry) -> CommittedEntry {
    CommittedEntry { term: entry.term, crc: crc32c::crc32c(&entry.data) }
}

impl Consensus {
    pub fn new(model: Model) -> Self {
        Self {
            leaders: BTreeMap::new(),
            written: BTreeMap::new(),
            committed: Vec::new(),
            commit_terms: Vec::new(),
            writes: BTreeMap::new(),
            model,
            hashes: BTreeMap::new(),
            hashes_compared: 0,
        }
    }

    /// The leader of a term, if known.
    pub fn leader_of(&self, term: u64) -> Option<u64> {
        self.leaders.get(&term).map(|(leader, _)| *leader)
    }

    /// The newest leader, and since when.
    pub fn newest_leader(&self) -> Option<(u64, Duration)> {
        self.leaders.last_key_value().map(|(_, leader)| *leader)
    }

    /// The number of terms with a leader.
    pub fn leaders_seen(&self) -> usize {
        self.leaders.len()
    }

    /// When an entry was first written to a log.
    pub fn written_at(&self, index: u64, term: u64) -> Option<Duration> {
        self.written.get(&(index, term)).map(|written| written.at)
    }

    /// Called when a member becomes leader of a term. `term_at` returns the terms of its log.
    pub fn record_leader(&mut self, member: u64, term: u64, now: Duration, term_at: impl Fn(u64) -> Option<u64>) {
        let (leader, _) = *self.leaders.entry(term).or_insert((member, now));
        assert_eq!(leader, member, "election safety: two leaders in term {term}");
        // Late votes can elect a leader after that of a later term. It need not have what that one has committed.
        let last = self.commit_terms.partition_point(|committed_in| *committed_in < term) as u64;
        for (index, committed) in (1..=last).zip(&self.committed) {
            if let Some(found) = term_at(index) {
                assert_eq!(
                    found, committed.term,
                    "leader completeness: term of entry {index} at leader {member} of {term}"
                );
            }
        }
        // Entries before the first one in memory are in a snapshot; entries after the last one are missing.
        let missing = last > 0 && term_at(last).is_none() && term_at(last.saturating_sub(1)).is_some();
        assert!(!missing, "leader completeness: leader {member} of term {term} lacks committed entry {last}");
    }

    /// Called when a member writes an entry to its log. `before` is the term of the previous entry, if known.
    pub fn record_written(&mut self, member: u64, entry: &Entry, before: Option<u64>, at: Duration) {
        let CommittedEntry { term, crc } = seen(entry);
        let Some(before) = before else { return };
        let first = *self.written.entry((entry.index, term)).or_insert(WrittenEntry { crc, before, at });
        let first = (first.crc, first.before);
        assert_eq!(first, (crc, before), "log matching: entry {} of term {term} at {member}", entry.index);
    }

    /// Called when a client's write is first proposed.
    pub fn record_write(&mut self, data: &Bytes) {
        self.writes.insert(data.clone(), None);
    }

    /// Called when a member applies an entry. Returns whether it is the first one to do so.
    pub fn record_applied(&mut self, member: u64, entry: &Entry) -> bool {
        let seen = seen(entry);
        let at = entry.index as usize - 1;
        match self.committed.get(at) {
            Some(first) => {
                assert_eq!(*first, seen, "committed entry {} differs at {member}", entry.index);
                false
            }
            None => {
                assert_eq!(self.committed.len(), at, "entry {} is applied before earlier entries", entry.index);
                let earlier = self.writes.get_mut(&entry.data).and_then(|index| index.replace(entry.index));
                assert_eq!(earlier, None, "a write is applied twice, the second time as entry {}", entry.index);
                self.committed.push(seen);
                self.commit_terms.push(self.leaders.last_key_value().map_or(0, |(term, _)| *term).max(entry.term));
                self.model.apply(entry);
                true
            }
        }
    }

    /// The number of known committed entries.
    pub fn committed_index(&self) -> u64 {
        self.committed.len() as u64
    }

    /// Called with the state of a member at an index.
    pub fn compare_state(&mut self, member: u64, index: u64, state: String) {
        match self.hashes.get(&index) {
            Some((first, known)) => {
                self.hashes_compared += 1;
                assert_eq!(*known, state, "states differ at index {index}: {first} (left) and {member} (right)");
            }
            None => {
                self.hashes.insert(index, (member, state));
            }
        }
    }
}

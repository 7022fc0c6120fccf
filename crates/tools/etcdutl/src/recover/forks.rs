//! Finds directories of one cluster whose histories have diverged, as after `--force-new-cluster` or a rollback.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use proto::raftpb::Entry;

use super::combine::longest_log;
use super::directory::Directory;

/// Each member writes the entries of this term itself, so their bytes may differ.
const BOOTSTRAP_TERM: u64 = 1;

/// Two directories that have committed different entries at one index. Logs that don't overlap show nothing.
pub fn find<'a>(directories: &[&'a Directory]) -> Option<(&'a Directory, &'a Directory)> {
    if directories.len() < 2 {
        return None;
    }
    let mut seen: BTreeMap<(u64, u64), (u64, &Directory)> = BTreeMap::new();
    for directory in directories {
        let longest = longest_log(directory, 0);
        let log = &longest.as_ref().unwrap_or(directory).log;
        let is_shared = |entry: &&Entry| entry.term > BOOTSTRAP_TERM && entry.index <= log.hard_state.commit;
        for entry in log.entries.iter().filter(is_shared) {
            let hash = hash_of(entry);
            let (known, other) = *seen.entry((log.identity.cluster_id, entry.index)).or_insert((hash, directory));
            if known != hash {
                return Some((other, directory));
            }
        }
    }
    None
}

fn hash_of(entry: &Entry) -> u64 {
    let mut hasher = DefaultHasher::new();
    (entry.term, &entry.data).hash(&mut hasher);
    hasher.finish()
}

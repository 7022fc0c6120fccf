//! The records that survive a compaction, collected in one pass over the index before its sweep.
//!
//! The sweep visits records in file order. Looking up the key of each in the index would be a random access every time
//! and cost several times as much as the rest of the sweep. The set stays valid during the sweep, because new entries
//! do not change what exists at the compacted revision.

use bytes::Bytes;
use roaring::RoaringTreemap;

use crate::index::Index;
use crate::revision::Revision;

/// Main revisions of more bits, and changes whose number does not fit into the remaining bits, are not in the set.
const MAIN_BITS: u32 = 48;

/// See the module documentation.
#[derive(Default)]
pub(super) struct Survivors {
    /// Main revisions whose first change survives. Most survivors are here, as dense numbers.
    firsts: RoaringTreemap,
    /// Other surviving changes, as sub revision above main revision, so that these numbers are dense too.
    others: RoaringTreemap,
}

impl Survivors {
    /// Visits up to `keys_max` keys from `from` on. Returns the first key not visited, or `None` at the end.
    pub fn gather(&mut self, index: &Index, at: i64, from: &[u8], keys_max: usize) -> Option<Bytes> {
        for (position, entry) in index.from(from).enumerate() {
            if position == keys_max {
                return Some(Bytes::copy_from_slice(entry.key()));
            }
            let Some(change) = entry.kept_at(at) else { continue };
            match bitmap_key(change.revision) {
                Some(BitmapKey::First(main)) => self.firsts.insert(main),
                Some(BitmapKey::Other(packed)) => self.others.insert(packed),
                None => false,
            };
        }
        None
    }

    /// Whether the record of this revision survives; `None` if only the index can tell.
    pub fn has(&self, revision: Revision) -> Option<bool> {
        bitmap_key(revision).map(|bitmap_key| match bitmap_key {
            BitmapKey::First(main) => self.firsts.contains(main),
            BitmapKey::Other(packed) => self.others.contains(packed),
        })
    }
}

enum BitmapKey {
    First(u64),
    Other(u64),
}

fn bitmap_key(revision: Revision) -> Option<BitmapKey> {
    let (main, sub) = (u64::try_from(revision.main).ok()?, u64::try_from(revision.sub).ok()?);
    match sub {
        0 => Some(BitmapKey::First(main)),
        _ if sub.leading_zeros() >= MAIN_BITS && main >> MAIN_BITS == 0 => {
            Some(BitmapKey::Other(sub << MAIN_BITS | main))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::record::FieldLengths;
    use crate::view::KeptRevisions;

    #[test]
    fn says_what_the_index_says() {
        let (mut index, mut written) = (Index::default(), Vec::new());
        for main in 2..400_i64 {
            let main = if main < 390 { main } else { main + (1 << 50) };
            for sub in [0, 1, 2, 70_000] {
                let revision = Revision { main, sub };
                let key = format!("{}", (main * 7 + sub * 3) % 50).into_bytes();
                match index.get(&key) {
                    Some(entry) if main % 5 == 0 && !entry.last().is_tombstone() => index.tombstone(&key, revision),
                    _ => drop(index.put(&key, revision, FieldLengths::default())),
                }
                written.push((key, revision));
            }
        }
        for at in [1, 2, 99, 100, 395 + (1 << 50)] {
            let (mut survivors, mut from) = (Survivors::default(), Some(Bytes::new()));
            while let Some(key) = from {
                from = survivors.gather(&index, at, &key, 7);
            }
            let older = written.iter().filter(|(_, revision)| revision.main <= at);
            let (mut known, mut kept) = (0, 0);
            for (key, revision) in older {
                let expected = KeptRevisions::new(&index, at).by_compaction(key, *revision);
                let result = survivors.has(*revision);
                assert!(result.is_none_or(|result| result == expected), "{revision:?} at {at}: {result:?}");
                known += usize::from(result.is_some());
                kept += usize::from(result == Some(true));
            }
            assert!(at == 1 || (known > 0 && kept > 0 && kept < known), "{known} told, {kept} kept at {at}");
        }
    }
}

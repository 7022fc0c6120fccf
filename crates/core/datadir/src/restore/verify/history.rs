//! Checks the records of each key against each other.

use std::collections::HashMap;

use bytes::Bytes;
use mvcc::Revision;
use prost::Message;
use proto::mvccpb::KeyValue;

/// The most problems reported; a broken file could have one per record.
const PROBLEMS_MAX: usize = 100;
const REVISION_BYTES: usize = 17;

/// The newest record of a key.
#[derive(Clone, Copy)]
struct NewestRecord {
    revision: i64,
    created: i64,
    version: i64,
    lease: i64,
    tombstone: bool,
}

/// All records read so far.
pub(super) struct RecordHistory {
    pub records: u64,
    keys: HashMap<Bytes, NewestRecord>,
    last: Revision,
    /// The scheduled and the finished compaction.
    compacted: (i64, i64),
    problems: Vec<String>,
}

impl RecordHistory {
    pub fn new(compacted: (i64, i64)) -> RecordHistory {
        let last = Revision { main: 0, sub: 0 };
        RecordHistory { records: 0, keys: HashMap::new(), last, compacted, problems: Vec::new() }
    }

    pub fn problems(&self) -> &[String] {
        &self.problems
    }

    /// The number of existing keys.
    pub fn alive(&self) -> u64 {
        self.keys.values().filter(|newest| !newest.tombstone).count() as u64
    }

    /// The leases of existing keys.
    pub fn leases(&self) -> impl Iterator<Item = i64> + '_ {
        self.keys.values().filter(|newest| !newest.tombstone && newest.lease != 0).map(|newest| newest.lease)
    }

    fn problem(&mut self, at: Revision, text: &str) {
        if self.problems.len() < PROBLEMS_MAX {
            self.problems.push(format!("record {}.{}: {text}", at.main, at.sub));
        }
    }

    /// Adds the next record in file order.
    pub fn add(&mut self, key: &[u8], value: Bytes) {
        self.records += 1;
        let (revision, mark) = key.split_at_checked(REVISION_BYTES).unwrap_or((key, b""));
        let revision = Revision::from_bytes(revision).filter(|_| mark.is_empty() || mark == b"t");
        let Some(at) = revision else {
            return self.problem(self.last, &format!("the key of the next record is not a valid revision: {key:02x?}"));
        };
        if self.records > 1 && at <= self.last {
            self.problem(at, "duplicate revision");
        }
        self.last = at;
        match KeyValue::decode(value) {
            Err(error) => self.problem(at, &format!("invalid key-value pair: {error}")),
            Ok(kv) if mark.is_empty() => self.put(at, kv),
            Ok(kv) => self.tombstone(at, kv.key),
        }
    }

    fn put(&mut self, at: Revision, kv: KeyValue) {
        // A record without a key raises the revision of a restored snapshot.
        if kv.key.is_empty() && kv.version == 0 {
            return;
        }
        if kv.mod_revision != at.main {
            self.problem(at, &format!("its mod revision is {}", kv.mod_revision));
        }
        let before = self.keys.get(&kv.key).copied();
        if let Some(text) = self.check_next_record(at, &kv, before) {
            self.problem(at, &text);
        }
        let (created, version) = (kv.create_revision, kv.version);
        // The key is copied, so that it does not keep the whole record in memory.
        let key = Bytes::copy_from_slice(&kv.key);
        self.keys.insert(key, NewestRecord { revision: at.main, created, version, lease: kv.lease, tombstone: false });
    }

    fn check_next_record(&self, at: Revision, kv: &KeyValue, before: Option<NewestRecord>) -> Option<String> {
        let (created, version) = (kv.create_revision, kv.version);
        match before {
            Some(newest) if !newest.tombstone => {
                if self.should_be_compacted(newest.revision, at.main) {
                    return Some(format!(
                        "the previous record at revision {} should have been compacted",
                        newest.revision
                    ));
                }
                let fits = created == newest.created && version == newest.version + 1;
                (!fits)
                    .then(|| format!("version {version} of {created} follows {} of {}", newest.version, newest.created))
            }
            Some(_) => (version != 1 || created != at.main)
                .then(|| format!("version {version} with create revision {created} directly follows a deletion")),
            // A compaction keeps the newest record of each existing key, so only records up to its revision may
            // lack a predecessor.
            None => {
                let is_first = version == 1 && created == at.main;
                let is_left_over = version > 1 && created < at.main && at.main <= self.compacted.0;
                (!is_first && !is_left_over)
                    .then(|| format!("version {version} with create revision {created} has no predecessor"))
            }
        }
    }

    /// A finished compaction keeps only the newest record of a key at or below its revision.
    fn should_be_compacted(&self, revision: i64, next: i64) -> bool {
        let (scheduled, finished) = self.compacted;
        scheduled == finished && revision < finished && next <= finished
    }

    fn tombstone(&mut self, at: Revision, key: Bytes) {
        let before = self.keys.get(&key).copied();
        let is_known = before.is_some_and(|newest| !newest.tombstone);
        if !is_known && at.main > self.compacted.0 {
            self.problem(at, "it deletes a key that does not exist");
        }
        let tombstone = NewestRecord { revision: at.main, created: 0, version: 0, lease: 0, tombstone: true };
        self.keys.insert(Bytes::copy_from_slice(&key), tombstone);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each record: main revision, key, create revision, version (0 = tombstone).
    fn problems(compacted: (i64, i64), records: &[(i64, &str, i64, i64)]) -> Vec<String> {
        let mut history = RecordHistory::new(compacted);
        for (main, key, create_revision, version) in records {
            let mut name = Revision { main: *main, sub: 0 }.to_bytes().to_vec();
            let key = Bytes::copy_from_slice(key.as_bytes());
            let mut kv = KeyValue { key, ..KeyValue::default() };
            if *version == 0 {
                name.push(b't');
            } else {
                (kv.mod_revision, kv.create_revision, kv.version) = (*main, *create_revision, *version);
            }
            history.add(&name, kv.encode_to_vec().into());
        }
        history.problems().to_vec()
    }

    #[test]
    fn valid_histories_are_accepted() {
        let none: [&str; 0] = [];
        let life = [(2, "a", 2, 1), (3, "a", 2, 2), (4, "b", 4, 1), (5, "a", 0, 0), (6, "a", 6, 1)];
        assert_eq!(problems((0, 0), &life), none);
        let compacted = [(3, "a", 2, 2), (4, "b", 3, 6), (5, "a", 0, 0), (6, "b", 3, 7)];
        assert_eq!(problems((4, 4), &compacted), none);
        assert_eq!(problems((3, 3), &[(3, "a", 0, 0)]), none, "a tombstone at the compacted revision may remain");
    }

    #[test]
    fn invalid_histories_are_reported() {
        for (compacted, records) in [
            ((0, 0), vec![(2, "a", 2, 1), (3, "a", 2, 3)]),
            ((0, 0), vec![(2, "a", 2, 1), (3, "a", 3, 2)]),
            ((0, 0), vec![(2, "a", 2, 1), (2, "a", 2, 2)]),
            ((0, 0), vec![(2, "a", 2, 1), (3, "a", 0, 0), (4, "a", 0, 0)]),
            ((0, 0), vec![(2, "a", 0, 0)]),
            ((0, 0), vec![(2, "a", 3, 1)]),
            ((0, 0), vec![(2, "a", 2, 1), (3, "a", 0, 0), (4, "a", 2, 2)]),
            ((5, 5), vec![(3, "a", 3, 1), (4, "a", 3, 2)]),
            ((5, 5), vec![(6, "a", 3, 4)]),
        ] {
            assert_eq!(problems(compacted, &records).len().min(1), 1, "{records:?}");
        }
        let mut history = RecordHistory::new((0, 0));
        history.add(b"short", Bytes::new());
        let name = Revision { main: 3, sub: 0 }.to_bytes();
        history.add(&name, Bytes::from_static(b"\xff"));
        assert_eq!(history.problems().len(), 2);
    }

    #[test]
    fn a_compaction_excuses_only_what_it_may_have_removed() {
        const NO_PREDECESSOR: &str = "has no predecessor";
        let two_versions = vec![(3, "a", 3, 1), (5, "a", 3, 2)];
        for (compacted, records, expected) in [
            ((5, 5), two_versions.clone(), Some("should have been compacted")),
            ((4, 4), two_versions.clone(), None),
            ((6, 5), two_versions, None),
            ((5, 5), vec![(5, "a", 3, 2)], None),
            ((5, 0), vec![(4, "a", 3, 2)], None),
            ((5, 5), vec![(5, "a", 3, 1)], Some(NO_PREDECESSOR)),
            ((5, 5), vec![(5, "a", 5, 2)], Some(NO_PREDECESSOR)),
            ((5, 5), vec![(4, "a", 5, 2)], Some(NO_PREDECESSOR)),
            ((5, 5), vec![(4, "a", 0, 0)], None),
            ((5, 5), vec![(6, "a", 0, 0)], Some("does not exist")),
            ((2, 2), vec![(2, "a", 0, 0), (3, "a", 2, 1)], Some("directly follows a deletion")),
            ((2, 2), vec![(2, "a", 0, 0), (3, "a", 3, 2)], Some("directly follows a deletion")),
            ((0, 0), vec![(2, "a", 2, 1), (2, "b", 2, 1)], Some("duplicate revision")),
            ((0, 0), vec![(2, "", 2, 2)], Some(NO_PREDECESSOR)),
        ] {
            let found = problems(compacted, &records);
            assert_eq!(found.len(), usize::from(expected.is_some()), "{records:?}: {found:?}");
            assert!(expected.is_none_or(|text| found[0].ends_with(text)), "{records:?}: {found:?}");
        }
    }

    #[test]
    fn a_transaction_may_write_a_key_twice_at_the_compacted_revision() {
        let mut history = RecordHistory::new((5, 5));
        for sub in 0..2 {
            let kv = KeyValue {
                key: "a".into(),
                create_revision: 5,
                mod_revision: 5,
                version: sub + 1,
                ..KeyValue::default()
            };
            history.add(&Revision { main: 5, sub }.to_bytes(), kv.encode_to_vec().into());
        }
        assert_eq!((history.problems(), history.alive()), (&[][..], 1));
    }

    #[test]
    fn the_list_of_problems_is_bounded() {
        let mut history = RecordHistory::new((0, 0));
        let with_unknown_mark = [&Revision { main: 2, sub: 0 }.to_bytes()[..], b"x"].concat();
        (0..150).for_each(|_| history.add(&with_unknown_mark, Bytes::new()));
        assert_eq!((history.problems().len(), history.records), (PROBLEMS_MAX, 150));
        assert!(history.problems()[0].contains("is not a valid revision"));
    }
}

//! Finds the changes under some prefixes from one published view to the next.

use mvcc::{EventKind, View};
use proto::mvccpb::KeyValue;
use std::collections::BTreeMap;

/// Reading one event from the history costs about as much as visiting this many keys in the index.
const KEYS_PER_EVENT: i64 = 8;

pub struct Follower {
    prefixes: Vec<String>,
    /// With their `mod_revision`.
    known: BTreeMap<Box<[u8]>, i64>,
    /// 0 before the first view.
    revision: i64,
}

impl Follower {
    pub fn new(prefixes: Vec<String>) -> Follower {
        Follower { prefixes, known: BTreeMap::new(), revision: 0 }
    }

    pub fn mod_revision(&self, key: &str) -> i64 {
        self.known.get(key.as_bytes()).copied().unwrap_or(0)
    }

    /// Reports each change, with `None` for a deletion. After an error, the next call reports what is left.
    pub fn advance(
        &mut self,
        view: &View,
        report: &mut dyn FnMut(&[u8], Option<&KeyValue>),
    ) -> Result<(), mvcc::Error> {
        let behind = view.revision() - self.revision;
        if behind == 0 {
            return Ok(());
        }
        // The history has the writes to all keys, so it is read only while there are few of them.
        if self.revision > view.compact_revision() && behind * KEYS_PER_EVENT < self.known.len() as i64 {
            self.read_history(view, report)?;
        } else {
            self.compare(view, report)?;
        }
        self.revision = view.revision();
        Ok(())
    }

    fn read_history(
        &mut self,
        view: &View,
        report: &mut dyn FnMut(&[u8], Option<&KeyValue>),
    ) -> Result<(), mvcc::Error> {
        for event in view.events(self.revision + 1)? {
            let mvcc::Event { kind, kv, .. } = event?;
            if self.prefixes.iter().any(|prefix| kv.key.starts_with(prefix.as_bytes())) {
                match kind {
                    EventKind::Put => self.known.insert(kv.key[..].into(), kv.mod_revision),
                    EventKind::Delete => self.known.remove(&kv.key[..]),
                };
                report(&kv.key, (kind == EventKind::Put).then_some(&kv));
            }
        }
        Ok(())
    }

    fn compare(&mut self, view: &View, report: &mut dyn FnMut(&[u8], Option<&KeyValue>)) -> Result<(), mvcc::Error> {
        // Puts come first, so that a service whose instances were replaced is never empty.
        for prefix in &self.prefixes {
            let (first, end) = mvcc::prefix::range(prefix.as_bytes());
            for (key, meta) in view.keys(first, &end) {
                if self.known.get(key) != Some(&meta.revision.main) {
                    report(key, view.get_kv(key, 0)?.as_ref());
                    self.known.insert(key.into(), meta.revision.main);
                }
            }
        }
        self.known.extract_if(.., |key, _| view.key_meta(key).is_none()).for_each(|(key, _)| report(&key, None));
        Ok(())
    }
}

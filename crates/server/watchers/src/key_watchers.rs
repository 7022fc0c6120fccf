//! Watchers of single keys and of prefixes on one client thread, for locks and elections.
//!
//! To miss nothing, register first, then take a view, then wait.

use bytes::Bytes;
use mvcc::watch::{Interest, Route};
use mvcc::{Event, EventBatch};
use nonpoison::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Changes that may be queued for a watcher. Beyond them it only learns that it has missed some.
const NOTICES_MAX: usize = 256;
/// The last byte of every prefix.
pub const PREFIX_END: u8 = b'/';

/// What a watcher receives. It holds neither key nor value, so a watcher that is not read keeps little memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyNotice {
    /// At this revision.
    Changed(i64),
    /// Changes were lost; take a new view.
    Missed,
}

/// All such watchers of a thread.
#[derive(Clone, Default)]
pub struct KeyWatchers(Arc<Mutex<Registry>>, Route);

#[derive(Default)]
struct Registry {
    next: u64,
    keys: ByName,
    prefixes: ByName,
}

/// By key or prefix.
type ByName = BTreeMap<Bytes, Group>;

/// The watchers of one key or prefix.
struct Group {
    /// By number.
    senders: BTreeMap<u64, mpsc::Sender<KeyNotice>>,
    _interest: Option<Interest>,
}

/// One watcher, removed on drop.
pub struct KeyWatcher {
    registry: KeyWatchers,
    number: u64,
    /// The key or the prefix.
    name: Bytes,
    is_prefix: bool,
    receiver: mpsc::Receiver<KeyNotice>,
}

impl KeyWatchers {
    pub fn new(route: Route) -> KeyWatchers {
        KeyWatchers(Arc::default(), route)
    }

    /// Watches one key.
    pub fn watch_key(&self, key: Bytes) -> KeyWatcher {
        self.register(key, false)
    }

    /// Watches all keys that begin with `prefix`, whose last byte must be [`PREFIX_END`].
    pub fn watch_prefix(&self, prefix: Bytes) -> KeyWatcher {
        debug_assert_eq!(prefix.last(), Some(&PREFIX_END), "other prefixes are never matched");
        self.register(prefix, true)
    }

    fn register(&self, name: Bytes, is_prefix: bool) -> KeyWatcher {
        let (sender, receiver) = mpsc::channel(NOTICES_MAX);
        let new_group = || {
            let range_end = if is_prefix { mvcc::prefix::range(&name).1 } else { Vec::new() };
            Group { senders: BTreeMap::new(), _interest: self.1.watch(&name, &range_end) }
        };
        let mut registry = self.lock();
        registry.next += 1;
        let number = registry.next;
        registry.of_kind(is_prefix).entry(name.clone()).or_insert_with(new_group).senders.insert(number, sender);
        drop(registry);
        KeyWatcher { registry: self.clone(), number, name, is_prefix, receiver }
    }

    fn lock(&self) -> MutexGuard<'_, Registry> {
        self.0.lock()
    }

    /// Notifies the watchers of the events in a published batch.
    pub fn notify(&self, batch: &EventBatch) {
        let registry = self.lock();
        if registry.keys.is_empty() && registry.prefixes.is_empty() {
            return;
        }
        for event in &batch.events {
            registry.notify(event);
        }
    }

    /// Notifies all watchers that batches were lost.
    pub fn notify_missed(&self) {
        let registry = self.lock();
        let all = registry.keys.values().chain(registry.prefixes.values());
        for sender in all.flat_map(|group| group.senders.values()) {
            // A full queue already leads to a new view.
            let _full = sender.try_send(KeyNotice::Missed);
        }
    }
}

impl Registry {
    fn of_kind(&mut self, is_prefix: bool) -> &mut ByName {
        if is_prefix { &mut self.prefixes } else { &mut self.keys }
    }

    fn notify(&self, event: &Event) {
        let key = &event.kv.key;
        let ends = key.iter().enumerate().filter(|(_, byte)| **byte == PREFIX_END);
        let below = ends.filter_map(|(at, _)| self.prefixes.get(&key[..=at]));
        for sender in self.keys.get(key).into_iter().chain(below).flat_map(|group| group.senders.values()) {
            // `KeyWatcher::next` detects a full queue itself.
            let _full = sender.try_send(KeyNotice::Changed(event.revision.main));
        }
    }
}

impl KeyWatcher {
    /// The memory of a full queue.
    pub const BYTES_MAX: usize = NOTICES_MAX * size_of::<KeyNotice>();

    /// The next notice. After a full queue the notices in it are replaced by `Missed`.
    pub async fn next(&mut self) -> KeyNotice {
        if self.receiver.len() == NOTICES_MAX {
            while self.receiver.try_recv().is_ok() {}
            return KeyNotice::Missed;
        }
        // The sender lives in the registry for as long as this registration.
        self.receiver.recv().await.unwrap_or(KeyNotice::Missed)
    }
}

impl Drop for KeyWatcher {
    fn drop(&mut self) {
        let mut registry = self.registry.lock();
        let names = registry.of_kind(self.is_prefix);
        if let Some(Group { senders, .. }) = names.get_mut(&self.name) {
            senders.remove(&self.number);
            if senders.is_empty() {
                names.remove(&self.name);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use mvcc::{EventKind, Revision};
    use proto::mvccpb::KeyValue;
    use std::assert_matches;

    fn put(key: &'static str, main: i64) -> Event {
        let kv = KeyValue { key: key.into(), ..Default::default() };
        Event { kind: EventKind::Put, revision: Revision { main, sub: 0 }, kv, record: Bytes::new() }
    }

    fn received(watcher: &mut KeyWatcher) -> Vec<i64> {
        let mut revisions = Vec::new();
        while let Ok(KeyNotice::Changed(revision)) = watcher.receiver.try_recv() {
            revisions.push(revision);
        }
        revisions
    }

    #[tokio::test]
    async fn changes_reach_the_watchers_of_the_key_and_its_prefixes() {
        let registry = KeyWatchers::default();
        let mut key = registry.watch_key("a/b".into());
        let mut prefix = registry.watch_prefix("a/".into());
        let mut deeper = registry.watch_prefix("a/b/".into());
        {
            let registry = registry.lock();
            ["a", "a/b", "a/b/c", "b/a/"].into_iter().zip(1..).for_each(|(key, main)| registry.notify(&put(key, main)));
        }
        assert_eq!(received(&mut key), [2]);
        assert_eq!(received(&mut prefix), [2, 3]);
        assert_eq!(received(&mut deeper), [3]);
        registry.notify_missed();
        assert_matches!(key.next().await, KeyNotice::Missed);
        drop((key, prefix, deeper));
        let registry = registry.lock();
        assert!(registry.keys.is_empty() && registry.prefixes.is_empty());
    }

    #[tokio::test]
    async fn a_slow_watcher_learns_that_it_missed_changes() {
        let registry = KeyWatchers::default();
        let mut key = registry.watch_key("a".into());
        for _ in 0..=NOTICES_MAX {
            registry.lock().notify(&put("a", 1));
        }
        assert_matches!(key.next().await, KeyNotice::Missed);
        registry.lock().notify(&put("a", 1));
        assert_matches!(key.next().await, KeyNotice::Changed(_));
    }
}

//! Watchers of the tree, as a plain data structure that the v2 API polls.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use super::event::Event;
use super::path::{Key, is_hidden_name, path_of};

/// Events that a streaming watcher may leave unread before it is dropped.
const QUEUE_MAX: usize = 100;

/// Identifies a watcher of a tree.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WatchId(pub u64);

/// The result of polling a watcher.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WatchPoll {
    Event(Arc<Event>),
    /// No event yet.
    Pending,
    /// No more events; the watcher was removed.
    Ended,
}

/// All watchers of a tree.
#[derive(Debug, Default)]
pub(super) struct Watchers {
    by_path: BTreeMap<Key, BTreeSet<WatchId>>,
    all: BTreeMap<WatchId, PathWatcher>,
    ready: BTreeSet<WatchId>,
    registered: u64,
    last_id: u64,
}

#[derive(Debug)]
struct PathWatcher {
    key: Key,
    recursive: bool,
    stream: bool,
    since: u64,
    /// Whether it can receive further events.
    registered: bool,
    queue: VecDeque<Arc<Event>>,
}

impl Watchers {
    /// The number of watchers that wait for events.
    pub(super) fn count(&self) -> u64 {
        self.registered
    }

    /// Adds a watcher for events from index `since` on.
    pub(super) fn register(&mut self, key: Key, recursive: bool, stream: bool, since: u64) -> WatchId {
        let id = self.next_id();
        self.by_path.entry(key.clone()).or_default().insert(id);
        self.all.insert(id, PathWatcher { key, recursive, stream, since, registered: true, queue: VecDeque::new() });
        self.registered += 1;
        id
    }

    /// Adds a watcher that found its event in the history. It receives only this event; a streaming one then stays
    /// open without further events.
    pub(super) fn add_with_event(&mut self, key: Key, stream: bool, event: Arc<Event>) -> WatchId {
        let id = self.next_id();
        let queue = VecDeque::from([event]);
        self.all.insert(id, PathWatcher { key, recursive: false, stream, since: 0, registered: false, queue });
        self.ready.insert(id);
        id
    }

    fn next_id(&mut self) -> WatchId {
        self.last_id += 1;
        WatchId(self.last_id)
    }

    pub(super) fn remove(&mut self, id: WatchId) {
        self.unregister(id);
        self.all.remove(&id);
        self.ready.remove(&id);
    }

    /// Watchers that have received something since the last call.
    pub(super) fn take_ready(&mut self) -> Vec<WatchId> {
        if self.ready.is_empty() { Vec::new() } else { std::mem::take(&mut self.ready).into_iter().collect() }
    }

    pub(super) fn poll(&mut self, id: WatchId) -> WatchPoll {
        let Some(watcher) = self.all.get_mut(&id) else {
            return WatchPoll::Ended;
        };
        if let Some(event) = watcher.queue.pop_front() {
            return WatchPoll::Event(event);
        }
        // As in etcd, a stream that got its event from the history stays open but receives nothing more.
        if watcher.registered || (watcher.stream && watcher.since == 0) {
            return WatchPoll::Pending;
        }
        self.remove(id);
        WatchPoll::Ended
    }

    /// Notifies the watchers of the event's path and of all its ancestors.
    pub(super) fn notify(&mut self, event: &Arc<Event>) {
        if self.by_path.is_empty() {
            return;
        }
        let key = Key::of(&event.node.key);
        self.notify_at("", &key, event, false);
        for prefix in key.prefixes() {
            self.notify_at(prefix, &key, event, false);
        }
    }

    /// Notifies the watchers of a path that the event removed.
    pub(super) fn notify_removed(&mut self, removed: &Key, event: &Arc<Event>) {
        if !self.by_path.is_empty() {
            self.notify_at(removed.as_str(), &Key::of(&event.node.key), event, true);
        }
    }

    /// Notifies the watchers of all paths below a removed directory.
    pub(super) fn notify_all_below(&mut self, event: &Arc<Event>) {
        let removed_key = Key::of(&event.node.key);
        let below: Vec<Key> =
            self.by_path.keys().filter(|key| **key == removed_key || key.is_below(&removed_key)).cloned().collect();
        for key in below {
            self.notify_at(key.as_str(), &removed_key, event, true);
        }
    }

    /// Ends all watchers, because they may have missed events.
    pub(super) fn end_all(&mut self) {
        for id in self.all.keys().copied().collect::<Vec<_>>() {
            self.unregister(id);
            self.ready.insert(id);
        }
    }

    fn notify_at(&mut self, path: &str, event_key: &Key, event: &Arc<Event>, removed: bool) {
        let Some(ids) = self.by_path.get(path) else {
            return;
        };
        let own = path == event_key.as_str();
        if !own && hides(path, event_key) {
            return;
        }
        for id in ids.clone() {
            self.notify_watcher(id, event, own || removed);
        }
    }

    fn notify_watcher(&mut self, id: WatchId, event: &Arc<Event>, concerned: bool) {
        let Some(watcher) = self.all.get_mut(&id) else {
            return;
        };
        if !(watcher.recursive || concerned) || event.index() < watcher.since {
            return;
        }
        let full = watcher.queue.len() >= QUEUE_MAX;
        if !full {
            watcher.queue.push_back(event.clone());
        }
        let last = full || !watcher.stream;
        self.ready.insert(id);
        if last {
            self.unregister(id);
        }
    }

    fn unregister(&mut self, id: WatchId) {
        let Some(watcher) = self.all.get_mut(&id).filter(|w| w.registered) else {
            return;
        };
        watcher.registered = false;
        self.registered -= 1;
        if let Some(ids) = self.by_path.get_mut(&watcher.key) {
            ids.remove(&id);
            if ids.is_empty() {
                self.by_path.remove(&watcher.key);
            }
        }
    }
}

/// Whether a hidden name between the watcher's path and the key hides the key from the watcher.
fn hides(path: &str, key: &Key) -> bool {
    let Some(rest) = key.as_str().strip_prefix(path) else {
        return false;
    };
    path_of(rest).split('/').any(is_hidden_name)
}

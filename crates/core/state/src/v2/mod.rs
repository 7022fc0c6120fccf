//! The tree of the v2 API: files and directories with indexes and TTLs, conditional changes, history and watchers.
//!
//! Releases before 3.6 also store the members, removed ids and cluster version in it, under `/0`. The keys of the v2
//! API are under `/1`, its users and roles under `/2`. The tree is a state machine without a clock: requests contain
//! absolute expiration times, and a SYNC request removes expired nodes. [`Tree::set_clock`] only affects the `ttl` in
//! responses. A [`TreeView`] is a cheap snapshot that any thread can read or encode as JSON. Paths are those of the
//! tree (`/1/a`); the v2 API removes the first component.

mod error;
mod event;
mod history;
mod json;
mod members;
mod node;
mod ops;
mod path;
mod request;
mod stats;
mod view;
mod watchers;
mod wire;

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;

pub use error::{ErrorCode, V2Error};
pub use event::{Action, Event, JsonPieces, NodeView};
pub use gotext::UnixNanos;
pub use json::LoadError;
pub use members::MembershipError;
pub use ops::{DeleteScope, EventResult, Expected, Ttl};
pub use path::clean;
pub use request::V2Response;
pub use stats::Stats;
pub use view::{ListOptions, TreeView};
pub use watchers::{WatchId, WatchPoll};
pub use wire::{decode_request, encode_request, text};

use path::Key;
use watchers::Watchers;

/// The directory with members, removed ids and the cluster version.
pub const CLUSTER_PREFIX: &str = "/0";
/// The directory with the keys of the v2 API.
pub const KEYS_PREFIX: &str = "/1";
/// The directory with the users and roles of the v2 API.
pub const AUTH_PREFIX: &str = "/2";

/// The tree with its watchers, owned by the applier.
#[derive(Debug)]
pub struct Tree {
    view: TreeView,
    /// All nodes with a TTL, ordered by expiration time.
    expiries: BTreeSet<(UnixNanos, Key)>,
    watchers: Watchers,
    /// The number of watchers last written to the view's statistics.
    published_watchers: u64,
    clock: UnixNanos,
    /// The last view returned by [`Tree::shared`].
    shared: Option<Arc<TreeView>>,
}

/// A new watcher.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatchHandle {
    pub id: WatchId,
    /// The tree's index when the watcher was added.
    pub index: u64,
}

impl Default for Tree {
    fn default() -> Tree {
        Tree::new()
    }
}

impl Tree {
    /// An empty tree.
    pub fn new() -> Tree {
        Tree::from_view(TreeView::new())
    }

    /// Decodes the JSON of a snapshot.
    pub fn from_json(json: &[u8]) -> Result<Tree, LoadError> {
        Ok(Tree::from_view(TreeView::from_json(json)?))
    }

    fn from_view(view: TreeView) -> Tree {
        let ends = view.nodes.iter().filter_map(|(key, node)| Some((node.expires?, key.clone())));
        let expiries = ends.collect();
        Tree { expiries, view, watchers: Watchers::default(), published_watchers: 0, clock: 0, shared: None }
    }

    /// The current tree.
    pub fn view(&self) -> &TreeView {
        &self.view
    }

    /// A snapshot of the current tree. Returns the same one until the tree changes.
    pub fn shared(&mut self) -> Arc<TreeView> {
        match &self.shared {
            Some(shared) if shared.index == self.view.index && shared.stats.is_same(&self.view.stats) => shared.clone(),
            _ => self.shared.insert(Arc::new(self.view.clone())).clone(),
        }
    }

    /// The JSON of a snapshot.
    pub fn to_json(&self) -> Vec<u8> {
        self.view.to_json()
    }

    /// Whether any node has a TTL, so that the leader has to propose SYNC requests.
    pub fn has_ttl_keys(&self) -> bool {
        !self.expiries.is_empty()
    }

    /// Sets the approximate time, from which responses compute remaining TTLs. Changes do not depend on it.
    pub fn set_clock(&mut self, now: UnixNanos) {
        self.clock = self.clock.max(now);
    }

    /// The latest time passed to the tree; 0 if none.
    pub fn clock(&self) -> UnixNanos {
        self.clock
    }

    /// Watches a path. `since` 0 means from now on. Otherwise the history is searched first from that index; if it
    /// contains an event, the watcher receives only that one, as in etcd.
    pub fn watch(&mut self, path: &str, recursive: bool, stream: bool, since: u64) -> Result<WatchHandle, V2Error> {
        self.view.stats.count_watch();
        let key = Key::of(path);
        let index = self.view.index;
        let since = if since == 0 { self.view.next_index() } else { since };
        let id = match self.view.history.scan(&key.path(), recursive, since, index)? {
            Some(event) => self.watchers.add_with_event(key, stream, event),
            None => self.watchers.register(key, recursive, stream, since),
        };
        self.count_watchers();
        Ok(WatchHandle { id, index })
    }

    /// The next event of a watcher.
    pub fn poll_watch(&mut self, id: WatchId) -> WatchPoll {
        self.watchers.poll(id)
    }

    /// Removes a watcher.
    pub fn unwatch(&mut self, id: WatchId) {
        self.watchers.remove(id);
        self.count_watchers();
    }

    fn count_watchers(&mut self) {
        let count = self.watchers.count();
        if std::mem::replace(&mut self.published_watchers, count) != count {
            self.view.stats.set_watchers(count);
        }
    }

    /// Takes over the watchers of the tree that this one replaces. They receive the events between the two trees from
    /// the history; if it does not reach back far enough, they end.
    pub fn adopt_watchers(&mut self, old: Tree) {
        self.watchers = old.watchers;
        let (before, history) = (old.view.index, self.view.history.clone());
        let is_known = history.start_index <= before.saturating_add(1) && self.view.index >= before;
        if !is_known {
            self.watchers.end_all();
        }
        for event in history.events.iter().filter(|event| is_known && event.index() > before && !event.refresh) {
            if event.prev_node.as_ref().is_some_and(|node| node.dir) && event.is_end() {
                self.watchers.notify_all_below(event);
            }
            self.watchers.notify(event);
        }
        self.published_watchers = 0;
        self.count_watchers();
    }

    /// Watchers that have received something since the last call.
    pub fn take_ready_watches(&mut self) -> Vec<WatchId> {
        self.watchers.take_ready()
    }
}

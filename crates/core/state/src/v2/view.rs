//! A read-only snapshot of the tree. Cheap to clone and readable on any thread.

use gotext::UnixNanos;
use std::ops::Bound;

use imbl::OrdMap;

use super::error::{ErrorCode, V2Error};
use super::event::{Action, Event, NodeView, ttl_secs};
use super::history::History;
use super::node::{Content, Node};
use super::path::{Key, path_of};
use super::stats::Stats;

/// Nodes, history and counters at one moment.
#[derive(Clone, Debug)]
pub struct TreeView {
    pub(super) nodes: OrdMap<Key, Node>,
    pub(super) index: u64,
    pub(super) history: History,
    pub(super) stats: Stats,
}

/// Options of a directory listing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ListOptions {
    /// Lists all descendants instead of only the children.
    pub recursive: bool,
}

impl TreeView {
    /// A tree with etcd's two empty namespaces.
    pub(super) fn new() -> TreeView {
        let nodes = ["/", "/0", "/1"].map(|path| (Key::of(path), Node::directory(0, None)));
        TreeView { nodes: nodes.into_iter().collect(), index: 0, history: History::default(), stats: Stats::default() }
    }

    /// The index of the last change.
    pub fn index(&self) -> u64 {
        self.index
    }

    /// The index of the next change. Saturating, because a forged snapshot may contain the largest number.
    pub(super) fn next_index(&self) -> u64 {
        self.index.saturating_add(1)
    }

    /// The operation counters.
    pub fn stats(&self) -> &Stats {
        &self.stats
    }

    /// The body of `GET /v2/stats/store`.
    pub fn stats_json(&self) -> Vec<u8> {
        let mut w = super::json::JsonWriter::default();
        self.stats.write(&mut w);
        w.into_bytes()
    }

    /// Reads a node, including the entries of a directory. Listings are always sorted.
    pub fn get(&self, path: &str, listing: ListOptions, now: UnixNanos) -> Result<Event, V2Error> {
        let key = Key::of(path);
        let found = self.locate(&key).map(|node| self.listed(&key, node, listing, now));
        self.stats.count_get(found.is_ok(), listing.recursive);
        let node = found?;
        Ok(Event { action: Action::Get, node, prev_node: None, etcd_index: self.index, refresh: false })
    }

    /// The value of a file. Not counted as a read.
    pub fn value(&self, path: &str) -> Option<&str> {
        match &self.nodes.get(&Key::of(path))?.content {
            Content::File(value) => Some(value),
            Content::Directory => None,
        }
    }

    /// The names in a directory, including hidden ones.
    pub fn names(&self, path: &str) -> Vec<String> {
        self.children(&Key::of(path)).map(|(key, _)| key.name()).collect()
    }

    /// Whether the path has no descendants.
    pub fn is_empty_below(&self, path: &str) -> bool {
        !self.has_children(&Key::of(path))
    }

    /// Whether there is more than directories below a path. Those stay when their keys are deleted.
    pub fn has_values_below(&self, path: &str) -> bool {
        self.subtree(&Key::of(path)).any(|(_, node)| !node.is_directory())
    }

    pub(super) fn error(&self, code: ErrorCode, cause: impl Into<String>) -> V2Error {
        V2Error { code, cause: cause.into(), index: self.index }
    }

    /// The node at a key, or an error for the first missing or non-directory component.
    pub(super) fn locate(&self, key: &Key) -> Result<&Node, V2Error> {
        if let Some(node) = self.nodes.get(key) {
            return Ok(node);
        }
        for prefix in key.prefixes() {
            match self.nodes.get(prefix) {
                None => return Err(self.error(ErrorCode::KeyNotFound, path_of(prefix))),
                Some(node) if !node.is_directory() => return Err(self.error(ErrorCode::NotDirectory, path_of(prefix))),
                Some(_) => {}
            }
        }
        Err(self.error(ErrorCode::KeyNotFound, key.path()))
    }

    pub(super) fn has_children(&self, key: &Key) -> bool {
        self.subtree(key).next().is_some()
    }

    /// All descendants of a key in depth-first order.
    pub(super) fn subtree(&self, key: &Key) -> impl Iterator<Item = (&Key, &Node)> + use<'_> {
        self.span(&key.below(), &key.after())
    }

    fn span(&self, from: &str, end: &str) -> impl Iterator<Item = (&Key, &Node)> + use<'_> {
        self.nodes.range::<_, str>((Bound::Included(from), Bound::Excluded(end)))
    }

    /// The children in order of name. Skips their subtrees.
    pub(super) fn children(&self, key: &Key) -> impl Iterator<Item = (&Key, &Node)> {
        let end = key.after();
        let mut rest = self.span(&key.below(), &end);
        std::iter::from_fn(move || {
            let (child, node) = rest.next()?;
            if node.is_directory() {
                rest = self.span(&child.after(), &end);
            }
            Some((child, node))
        })
    }

    /// A node without its descendants.
    pub(super) fn view(&self, key: &Key, node: &Node, now: UnixNanos) -> NodeView {
        let value = match &node.content {
            Content::File(value) => Some(value.clone()),
            Content::Directory => None,
        };
        NodeView {
            key: key.path(),
            value,
            dir: node.is_directory(),
            expiration: node.expires,
            ttl: node.expires.filter(|_| now != 0).map_or(0, |at| ttl_secs(at, now)),
            modified_index: node.modified,
            created_index: node.created,
            below: Vec::new(),
        }
    }

    fn listed(&self, key: &Key, node: &Node, listing: ListOptions, now: UnixNanos) -> NodeView {
        let mut view = self.view(key, node, now);
        if !node.is_directory() {
            return view;
        }
        if !listing.recursive {
            let shown = self.children(key).filter(|(child, _)| !child.is_hidden());
            view.below = shown.map(|(child, node)| (1, self.view(child, node, now))).collect();
            return view;
        }
        let top = key.depth();
        let mut hidden: Option<&Key> = None;
        for (child, node) in self.subtree(key) {
            if hidden.is_some_and(|h| child.is_below(h)) {
                continue;
            }
            if child.is_hidden() {
                hidden = Some(child);
                continue;
            }
            view.below.push((child.depth() - top, self.view(child, node, now)));
        }
        view
    }
}

//! Events: the results of operations, which watchers also receive.

use gotext::{UnixNanos, format_time};
use std::sync::Arc;

use super::json::JsonWriter;

/// The operation, with etcd's names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[allow(missing_docs, reason = "the names are those of the operations")]
pub enum Action {
    Get,
    Create,
    Set,
    Update,
    Delete,
    CompareAndSwap,
    CompareAndDelete,
    Expire,
}

impl Action {
    const ALL: [Action; 8] = [
        Action::Get,
        Action::Create,
        Action::Set,
        Action::Update,
        Action::Delete,
        Action::CompareAndSwap,
        Action::CompareAndDelete,
        Action::Expire,
    ];

    /// The name in JSON.
    pub const fn name(self) -> &'static str {
        match self {
            Action::Get => "get",
            Action::Create => "create",
            Action::Set => "set",
            Action::Update => "update",
            Action::Delete => "delete",
            Action::CompareAndSwap => "compareAndSwap",
            Action::CompareAndDelete => "compareAndDelete",
            Action::Expire => "expire",
        }
    }

    pub(super) fn from_name(name: &str) -> Option<Action> {
        Action::ALL.into_iter().find(|a| a.name() == name)
    }
}

/// A node as shown in a response.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeView {
    /// The path in the tree: `/1/...` for the path `/...` of the v2 API.
    pub key: String,
    /// The value of a file; `None` in events about its removal.
    pub value: Option<Arc<str>>,
    pub dir: bool,
    pub expiration: Option<UnixNanos>,
    /// Remaining seconds when the view was created, rounded up; 0 if the time was unknown.
    pub ttl: i64,
    pub modified_index: u64,
    pub created_index: u64,
    /// The listed descendants in depth-first order, each with its depth (children of this node: 1).
    pub below: Vec<(usize, NodeView)>,
}

/// The result of a successful operation, which watchers also receive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    pub action: Action,
    pub node: NodeView,
    pub prev_node: Option<NodeView>,
    /// The tree's index after the operation (`X-Etcd-Index`).
    pub etcd_index: u64,
    /// Whether only a TTL was renewed. Watchers do not receive such events.
    pub refresh: bool,
}

impl Event {
    /// The index of the change.
    pub fn index(&self) -> u64 {
        self.node.modified_index
    }

    /// Whether the event removed a node.
    pub fn is_end(&self) -> bool {
        matches!(self.action, Action::Delete | Action::Expire | Action::CompareAndDelete)
    }

    /// Whether the response has status 201 (created) instead of 200.
    pub fn is_created(&self) -> bool {
        self.action == Action::Create || (self.action == Action::Set && self.prev_node.is_none())
    }

    /// The body of the HTTP response, without the closing newline. Removes `prefix` from the keys. With `now`, TTLs
    /// are computed for that time instead of that of the view.
    pub fn to_json(&self, prefix: &str, now: Option<UnixNanos>) -> Vec<u8> {
        let mut w = JsonWriter::default();
        self.write(&mut w, prefix, now, false);
        w.into_bytes()
    }

    /// The memory of the event without its values, which the tree shares, and the length of the longest value.
    pub fn sizes(&self) -> (usize, usize) {
        let nodes = self.node.below.iter().map(|(_, node)| node).chain([&self.node]).chain(&self.prev_node);
        nodes.fold((0, 0), |(bytes, longest), node| {
            let value_len = node.value.as_ref().map_or(0, |value| value.len());
            (bytes + size_of::<(usize, NodeView)>() + node.key.len(), longest.max(value_len))
        })
    }

    /// Like [`Event::to_json`], for requests with `noValueOnSuccess`.
    pub fn to_json_without_nodes(&self) -> Vec<u8> {
        format!("{{\"action\":\"{}\"}}", self.action.name()).into_bytes()
    }

    pub(super) fn write(&self, w: &mut JsonWriter, prefix: &str, now: Option<UnixNanos>, with_refresh: bool) {
        let mut position = Position::default();
        while self.write_step(w, prefix, now, &mut position) {}
        if self.refresh && with_refresh {
            w.raw(",\"refresh\":true");
        }
        w.raw("}");
    }

    /// Writes the next node. Returns false after all but the end of the event was written.
    fn write_step(&self, w: &mut JsonWriter, prefix: &str, now: Option<UnixNanos>, position: &mut Position) -> bool {
        let Position { nodes, open } = position;
        if *nodes == 0 {
            w.raw("{\"action\":\"");
            w.raw(self.action.name());
            w.raw("\",\"node\":");
            self.node.open(w, prefix, now, open);
        } else if let Some((depth, node)) = self.node.below.get(*nodes - 1) {
            if *depth == open.len() {
                w.name("nodes");
                w.raw("[");
            } else {
                close_to(w, open, *depth);
                w.raw(",");
            }
            node.open(w, prefix, now, open);
        } else {
            close_to(w, open, 0);
            // The previous node never has a listing of children.
            if let Some(prev) = &self.prev_node {
                w.raw(",\"prevNode\":");
                prev.open(w, prefix, now, open);
                close_to(w, open, 0);
            }
            return false;
        }
        *nodes += 1;
        true
    }
}

/// How much of an event was written.
#[derive(Default)]
struct Position {
    nodes: usize,
    /// The modified and the created index of each node that is not closed, which follow its children.
    open: Vec<[u64; 2]>,
}

/// [`Event::to_json`] in pieces of whole nodes.
pub struct JsonPieces {
    event: Arc<Event>,
    prefix: &'static str,
    now: Option<UnixNanos>,
    writer: JsonWriter,
    /// `None` at the end.
    position: Option<Position>,
}

impl JsonPieces {
    pub fn new(event: Arc<Event>, prefix: &'static str, now: Option<UnixNanos>) -> JsonPieces {
        JsonPieces { event, prefix, now, writer: JsonWriter::default(), position: Some(Position::default()) }
    }

    pub fn is_finished(&self) -> bool {
        self.position.is_none()
    }

    /// The text up to the node that exceeds `bytes_min`; empty at the end.
    pub fn next_piece(&mut self, bytes_min: usize) -> Vec<u8> {
        while let Some(position) = &mut self.position {
            if self.writer.len() > bytes_min {
                return self.writer.take_piece();
            }
            if !self.event.write_step(&mut self.writer, self.prefix, self.now, position) {
                self.writer.raw("}");
                self.position = None;
            }
        }
        std::mem::take(&mut self.writer).into_bytes()
    }
}

impl NodeView {
    fn open(&self, w: &mut JsonWriter, prefix: &str, now: Option<UnixNanos>, open: &mut Vec<[u64; 2]>) {
        self.write_head(w, prefix, now);
        open.push([self.modified_index, self.created_index]);
    }

    fn write_head(&self, w: &mut JsonWriter, prefix: &str, now: Option<UnixNanos>) {
        w.raw("{");
        let key = self.key.strip_prefix(prefix).unwrap_or(&self.key);
        if !key.is_empty() {
            w.name("key");
            w.string(key);
        }
        if let Some(value) = &self.value {
            w.name("value");
            w.string(value);
        }
        if self.dir {
            w.name("dir");
            w.raw("true");
        }
        if let Some(expiration) = self.expiration {
            w.name("expiration");
            w.string(&format_time(expiration));
            let ttl = now.map_or(self.ttl, |now| ttl_secs(expiration, now));
            if ttl != 0 {
                w.name("ttl");
                w.number(ttl);
            }
        }
    }
}

// Closes all open nodes at or below this depth and the lists that contain them, but keeps the list at this depth
// open.
fn close_to(w: &mut JsonWriter, open: &mut Vec<[u64; 2]>, depth: usize) {
    while open.len() > depth {
        let Some(indexes) = open.pop() else {
            return;
        };
        for (name, index) in ["modifiedIndex", "createdIndex"].into_iter().zip(indexes) {
            if index != 0 {
                w.name(name);
                w.number(index);
            }
        }
        w.raw("}");
        if open.len() > depth {
            w.raw("]");
        }
    }
}

/// Seconds from `now` until `then`, rounded up.
pub(super) fn ttl_secs(then: UnixNanos, now: UnixNanos) -> i64 {
    const NANOS: i64 = 1_000_000_000;
    let left = then.saturating_sub(now);
    left / NANOS + i64::from(left % NANOS > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dir(key: &str, index: u64) -> NodeView {
        NodeView { key: key.into(), dir: true, modified_index: index, created_index: index, ..NodeView::default() }
    }

    #[test]
    fn lists_nest_in_the_order_of_the_original() {
        let file = NodeView { dir: false, value: Some("x".into()), ..dir("/1/a/b/c", 2) };
        let below =
            vec![(1, dir("/1/a", 2)), (2, dir("/1/a/b", 2)), (3, file), (2, dir("/1/a/d", 3)), (1, dir("/1/e", 4))];
        let node = NodeView { below, ..dir("/1", 0) };
        let event = Event { action: Action::Get, node, prev_node: None, etcd_index: 4, refresh: false };
        let want = concat!(
            r#"{"action":"get","node":{"dir":true,"nodes":[{"key":"/a","dir":true,"nodes":[{"key":"/a/b","dir":true,"#,
            r#""nodes":[{"key":"/a/b/c","value":"x","modifiedIndex":2,"createdIndex":2}],"modifiedIndex":2,"createdIndex":2},"#,
            r#"{"key":"/a/d","dir":true,"modifiedIndex":3,"createdIndex":3}],"modifiedIndex":2,"createdIndex":2},"#,
            r#"{"key":"/e","dir":true,"modifiedIndex":4,"createdIndex":4}]}}"#
        );
        assert_eq!(String::from_utf8(event.to_json("/1", None)).unwrap(), want);
        for bytes_min in [1, 30, 100, 1000] {
            let mut pieces = JsonPieces::new(Arc::new(event.clone()), "/1", None);
            let all: Vec<_> =
                std::iter::from_fn(|| (!pieces.is_finished()).then(|| pieces.next_piece(bytes_min))).collect();
            assert_eq!((String::from_utf8(all.concat()).unwrap().as_str(), all.len() > 1), (want, bytes_min < 1000));
        }
    }

    #[test]
    fn ttls_are_rounded_up() {
        const S: i64 = 1_000_000_000;
        for (left, ttl) in [(0, 0), (1, 1), (S, 1), (S + 1, 2), (-1, 0), (-S - S / 2, -1), (i64::MAX, i64::MAX / S + 1)]
        {
            assert_eq!(ttl_secs(left, 0), ttl, "{left}");
        }
    }
}

//! One node of the tree.

use gotext::UnixNanos;
use std::sync::Arc;

/// A file or a directory. Its path is its key in the map of nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Node {
    pub(super) created: u64,
    pub(super) modified: u64,
    /// `None` = no TTL.
    pub(super) expires: Option<UnixNanos>,
    pub(super) content: Content,
}

/// The content of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Content {
    File(Arc<str>),
    /// The children are separate nodes, directly after the directory in the map.
    Directory,
}

impl Node {
    pub(super) fn directory(index: u64, expires: Option<UnixNanos>) -> Node {
        Node { created: index, modified: index, expires, content: Content::Directory }
    }

    pub(super) fn file(index: u64, value: &str, expires: Option<UnixNanos>) -> Node {
        Node { created: index, modified: index, expires, content: Content::File(value.into()) }
    }

    pub(super) fn is_directory(&self) -> bool {
        matches!(self.content, Content::Directory)
    }

    /// The value of a file; empty for a directory.
    pub(super) fn value(&self) -> &str {
        match &self.content {
            Content::File(value) => value,
            Content::Directory => "",
        }
    }
}

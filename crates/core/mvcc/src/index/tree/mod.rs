//! A copy-on-write B+tree of key histories. A clone is a snapshot in O(1).
//!
//! Unlike a general persistent set, it keeps the bytes of a leaf's keys together, so that a search, a scan and the
//! copy of a leaf touch little memory, and it counts the existing keys of each subtree and their bytes.
//!
//! Invariants: all leaves have the same depth. No node but the root is empty. Separator `i` of a branch is greater
//! than all keys of child `i`, and at most the least key of child `i + 1`.

mod build;
mod leaf;
mod scan;
mod search;
mod strings;
mod usage;

use std::sync::Arc;

use super::key_history::{KeyHistory, OwnedHistory};
use leaf::Leaf;
use strings::{Strings, partition_point};

pub use build::TreeBuilder;
pub use scan::{Bounds, Direction};
pub use search::Wanted;
pub use usage::{NO_WRITES, Usage};

const LEAF_KEYS_MAX: usize = strings::CAPACITY - 1;
/// Fewer than in a leaf, because a copy of a branch touches the reference count of each child.
const CHILDREN_MAX: usize = 16;

/// A tree or a subtree.
#[derive(Clone, Debug)]
pub struct Tree {
    node: Node,
    counts: KeyCounts,
}

#[derive(Clone, Debug)]
enum Node {
    Leaf(Arc<Leaf>),
    Branch(Arc<Branch>),
}

#[derive(Clone, Debug)]
struct Branch {
    /// Shared between copies, since they change only with splits and merges.
    separators: Arc<Strings>,
    children: Vec<Tree>,
}

/// The keys of a subtree, or the difference that an edit makes to them.
#[derive(Clone, Copy, Debug, Default)]
struct KeyCounts {
    all: isize,
    /// The number of keys whose newest change is a put.
    alive: isize,
    /// No key was created or deleted after this main revision, so `alive` holds for all revisions from it on.
    since: i64,
    /// The total size of the live keys and their newest values.
    bytes: i64,
    /// No key has changed after this main revision.
    changed: i64,
    /// The number of changes in all histories. If it equals `alive`, a compaction can't drop any.
    changes: isize,
}

impl KeyCounts {
    fn plus(self, other: KeyCounts) -> KeyCounts {
        KeyCounts {
            all: self.all + other.all,
            alive: self.alive + other.alive,
            since: self.since.max(other.since),
            bytes: self.bytes + other.bytes,
            changed: self.changed.max(other.changed),
            changes: self.changes + other.changes,
        }
    }
}

/// The new state of a key.
pub struct Edit {
    /// `None` removes the key from the tree.
    pub history: Option<OwnedHistory>,
    /// The length of the key's newest value before the edit, and after it; `None` if the key is deleted or absent.
    pub value_len_before: Option<usize>,
    pub value_len: Option<usize>,
    /// The main revision of the key's newest change, after the edit.
    pub revision: i64,
    /// By how many changes the history has grown.
    pub changes_added: isize,
}

impl Default for Tree {
    fn default() -> Tree {
        Tree::of_leaf(Leaf::default())
    }
}

impl Tree {
    fn of_leaf(leaf: Leaf) -> Tree {
        let of_key = |i| {
            let history = leaf.get(i);
            let last = history.last();
            let (main, bytes) = (last.revision.main, pair_bytes(history.key(), last.value_len()));
            let (alive, changes) = (isize::from(!last.is_tombstone()), history.len() as isize);
            KeyCounts { all: 1, alive, since: main, bytes, changed: main, changes }
        };
        let counts = (0..leaf.len()).map(of_key).fold(KeyCounts::default(), KeyCounts::plus);
        Tree { node: Node::Leaf(Arc::new(leaf)), counts }
    }

    fn of_branch(separators: Strings, children: Vec<Tree>) -> Tree {
        let counts = children.iter().map(|child| child.counts).fold(KeyCounts::default(), KeyCounts::plus);
        Tree { node: Node::Branch(Arc::new(Branch { separators: Arc::new(separators), children })), counts }
    }

    /// The number of keys, including deleted ones.
    pub fn len(&self) -> usize {
        self.counts.all as usize
    }

    /// The number of keys whose newest change is a put.
    pub fn alive_len(&self) -> usize {
        self.counts.alive as usize
    }

    pub fn get(&self, key: &[u8]) -> Option<KeyHistory<'_>> {
        match &self.node {
            Node::Leaf(leaf) => leaf.find(key).1,
            Node::Branch(branch) => branch.children[branch.child_for(key)].get(key),
        }
    }

    /// Inserts, replaces or removes a key. `edit` gets its present history.
    pub fn update(&mut self, key: &[u8], edit: impl FnOnce(Option<KeyHistory<'_>>) -> Edit) {
        self.edit_leaf(key, |leaf| update_leaf(leaf, key, edit));
    }

    /// Compacts all histories in the leaf of this key. Returns the number of its keys, and keeps `memory_bytes` current.
    pub fn compact_leaf(&mut self, key: &[u8], at: i64, memory_bytes: &mut usize) -> usize {
        let mut keys = 0;
        self.edit_leaf(key, |leaf| {
            keys = leaf.len();
            let changes_before = leaf.changes_len() as isize;
            *memory_bytes -= leaf.memory_bytes();
            leaf.compact(at);
            *memory_bytes += leaf.memory_bytes();
            // A compaction keeps the newest change of each key that exists, so the other counts stay.
            let changes = leaf.changes_len() as isize - changes_before;
            KeyCounts { all: leaf.len() as isize - keys as isize, changes, ..KeyCounts::default() }
        });
        keys
    }

    /// `edit` may add one key, or remove any number, and returns the difference.
    fn edit_leaf(&mut self, key: &[u8], edit: impl FnOnce(&mut Leaf) -> KeyCounts) {
        self.update_subtree(key, edit);
        if let Some((separator, right)) = self.split_if_overfull() {
            let mut separators = Strings::default();
            separators.push(&separator);
            *self = Tree::of_branch(separators, vec![self.clone(), right]);
        }
        while let Node::Branch(branch) = &self.node
            && let [only] = &branch.children[..]
        {
            *self = only.clone();
        }
    }

    /// May leave this node empty or overfull, which its parent corrects.
    fn update_subtree(&mut self, key: &[u8], edit: impl FnOnce(&mut Leaf) -> KeyCounts) -> KeyCounts {
        let difference = match &mut self.node {
            Node::Leaf(leaf) => edit(Arc::make_mut(leaf)),
            Node::Branch(branch) => {
                let branch = Arc::make_mut(branch);
                let i = branch.child_for(key);
                let difference = branch.children[i].update_subtree(key, edit);
                match difference.all {
                    1.. => branch.split_child(i),
                    0 => {}
                    ..0 => branch.merge_child(i),
                }
                difference
            }
        };
        self.counts = self.counts.plus(difference);
        difference
    }

    /// The keys or children of this node, and the most that it may have.
    fn fill(&self) -> (usize, usize) {
        match &self.node {
            Node::Leaf(leaf) => (leaf.len(), LEAF_KEYS_MAX),
            Node::Branch(branch) => (branch.children.len(), CHILDREN_MAX),
        }
    }

    /// Returns the separator and the right half.
    fn split_if_overfull(&mut self) -> Option<(Vec<u8>, Tree)> {
        let (len, max) = self.fill();
        if len <= max {
            return None;
        }
        let at = len / 2;
        let (separator, right) = match &mut self.node {
            Node::Leaf(leaf) => {
                let separator = separator(leaf.get(at - 1).key(), leaf.get(at).key()).to_vec();
                (separator, Tree::of_leaf(Arc::make_mut(leaf).split_off(at)))
            }
            Node::Branch(branch) => {
                let branch = Arc::make_mut(branch);
                let separators = Arc::make_mut(&mut branch.separators);
                let right = Tree::of_branch(separators.split_off(at), branch.children.split_off(at));
                (separators.split_off(at - 1).get(0).to_vec(), right)
            }
        };
        self.counts.all -= right.counts.all;
        self.counts.alive -= right.counts.alive;
        self.counts.bytes -= right.counts.bytes;
        self.counts.changes -= right.counts.changes;
        Some((separator, right))
    }

    /// Takes over the content of the right sibling.
    fn append(&mut self, separator: &[u8], right: Tree) {
        self.counts = self.counts.plus(right.counts);
        match (&mut self.node, right.node) {
            (Node::Leaf(left), Node::Leaf(right)) => Arc::make_mut(left).append(&right),
            (Node::Branch(left), Node::Branch(right)) => {
                let left = Arc::make_mut(left);
                let separators = Arc::make_mut(&mut left.separators);
                separators.push(separator);
                separators.append(&right.separators);
                left.children.extend_from_slice(&right.children);
            }
            _ => unreachable!("siblings have the same height"),
        }
    }
}

fn update_leaf(leaf: &mut Leaf, key: &[u8], edit: impl FnOnce(Option<KeyHistory<'_>>) -> Edit) -> KeyCounts {
    let (i, old) = leaf.find(key);
    let existed = old.is_some();
    let Edit { history, value_len_before, value_len, revision, changes_added } = edit(old);
    let (was_alive, is_alive) = (value_len_before.is_some(), value_len.is_some());
    match (&history, existed) {
        (Some(history), true) => leaf.replace(i, history.borrowed()),
        (Some(history), false) => leaf.insert(i, history.borrowed()),
        (None, true) => leaf.remove(i),
        (None, false) => {}
    }
    KeyCounts {
        all: isize::from(history.is_some()) - isize::from(existed),
        alive: isize::from(is_alive) - isize::from(was_alive),
        since: if existed && is_alive == was_alive { 0 } else { revision },
        bytes: pair_bytes(key, value_len) - pair_bytes(key, value_len_before),
        changed: revision,
        changes: changes_added,
    }
}

/// The bytes of a key and its value; 0 without a value.
fn pair_bytes(key: &[u8], value_len: Option<usize>) -> i64 {
    value_len.map_or(0, |len| (key.len() + len) as i64)
}

impl Branch {
    /// The number of leading separators for which `is_before` holds.
    fn position(&self, is_before: impl Fn(&[u8]) -> bool) -> usize {
        partition_point(self.separators.len(), |i| is_before(self.separators.get(i)))
    }

    fn child_for(&self, key: &[u8]) -> usize {
        self.position(|separator| separator <= key)
    }

    fn split_child(&mut self, i: usize) {
        if let Some((separator, right)) = self.children[i].split_if_overfull() {
            Arc::make_mut(&mut self.separators).insert(i, &separator);
            self.children.insert(i + 1, right);
        }
    }

    /// Removes an empty child, or merges a small one with a sibling. An only child stays; if it is empty, so is this
    /// branch.
    fn merge_child(&mut self, i: usize) {
        if self.children.len() == 1 {
            return;
        }
        let left = i.saturating_sub(1);
        let ((left_len, max), (right_len, _)) = (self.children[left].fill(), self.children[left + 1].fill());
        if self.children[i].len() == 0 {
            self.children.remove(i);
        } else if left_len + right_len <= max * 3 / 4 {
            let right = self.children.remove(left + 1);
            self.children[left].append(self.separators.get(left), right);
        } else {
            return;
        }
        Arc::make_mut(&mut self.separators).remove(left);
    }
}

/// The shortest prefix of `right` that is greater than `left`.
fn separator<'a>(left: &[u8], right: &'a [u8]) -> &'a [u8] {
    &right[..=super::common_prefix_len(left, right)]
}

#[cfg(test)]
mod tests;

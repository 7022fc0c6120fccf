//! Builds a tree from sorted keys, without searches or splits.

use super::leaf::Leaf;
use super::strings::Strings;
use super::{CHILDREN_MAX, LEAF_KEYS_MAX, Node, Tree, separator};
use crate::index::key_history::KeyHistory;

/// Nodes keep room for some insertions.
const LEAF_KEYS: usize = LEAF_KEYS_MAX * 7 / 8;
const CHILDREN: usize = CHILDREN_MAX * 7 / 8;

#[derive(Default)]
pub struct TreeBuilder {
    leaf: Leaf,
    /// The nodes that have no parent yet, by height.
    levels: Vec<Vec<Tree>>,
    memory_bytes: usize,
}

impl TreeBuilder {
    /// Adds a key. Returns false, and adds nothing, unless it is greater than the previous one.
    #[must_use]
    pub fn push(&mut self, history: KeyHistory<'_>) -> bool {
        if self.leaf.len().checked_sub(1).is_some_and(|last| self.leaf.get(last).key() >= history.key()) {
            return false;
        }
        if self.leaf.len() == LEAF_KEYS {
            let full = Tree::of_leaf(std::mem::take(&mut self.leaf));
            self.add_node(0, full);
        }
        self.leaf.insert(self.leaf.len(), history);
        self.memory_bytes += history.memory_bytes();
        true
    }

    /// The sum of [`KeyHistory::memory_bytes`].
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }

    fn add_node(&mut self, height: usize, node: Tree) {
        if self.levels.len() == height {
            self.levels.push(Vec::new());
        }
        self.levels[height].push(node);
        if self.levels[height].len() == CHILDREN {
            let full = parent_of(std::mem::take(&mut self.levels[height]));
            self.add_node(height + 1, full);
        }
    }

    pub fn finish(self) -> Tree {
        self.levels.into_iter().fold(Tree::of_leaf(self.leaf), |last, mut siblings| {
            siblings.push(last);
            parent_of(siblings)
        })
    }
}

fn parent_of(children: Vec<Tree>) -> Tree {
    let mut separators = Strings::default();
    for pair in children.windows(2) {
        separators.push(separator(edge_key(&pair[0], |len| len - 1), edge_key(&pair[1], |_| 0)));
    }
    Tree::of_branch(separators, children)
}

/// The key that is reached if `choose` picks a position in each node, given its length.
fn edge_key(tree: &Tree, choose: fn(usize) -> usize) -> &[u8] {
    match &tree.node {
        Node::Leaf(leaf) => leaf.get(choose(leaf.len())).key(),
        Node::Branch(branch) => edge_key(&branch.children[choose(branch.children.len())], choose),
    }
}

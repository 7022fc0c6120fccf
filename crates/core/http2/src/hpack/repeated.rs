//! Clients send the same header block for most calls of a method. The decoded form of recent ones is kept.

/// The number of cached blocks.
const BLOCKS_MAX: usize = 4;
/// Longer blocks are not cached.
const BLOCK_BYTES_MAX: usize = 256;

/// The decoded form `T` of the most recent header blocks.
pub(crate) struct RepeatedBlocks<T> {
    blocks: Vec<Block<T>>,
    /// The index of the entry to replace next.
    oldest: usize,
}

struct Block<T> {
    bytes: Vec<u8>,
    /// The state of the decoder's table, on which the meaning of the bytes depends.
    table_version: u64,
    /// `None` until the block has been repeated: blocks that occur once cost no copy.
    decoded: Option<T>,
}

impl<T> Default for RepeatedBlocks<T> {
    fn default() -> RepeatedBlocks<T> {
        RepeatedBlocks { blocks: Vec::new(), oldest: 0 }
    }
}

impl<T: Clone> RepeatedBlocks<T> {
    pub fn get(&self, bytes: &[u8], table_version: u64) -> Option<T> {
        let known = |block: &&Block<T>| block.table_version == table_version && block.bytes == bytes;
        self.blocks.iter().find(known)?.decoded.clone()
    }

    /// Caches a block that did not change the table.
    pub fn put(&mut self, bytes: &[u8], table_version: u64, decoded: &T) {
        if bytes.len() > BLOCK_BYTES_MAX {
            return;
        }
        let is_known = |block: &&mut Block<T>| block.table_version == table_version && block.bytes == bytes;
        if let Some(block) = self.blocks.iter_mut().find(is_known) {
            block.decoded = Some(decoded.clone());
            return;
        }
        let block = Block { bytes: bytes.to_vec(), table_version, decoded: None };
        if self.blocks.len() < BLOCKS_MAX {
            self.blocks.push(block);
        } else {
            self.blocks[self.oldest] = block;
            self.oldest = (self.oldest + 1) % BLOCKS_MAX;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeated_blocks_of_the_same_table_are_known() {
        let mut blocks = RepeatedBlocks::default();
        blocks.put(b"a", 1, &'a');
        assert_eq!(blocks.get(b"a", 1), None);
        blocks.put(b"a", 1, &'a');
        assert_eq!((blocks.get(b"a", 1), blocks.get(b"a", 2), blocks.get(b"b", 1)), (Some('a'), None, None));
        for other in [b"b", b"c", b"d", b"e"] {
            blocks.put(other, 1, &'x');
        }
        assert_eq!(blocks.get(b"a", 1), None);
        let long = [0; BLOCK_BYTES_MAX + 1];
        (0..2).for_each(|_| blocks.put(&long, 1, &'l'));
        assert_eq!(blocks.get(&long, 1), None);
    }
}

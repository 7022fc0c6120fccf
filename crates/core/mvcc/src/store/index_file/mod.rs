//! The key index file (docs/formats/key-index.md). It saves a start from reading the whole database to build the index.
//!
//! The file has a base, which describes one commit of the database, and an entry for each later commit. It is only a
//! cache. Unless it reaches the database's last commit, the store rebuilds the index from the records. It is therefore
//! never synced. Small databases have one too: with it a start reads no records, so a damaged one does not stop it.

mod blocks;
mod entry;
mod read;
mod write;

use std::path::{Path, PathBuf};

use disk::Disk;

pub(super) use read::{Saved, read};
pub(crate) use write::{IndexFile, SealedIndex};

/// Changes whenever the meaning of the file does.
const FORMAT: &[u8] = b"quorate key index 2";

// The kinds of items after the header.
const KEY: u64 = 1;
const KEYS_END: u64 = 2;
const COMMIT: u64 = 3;

/// A start takes about as long to read this many page ids as to read one change of a key.
const PAGES_PER_CHANGE: u64 = 8;

/// The work that a start has with the two parts of a file, measured in changes of keys.
#[derive(Clone, Copy, Default)]
struct Weights {
    base: u64,
    entries: u64,
}

/// The path of the new file that will replace the one at `path`.
fn next_path(path: &Path) -> PathBuf {
    path.with_added_extension("tmp")
}

fn remove(disk: &dyn Disk, path: &Path) {
    // If the removal fails, the file only wastes space, because each start validates it.
    let _stays = disk.remove_file(path);
}

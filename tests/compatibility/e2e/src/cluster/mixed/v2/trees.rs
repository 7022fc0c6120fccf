//! Compares the v2 keys of all members.

use crate::BoxError;
use crate::cluster::RECOVERY;
use crate::v2::tree::{Tree, ask, index};
use std::time::{Duration, Instant};

/// Waits until all members are at the same index, with equal keys and events. Returns the index. No client may write
/// meanwhile, but keys may expire.
pub fn same_trees(ports: &[u16]) -> Result<u64, BoxError> {
    let deadline = Instant::now() + RECOVERY;
    loop {
        match compare(ports) {
            Ok(index) => return Ok(index),
            Err(why) if Instant::now() > deadline => return Err(format!("v2 trees differ: {why}").into()),
            Err(_) => std::thread::sleep(Duration::from_millis(100)),
        }
    }
}

fn compare(ports: &[u16]) -> Result<u64, BoxError> {
    let Some(first) = ports.first() else { return Ok(0) };
    // A watch does not return the newest event of all kinds, so use a plain key.
    let marked = ask(*first, "PUT", "/marker", "value=here")?;
    if marked.status >= 300 {
        return Err(format!("the marker: status {}", marked.status).into());
    }
    let trees = ports.iter().map(|port| Tree::of(*port, index(&marked))).collect::<Result<Vec<_>, _>>()?;
    for (port, tree) in ports.iter().zip(&trees).skip(1) {
        if let Some(difference) = trees[0].difference(tree) {
            return Err(format!("{first} and {port} have {difference}").into());
        }
        if tree.index != trees[0].index {
            return Err(format!("{first} is at index {}, {port} at {}", trees[0].index, tree.index).into());
        }
    }
    Ok(trees[0].index)
}

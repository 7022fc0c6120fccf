//! Decides whether a member can do without the damaged entries that its log has skipped.
//!
//! The database has applied them. But it holds no v2 keys, and below storage version 3.6 its members only count if raft's
//! configuration confirms them. A start replays these from the log, so there a lost entry after the snapshot would be a
//! lost write.

use std::path::Path;
use std::sync::Arc;

use disk::Disk;
use node::replacement::consistent_index;
use proto::raftpb::Entry;
use state::v2::{AUTH_PREFIX, CLUSTER_PREFIX, KEYS_PREFIX, Tree, TreeView};
use state::{Command, State, StateOptions, Version};
use wal::{Contents, LogStart, MemberDir, SkippedDamage, SnapFiles, WalError};

/// The encoded field `Method` of the v2 requests that change a key.
const V2_METHODS: [&[u8]; 3] = [b"\x12\x03PUT", b"\x12\x04POST", b"\x12\x06DELETE"];
/// The tag of their field `Path`.
const V2_PATH_TAG: u8 = 0x1a;
/// Below 3.6, members publish these through v2 requests. The database has them too.
const V2_CLUSTER_PATHS: [&[u8]; 2] = [b"/0/version", b"/0/members/"];

/// The last entry of a database. An unreadable database can't replace any lost entry.
pub(crate) fn applied_index(disk: &Arc<dyn Disk>, db: &Path) -> u64 {
    consistent_index(disk, db).unwrap_or(0)
}

/// Reads the log as a start would beside a database with this last entry. Changes no file.
pub(crate) fn read_log(
    disk: &Arc<dyn Disk>,
    dir: &MemberDir,
    applied_index: u64,
) -> Result<(LogStart, Contents), WalError> {
    let files = SnapFiles::new(disk.clone(), &dir.snap());
    files.read_log(dir.wal(), |at| wal::read_beside_database(disk.as_ref(), dir.wal(), at, applied_index))
}

/// The log can't continue a database that lacks this entry.
pub(super) fn database_index_min(start: &LogStart, contents: &Contents) -> u64 {
    contents.skipped.as_ref().map_or(0, |skipped| skipped.lost_index).max(start.record.index)
}

/// The options for opening the database that this log continues.
pub(crate) fn for_log(options: &StateOptions, contents: &Contents) -> StateOptions {
    let has_lost_entries = contents.skipped.as_ref().is_some_and(|skipped| skipped.lost_index > 0);
    StateOptions { has_lost_entries, ..options.clone() }
}

/// Fails unless the state has all that the lost entries have done. Gives the last of them its term, if raft needs that.
pub(super) fn accept(contents: &mut Contents, state: &State, files: &SnapFiles) -> Result<(), WalError> {
    let Some(skipped) = &contents.skipped else { return Ok(()) };
    let applied = state.consistent();
    if skipped.lost_index > 0 {
        if state.conf_source_index() < skipped.lost_index {
            return Err(skipped.refuse("an entry is damaged that may have changed the members"));
        }
        if has_v2_keys(state.v2_view()) || may_have_lost_v2_keys(skipped, &contents.entries, files) {
            return Err(skipped.refuse("an entry is damaged that may have changed a key of the v2 API"));
        }
        // Later starts take the members from the tree of a snapshot, which lacks the lost entries until the replay ends.
        if state.versions().storage < Some(Version::V3_6) {
            contents.thinned = contents.entries.partition_point(|entry| entry.index <= applied.index);
        }
    }
    let is_last_applied = |entry: &&mut Entry| entry.index == skipped.lost_index && entry.index == applied.index;
    if let Some(entry) = contents.entries.iter_mut().find(is_last_applied) {
        if applied.term < entry.term.max(1) {
            return Err(skipped.refuse("an entry is damaged whose term the database does not have"));
        }
        entry.term = applied.term;
    }
    tracing::warn!(
        path = %skipped.file.display(),
        offset = skipped.offset,
        "consistent-index" = applied.index,
        "skipped a damaged part of the log; the database has its entries"
    );
    Ok(())
}

/// Whether the cluster has used the v2 API, as far as this member's log tells.
pub(super) fn uses_v2_keys(state: &State, entries: &[Entry]) -> bool {
    has_v2_keys(state.v2_view()) || entries.iter().any(is_v2_request_for_keys)
}

/// The gap may also have held the record of the newest snapshot file, so that the state lacks the tree of that file.
fn may_have_lost_v2_keys(skipped: &SkippedDamage, entries: &[Entry], files: &SnapFiles) -> bool {
    // A file that can't be read is no sign of v2 keys, just as at any other start.
    let newest = files.newest_path().ok().flatten().and_then(|path| files.read(&path).ok());
    let tree = newest.and_then(|snapshot| Tree::from_json(&snapshot.data).ok());
    tree.is_some_and(|tree| has_v2_keys(tree.view()))
        || entries.iter().any(is_v2_request_for_keys)
        || skipped.remains.iter().any(|bytes| resembles_v2_request(bytes))
}

fn has_v2_keys(tree: &TreeView) -> bool {
    !tree.is_empty_below(KEYS_PREFIX) || !tree.is_empty_below(AUTH_PREFIX)
}

fn is_v2_request_for_keys(entry: &Entry) -> bool {
    let command = state::command::decode(entry).map(|decoded| decoded.command);
    matches!(command, Ok(Command::V2(request)) if !request.path.is_empty() && !request.path.starts_with(CLUSTER_PREFIX))
}

/// Damaged bytes can't prove anything, but they may raise a doubt. Either the method or the path is enough for that, so
/// that one wrong byte does not hide the first v2 request of a cluster.
fn resembles_v2_request(bytes: &[u8]) -> bool {
    let is_path = |text: &[u8]| text.starts_with(b"/1/") || text.starts_with(b"/2/");
    let is_cluster_path = |field: &[u8]| matches!(field, [V2_PATH_TAG, _, text @ ..] if V2_CLUSTER_PATHS.iter().any(|path| text.starts_with(path)));
    (0..bytes.len()).any(|start| match &bytes[start..] {
        // The length of the path takes one or two bytes.
        [V2_PATH_TAG, 0..0x80, text @ ..] | [V2_PATH_TAG, _, _, text @ ..] => is_path(text),
        rest => V2_METHODS.iter().any(|method| rest.strip_prefix(*method).is_some_and(|next| !is_cluster_path(next))),
    })
}

#[cfg(test)]
mod tests {
    use proto::etcdserverpb::V2Request;

    use super::*;

    fn encoded(method: &str, path: &str) -> Vec<u8> {
        state::v2::encode_request(&V2Request { method: method.into(), path: path.into(), ..V2Request::default() })
    }

    #[test]
    fn a_write_of_a_v2_key_is_recognised_with_any_one_byte_wrong() {
        let long = format!("/1/{}", "k".repeat(130));
        for (method, path) in [("PUT", "/1/k"), ("POST", "/2/users"), ("DELETE", &long)] {
            let sound = encoded(method, path);
            for wrong in 0..sound.len() {
                let mut bytes = sound.clone();
                bytes[wrong] ^= 0x40;
                assert!(resembles_v2_request(&bytes), "{method} {path}, byte {wrong}");
            }
        }
        for (method, path) in [("PUT", "/0/version"), ("PUT", "/0/members/1/attributes"), ("SYNC", "")] {
            assert!(!resembles_v2_request(&encoded(method, path)), "{method} {path}");
        }
    }
}

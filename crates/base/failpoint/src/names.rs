//! The names of all failpoints, which are etcd's except for `betweenScrubs`.

/// The names of all failpoints, in sorted order.
pub const NAMES: [&str; 31] = [
    "afterCommit",
    "afterStartDBTxn",
    "afterWritebackBuf",
    "applyBeforeOpenSnapshot",
    "beforeApplyOneConfChange",
    "beforeCommit",
    "beforeLookupWhenForwardLeaseTimeToLive",
    "beforeLookupWhenLeaseTimeToLive",
    "beforeSendWatchResponse",
    "beforeStartDBTxn",
    "beforeWritebackBuf",
    "betweenScrubs",
    "commitAfterPreCommitHook",
    "commitBeforePreCommitHook",
    "compactAfterCommitBatch",
    "compactAfterCommitScheduledCompact",
    "compactAfterSetFinishedCompact",
    "compactBeforeCommitBatch",
    "compactBeforeCommitScheduledCompact",
    "compactBeforeSetFinishedCompact",
    "defragBeforeCopy",
    "defragBeforeRename",
    "raftAfterApplySnap",
    "raftAfterSave",
    "raftAfterSaveSnap",
    "raftAfterWALRelease",
    "raftBeforeApplySnap",
    "raftBeforeFollowerSend",
    "raftBeforeLeaderSend",
    "raftBeforeSave",
    "raftBeforeSaveSnap",
];

/// The index of a name in [`NAMES`]. The macros call this in constants, so an unknown name is a compile error.
pub const fn index_of(name: &str) -> usize {
    let mut at = 0;
    while at < NAMES.len() {
        if is_equal(NAMES[at].as_bytes(), name.as_bytes()) {
            return at;
        }
        at += 1;
    }
    panic!("no failpoint has this name");
}

const fn is_equal(a: &[u8], b: &[u8]) -> bool {
    if a.len() != b.len() {
        return false;
    }
    let mut at = 0;
    while at < a.len() {
        if a[at] != b[at] {
            return false;
        }
        at += 1;
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_sorted_names() {
        assert!(NAMES.is_sorted_by(|a, b| a < b));
        for (at, name) in NAMES.iter().enumerate() {
            assert_eq!(index_of(name), at);
        }
    }
}

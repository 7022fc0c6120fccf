//! All names in a data directory. The list in `docs/compatibility/data-directory.md` is made from this table.
//!
//! etcd's files are authoritative, and Quorate's own files only describe them. Operators' scripts copy, swap and delete
//! `snap` and `wal`, and leave the other files behind. So it must be possible to tell whether each of Quorate's files
//! still belongs to the files beside it.

/// The directory that has a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Parent {
    DataDir,
    Member,
    Snap,
    /// `member/wal`, or `--wal-dir`.
    Log,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    Etcd,
    Quorate,
}

/// A file or a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Name {
    pub parent: Parent,
    /// A `*` stands for a number or a time.
    pub text: &'static str,
    pub owner: Owner,
    /// A description of the content, for the manual.
    pub content: &'static str,
}

impl Name {
    /// Also accepts the name of the temporary file through which this file is replaced.
    pub fn matches(&self, found: &str) -> bool {
        match self.text.split_once('*') {
            Some((start, end)) => found.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)),
            None => found.strip_prefix(self.text).is_some_and(|rest| matches!(rest, "" | ".tmp" | ".new")),
        }
    }

    /// The name with this number in the place of its `*`.
    pub fn with(&self, number: u64) -> String {
        self.text.replace('*', &number.to_string())
    }

    /// The inverse of [`Name::with`].
    pub fn number_in(&self, found: &str) -> Option<u64> {
        let (start, end) = self.text.split_once('*')?;
        found.strip_prefix(start)?.strip_suffix(end)?.parse().ok()
    }
}

macro_rules! names {
    ($($constant:ident: $parent:ident, $text:literal, $owner:ident, $content:literal;)*) => {
        $(
            #[doc = $content]
            pub const $constant: Name =
                Name { parent: Parent::$parent, text: $text, owner: Owner::$owner, content: $content };
        )*
        pub const NAMES: &[Name] = &[$($constant),*];
    };
}

names! {
    MEMBER: DataDir, "member", Etcd, "the files of a member";
    PROXY: DataDir, "proxy", Etcd, "the files of a proxy for the v2 API";
    FIXTURES: DataDir, "fixtures", Etcd, "self-signed certificates";
    JOIN_RECORD: DataDir, "join.json", Quorate, "what `--join` remembers while the member has no log";
    UNFINISHED_RESTORE: DataDir, "unfinished-restore", Quorate, "a mark that a restore has not finished; no member starts beside it";
    ARCHIVE_CHECK: DataDir, "archive-check.tmp", Quorate, "a database that the check of the archive is rebuilding";
    REPLACED: DataDir, "replaced-*", Quorate, "a damaged database that a repair has replaced";
    OVERWRITTEN: DataDir, "overwritten-*", Quorate, "a verified database that the snapshot of an unverified leader has replaced";
    DIFFERED: DataDir, "differed-*", Quorate, "a database that differed from those of other members, or was ahead of its log";
    DIVERGED: DataDir, "diverged-*", Quorate, "a database with committed writes that the leader's snapshot lacked";
    REMOVED: DataDir, "removed-*", Quorate, "the files of a member that has joined again under a new ID";
    SNAP: Member, "snap", Etcd, "the database and the snapshot files";
    WAL: Member, "wal", Etcd, "the log, unless `--wal-dir` is set";
    CHECKSUMS: Member, "checksums", Quorate, "the checksums of the database's pages";
    KEY_INDEX: Member, "key-index", Quorate, "the key index, which makes a start faster";
    VERDICT: Member, "differs", Quorate, "the verdict that the database differs from those of other members";
    SETTINGS: Member, "settings.json", Quorate, "a copy of the cluster's settings, in case their keys are deleted";
    COMMIT_MARK: Member, "log-commit", Quorate, "up to which entry the log has been synced";
    LOST_ENTRIES: Member, "lost-entries", Quorate, "a mark that a leader has shown the log to lack acknowledged entries";
    DISPUTED_REMOVAL: Member, "disputed-removal", Quorate, "a mark that the other members disagree about this member's removal";
    ARCHIVE_TIMES: Member, "archive-times", Quorate, "the times of changes that are not archived yet";
    MEMBERS_WITHOUT_V2: Member, "members-without-v2", Quorate, "the members that were last seen to run etcd 3.6 or later";
    STARTS: Member, "starts", Quorate, "how the last processes have ended";
    DB: Snap, "db", Etcd, "the database";
    SNAPSHOT: Snap, "*.snap", Etcd, "a snapshot file";
    RECEIVED_DB: Snap, "*.snap.db", Etcd, "a database from another member that waits to be installed";
    BROKEN_SNAPSHOT: Snap, "*.broken", Etcd, "a snapshot file that could not be read";
    DEFRAGMENTED_DB: Snap, "db.tmp.*", Etcd, "a database that is being defragmented; a start deletes it";
    INCOMPLETE: Snap, "tmp*", Etcd, "a file that is being written or received; a start deletes it";
    SEGMENT: Log, "*.wal", Etcd, "a segment of the log";
    NEXT_SEGMENT: Log, "*.tmp", Etcd, "the next segment, allocated in advance";
    BROKEN_SEGMENT: Log, "*.broken", Etcd, "a copy of a segment whose incomplete last record was cut off";
}

/// The row for a name that was found in this directory.
pub fn find(parent: Parent, found: &str) -> Option<&'static Name> {
    NAMES.iter().find(|name| name.parent == parent && name.matches(found))
}

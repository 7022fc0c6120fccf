//! `snapshot restore`

use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use cli::exit::Exit;
use cli::{Invocation, Values};
use datadir::restore::{self, Bump, Bumped, MemberDir, RestoreOptions, Restored, ToolError};
use diagnosis::shell_word;

use super::{
    CALLER, DATA_DIR, INITIAL_ADVERTISE_PEER_URLS, INITIAL_CLUSTER, INITIAL_CLUSTER_TOKEN, NAME, WAL_DIR,
    cluster_options, tool_error,
};
use crate::log;

cli::flags! {
    /// The flags of `snapshot restore`.
    pub RESTORE_FLAGS:
    DATA_DIR;
    WAL_DIR;
    NAME;
    INITIAL_CLUSTER;
    INITIAL_CLUSTER_TOKEN;
    INITIAL_ADVERTISE_PEER_URLS;
    SKIP_HASH_CHECK: bool = "skip-hash-check", "false",
        "do not compare the checksum (required if the file comes from a data directory)";
    BUMP_REVISION: u64 = "bump-revision", "0",
        "number to add to the latest revision; 0 keeps the revision and the history, as etcd does. Without this flag, \
         1000000000 is added, the history is marked as compacted, and the cluster gets another ID than etcd gives it";
    MARK_COMPACTED: bool = "mark-compacted", "false",
        "mark all revisions before the new latest one as compacted (required with --bump-revision)";
    INITIAL_MEMORY_MAP_SIZE: u64 = "initial-memory-map-size", "10737418240",
        "accepted without effect: files are not mapped into memory";
}

/// `snapshot restore <file>`
pub fn snapshot_restore(invocation: &Invocation) -> Result<(), Exit> {
    if invocation.args.len() != 1 {
        return Err(Exit::bad_args("snapshot restore requires exactly one argument"));
    }
    let flags = &invocation.flags;
    let (snapshot, skip_hash_check, bump) = (invocation.file(0), flags.get(SKIP_HASH_CHECK), bump(flags)?);
    let options = RestoreOptions { snapshot, skip_hash_check, bump, ..cluster_options(flags)? };
    let fields = || {
        let dir = MemberDir::new(&options.data_dir, options.wal_dir.as_deref());
        let shown = |path: &Path| path.display().to_string().into();
        [
            ("path", shown(&options.snapshot)),
            ("wal-dir", shown(dir.wal())),
            ("data-dir", shown(&options.data_dir)),
            ("snap-dir", shown(&dir.snap())),
            ("initial-memory-map-size", i64::try_from(flags.get(INITIAL_MEMORY_MAP_SIZE)).unwrap_or(i64::MAX).into()),
        ]
    };
    log::console("info", CALLER, "restoring snapshot", &fields());
    let restored = restore::restore(&options).map_err(|error| match error {
        ToolError::NoFile { path } => Exit::error(format!("open {}: no such file or directory", path.display())),
        ToolError::LogIsAhead { ref member_dir, .. } => {
            Exit::error(format!("{error}.\n{}", recover_advice(member_dir, options.bump)))
        }
        other => tool_error(other),
    })?;
    log_restored(&restored);
    for text in &restored.warnings {
        log::console("warn", CALLER, text, &[("path", options.snapshot.display().to_string().into())]);
    }
    log_revision_advice(options.bump, restored.bumped);
    if restored.repeats_ids {
        let text = "the new cluster has the ids of the old one, so an old member could join it and undo the restore; \
                    keep the old data directories from starting, or restore with a new --initial-cluster-token";
        log::console("warn", CALLER, text, &[]);
    }
    log::console("info", CALLER, "restored snapshot", &fields());
    Ok(())
}

/// The flags mean the same as in etcd. Without them, the revision is raised.
fn bump(flags: &Values) -> Result<Bump, Exit> {
    if !flags.is_given(BUMP_REVISION) && !flags.is_given(MARK_COMPACTED) {
        return Ok(Bump::Default);
    }
    let amount = flags.get(BUMP_REVISION);
    if (amount > 0) != flags.get(MARK_COMPACTED) {
        return Err(Exit::bad_args("--mark-compacted required if --revision-bump > 0"));
    }
    i64::try_from(amount).map(Bump::of_flag).map_err(|_| Exit::bad_args("--bump-revision is too large"))
}

fn log_revision_advice(bump: Bump, bumped: Option<Bumped>) {
    let Some(Bumped { to, .. }) = bumped else {
        let text = "revisions after the snapshot will be used again, so watchers that have seen any will miss changes";
        return log::console("warn", CALLER, text, &[]);
    };
    if bump == Bump::Default {
        let text = "raised the revision and dropped the history, so that watchers read their keys again; \
                    --bump-revision 0 keeps both, and gives the cluster the ID that etcd's tools give it";
        log::console("info", CALLER, text, &[]);
    }
    let next = restore::next_bump(to);
    let text = format!("if clients use this state and you restore again, add --bump-revision {next} --mark-compacted");
    log::console("info", CALLER, &text, &[]);
}

/// How to go on if the log beside the database has writes that this restore can't apply.
fn recover_advice(member_dir: &Path, bump: Bump) -> String {
    let (preparation, data_dir) = match restore::data_dir_of(member_dir) {
        Some(data_dir) => (String::new(), shell_word(data_dir.as_os_str().as_bytes())),
        None => (format!(", after you have moved {} to DIR/member", member_dir.display()), "DIR".to_owned()),
    };
    let keeps_history = if bump == Bump::None { " --bump-revision 0" } else { "" };
    format!(
        "This command makes one file with all writes, if the member is stopped{preparation}:\n\n  \
         etcdutl recover {data_dir} --snapshot-file recovered.db{keeps_history}\n\n\
         Then restore every member from recovered.db. To drop these writes, restore a copy of the database instead."
    )
}

/// Scripts look for those of these lines that etcd has too.
fn log_restored(restored: &Restored) {
    if restored.log_entries > 0 {
        log::console(
            "info",
            CALLER,
            "applied the log beside the database",
            &[("entries", restored.log_entries.into())],
        );
    }
    log::console("info", CALLER, "Trimming membership information from the backend...", &[]);
    if let Some(Bumped { from, to }) = restored.bumped {
        let fields =
            [("latest-revision", from.into()), ("bump-amount", (to - from).into()), ("new-latest-revision", to.into())];
        log::console("info", CALLER, "bumping latest revision", &fields);
        log::console("info", CALLER, "marking revision compacted", &[("revision", to.into())]);
    }
    for member in &restored.members {
        let fields = [
            ("cluster-id", format!("{:x}", restored.cluster_id).into()),
            ("local-member-id", "0".into()),
            ("added-peer-id", format!("{:x}", member.id).into()),
            ("added-peer-peer-urls", member.peer_urls.clone().into()),
            ("added-peer-is-learner", member.is_learner.into()),
        ];
        log::console("info", CALLER, "added member", &fields);
    }
}

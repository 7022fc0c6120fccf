//! The last resort: recovers everything intact from the database and the log of one directory, and lists what is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use datadir::boot::foreign::CertainMembers;
use disk::Disk;
use mvcc::{Bucket, DamagedFile, EntryId, LOST_VALUE, LoggedPut, Salvaged, Store};
use prost::Message;
use proto::etcdserverpb::compare::CompareTarget;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{Compare, Metadata, RequestOp};
use proto::raftpb::{ConfState, Entry};
use proto::{authpb, walpb};
use state::auth::ROOT;
use state::{Command, State};
use wal::{CommitMark, Contents, LogStart, Remains};

use super::Failure;
use super::choice::{Kind, Summary};
use super::directory::{Directory, Replayed, state_options};
use super::files::Files;
use super::losses::Losses;
use super::overlay::OverlayDisk;

pub fn open_damaged(files: &Files) -> mvcc::Result<DamagedFile> {
    DamagedFile::open(&(Arc::new(OverlayDisk) as Arc<dyn Disk>), &files.db, &files.checksums, &files.key_index)
}

/// `whole_log` is the directory, if its log could be read. The new database is made in `scratch`.
pub fn salvage(
    files: &Files,
    whole_log: Option<&Directory>,
    is_only_source: bool,
    scratch: &Path,
) -> Result<(Summary, Replayed), Failure> {
    // Without the IDs, nothing shows that other sources are of the same cluster.
    let needs_no_ids = is_only_source && !files.is_set_aside;
    let identity = wal::identity(&OverlayDisk, files.dir.wal()).or(needs_no_ids.then(Metadata::default));
    let identity = identity.ok_or("no log says which member it is")?;
    let file = open_damaged(files)?;
    let applied = file.applied();
    let has_log = !files.is_set_aside && wal::exists(&OverlayDisk, files.dir.wal())?;
    let remains = if has_log { Remains::read(&OverlayDisk, files.dir.wal())? } else { Remains::default() };
    if remains.entries.get(&applied.index).is_some_and(|entry| applied.term != 0 && entry.term > applied.term) {
        return Err("its log does not continue its database".into());
    }
    let (puts, path) = (puts_by_key(&remains), scratch.join("db"));
    let salvaged =
        file.copy_to(ctl_common::offline::disk(), &path, &|key| puts.get(key).cloned().unwrap_or_default())?;

    let record = walpb::Snapshot { index: applied.index, term: applied.term, conf_state: None };
    let start = LogStart { record, ..LogStart::default() };
    let state = State::open(state_options(&path, identity.node_id, &start))?;
    let foreign_log_evidence = match whole_log {
        // The members would be the proof.
        _ if salvaged.lacks(Bucket::Members) || salvaged.lacks(Bucket::MembersRemoved) => None,
        Some(directory) => directory.foreign_log_evidence(&state)?,
        None if identity == Metadata::default() => None,
        None => {
            let conf_state = Some(ConfState { voters: vec![identity.node_id], ..ConfState::default() });
            CertainMembers::of(&walpb::Snapshot { conf_state, ..Default::default() }, &[])
                .contradict(state.image(), applied.index)?
        }
    };
    if let Some(why) = foreign_log_evidence {
        return Err(why.into());
    }
    let rebuilt_pages = salvaged.rebuilt_pages;
    let (mut summary, replayed) = finish(files, identity, state, &remains, salvaged)?;
    if file.is_verified() {
        (summary.is_verified, summary.content_hash) = (!files.is_refuted, None);
    }
    if whole_log.is_none() {
        summary.kind = Kind::Database { id: identity.node_id };
    }
    let rebuilt = if rebuilt_pages > 0 { format!(", and {rebuilt_pages} pages are rebuilt") } else { String::new() };
    summary.warnings.push(format!("is damaged, so only what is intact in it counts{rebuilt}"));
    Ok((summary, replayed))
}

/// For a directory of whose database nothing is left. The writes of its log are applied to an empty one.
pub fn salvage_log(directory: &Directory, scratch: &Path) -> Result<(Summary, Replayed), Failure> {
    let (files, identity) = (&directory.files, directory.log.identity);
    let state = State::open(state_options(&scratch.join("db"), identity.node_id, &LogStart::default()))?;
    let lost = [Bucket::Lease, Bucket::Auth, Bucket::AuthUsers, Bucket::AuthRoles];
    let incomplete_buckets = lost.map(|bucket| bucket.name().to_owned()).into();
    let all_revisions = 1..=i64::MAX;
    let salvaged = Salvaged { lost_revisions: vec![all_revisions], incomplete_buckets, ..Salvaged::default() };
    let remains = Remains::read(&OverlayDisk, files.dir.wal())?;
    let (mut summary, replayed) = finish(files, identity, state, &remains, salvaged)?;
    summary.warnings.push("has lost its database, so only the writes in its log count".to_owned());
    Ok((summary, replayed))
}

/// Applies the log to what was salvaged of the database, and lists the losses.
fn finish(
    files: &Files,
    identity: Metadata,
    mut state: State,
    remains: &Remains,
    salvaged: Salvaged,
) -> Result<(Summary, Replayed), Failure> {
    let (mut losses, revision) = (Losses::default(), state.image().revision());
    apply_remains(&mut state, remains, &salvaged, &mut losses)?;
    let last = state.applied();
    let marked = CommitMark::read(&disk::RealDisk, &files.dir, identity).filter(|_| !files.is_set_aside);
    let commit = remains.commit.max(marked.unwrap_or(0));
    losses.entries.extend((commit > last.index).then_some(last.index + 1..=commit));
    let is_auth_unknown =
        salvaged.lacks(Bucket::Auth) && state.image().get(Bucket::Auth, Bucket::AUTH_ENABLED)?.is_none();
    if is_auth_unknown && !shows_open_cluster(remains.entries.values()) {
        enable_auth(&mut state);
        losses.is_auth_assumed = true;
    }
    settle_lost_keys(&mut state, salvaged, revision, &mut losses)?;

    // All of the log is applied, so an empty one follows.
    let record = walpb::Snapshot { index: last.index, term: last.term, conf_state: None };
    let (start, log) = (LogStart { record, ..LogStart::default() }, Contents { identity, ..Contents::default() });
    let (summary, replayed) = Directory { files: files.clone(), start, log }.replay(state)?;
    Ok((Summary { losses, ..summary }, replayed))
}

/// Applies the entries after the database. Empty ones fill the gaps.
fn apply_remains(
    state: &mut State,
    remains: &Remains,
    salvaged: &Salvaged,
    losses: &mut Losses,
) -> Result<(), Failure> {
    // Once a write is missing or may have had a different outcome, the same is true of every later conditional write.
    let mut has_diverged = !salvaged.lost_revisions.is_empty() || !salvaged.incomplete_buckets.is_empty();
    let lost_keys: BTreeSet<&Bytes> = salvaged.lost_puts.iter().map(|(key, _)| key).collect();
    for entry in remains.entries.range(state.applied().index + 1..).map(|(_, entry)| entry) {
        let EntryId { term, index } = state.applied();
        // A later leader has replaced such an entry, by a snapshot or within a damaged part of the log.
        if entry.term < term {
            continue;
        }
        if entry.index > index + 1 {
            losses.entries.push(index + 1..=entry.index - 1);
            has_diverged = true;
            (index + 1..entry.index)
                .try_for_each(|index| state.apply(&Entry { term, index, ..Entry::default() }).map(drop))?;
        }
        let operations = Operations::of(entry);
        let needs_lost_value = |compare: &Compare| {
            let reaches = |key: &&Bytes| match &compare.range_end[..] {
                [] => **key == compare.key,
                end => **key >= compare.key && (end == [0] || key[..] < *end),
            };
            compare.target() == CompareTarget::Value
                && lost_keys.iter().copied().filter(reaches).any(|key| has_lost_value(state, key))
        };
        has_diverged |= operations.compares.iter().any(needs_lost_value);
        let is_refused = matches!(state.apply(entry)?.outcome, Some(Err(_)));
        let is_unchecked = operations.has_user && salvaged.lacks(Bucket::Auth);
        if is_unchecked || (has_diverged && (is_refused || !operations.compares.is_empty())) {
            losses.uncertain_keys.extend(operations.written_keys());
        }
    }
    Ok(())
}

fn has_lost_value(state: &State, key: &[u8]) -> bool {
    // The copy has no damage, and a failing disk ends the command at its next step.
    state.image().get_kv(key, 0).is_ok_and(|kv| kv.is_some_and(|kv| kv.value == LOST_VALUE))
}

/// Deletes the lost keys that the log has not written again. `revision` is that of the database without the log.
fn settle_lost_keys(state: &mut State, salvaged: Salvaged, revision: i64, losses: &mut Losses) -> Result<(), Failure> {
    let mut lost = BTreeMap::new();
    for (key, at) in salvaged.lost_puts {
        if state.image().get_kv(&key, 0)?.is_some_and(|kv| kv.value == LOST_VALUE) {
            losses.old_values.extend(lost.insert(key.clone(), at).map(|older| (key, older)));
        } else {
            losses.old_values.push((key, at));
        }
    }
    losses.keys = lost.into_iter().collect();
    let is_unchanged = |key: &Bytes| state.image().key_meta(key).is_some_and(|meta| meta.mod_revision() <= revision);
    losses.outdated_keys = salvaged.doubtful_keys.into_iter().filter(is_unchanged).collect();
    losses.revisions = salvaged.lost_revisions;
    losses.suspected_keys = salvaged.suspected_keys.into_iter().collect();
    losses.buckets = salvaged.incomplete_buckets;
    losses.has_lost_root = !losses.buckets.is_empty() && recreate_root(state, losses.is_auth_assumed);
    if losses.is_empty() { Ok(()) } else { Ok(hide_gaps(state.store_mut(), &losses.keys)?) }
}

/// Whether the log has writes, and none of them is from a user. The name in a certificate alone shows no user: etcd
/// records it even in a cluster that has never had one, whose auth revision is 1.
fn shows_open_cluster<'a>(entries: impl Iterator<Item = &'a Entry>) -> bool {
    let decoded = entries.filter_map(|entry| state::command::decode(entry).ok());
    let writes = decoded.filter(|it| matches!(it.command, Command::Put(_) | Command::DeleteRange(_) | Command::Txn(_)));
    let mut callers = writes.map(|write| write.caller).peekable();
    callers.peek().is_some() && callers.flatten().all(|caller| caller.username.is_empty() || caller.auth_revision <= 1)
}

/// Accepting lost data is no consent to an open cluster.
fn enable_auth(state: &mut State) {
    state.publish();
    // With revision 0, no token would be valid.
    let revision = state.reader().view().auth().revision().max(1);
    let mut edit = state.store_mut().offline();
    edit.put_raw(Bucket::Auth, Bucket::AUTH_ENABLED, &[1]);
    edit.put_raw(Bucket::Auth, Bucket::AUTH_REVISION, &revision.to_be_bytes());
}

/// Recreates the user root if it is missing, and returns whether it was. Without root, nobody could ever manage a
/// cluster that requires a login. The new root has no valid password, so it grants no access.
fn recreate_root(state: &mut State, is_auth_assumed: bool) -> bool {
    state.publish();
    let view = state.reader().view();
    if !(is_auth_assumed || view.auth().is_enabled()) || view.auth().user(ROOT).is_some() {
        return false;
    }
    let root = authpb::User { name: ROOT.into(), roles: vec![ROOT.to_owned()], ..authpb::User::default() };
    state.store_mut().offline().put_raw(Bucket::AuthUsers, ROOT.as_bytes(), &root.encode_to_vec());
    true
}

/// Deletes these keys and compacts, so that no client reads a history with gaps, however the state is restored.
fn hide_gaps(store: &mut Store, lost_keys: &[(Bytes, i64)]) -> mvcc::Result<()> {
    let last = store.applied();
    let mut txn = store.begin(EntryId { index: last.index + 1, ..last });
    for (key, _) in lost_keys {
        txn.delete_range(key, b"", &mut |_| {});
    }
    let revision = txn.commit();
    if revision > store.image().compact_revision() {
        let mut txn = store.begin(EntryId { index: last.index + 2, ..last });
        txn.compact(revision)?;
        txn.commit();
    }
    store.offline().force_applied(last);
    Ok(())
}

fn puts_by_key(remains: &Remains) -> BTreeMap<Bytes, Vec<LoggedPut>> {
    let mut puts: BTreeMap<Bytes, Vec<LoggedPut>> = BTreeMap::new();
    for entry in remains.entries.values() {
        for put in Operations::of(entry).puts {
            puts.entry(put.key).or_default().push(LoggedPut { index: entry.index, value: put.value, lease: put.lease });
        }
    }
    puts
}

/// What an entry may do to keys, in all branches of its transactions.
#[derive(Default)]
pub struct Operations {
    compares: Vec<Compare>,
    puts: Vec<proto::etcdserverpb::PutRequest>,
    /// The first key of each range.
    deleted: Vec<Bytes>,
    /// Whether the outcome depends on the permissions of a user.
    has_user: bool,
}

impl Operations {
    pub fn of(entry: &Entry) -> Operations {
        let mut operations = Operations::default();
        let Ok(decoded) = state::command::decode(entry) else { return operations };
        operations.has_user = decoded.caller.is_some_and(|caller| !caller.username.is_empty());
        match decoded.command {
            Command::Put(put) => operations.add(Request::RequestPut(put)),
            Command::DeleteRange(delete) => operations.add(Request::RequestDeleteRange(delete)),
            Command::Txn(txn) => operations.add(Request::RequestTxn(txn)),
            _ => {}
        }
        operations
    }

    pub fn written_keys(self) -> impl Iterator<Item = Bytes> {
        self.puts.into_iter().map(|put| put.key).chain(self.deleted)
    }

    fn add(&mut self, request: Request) {
        match request {
            Request::RequestPut(put) => self.puts.push(put),
            Request::RequestDeleteRange(delete) => self.deleted.push(delete.key),
            Request::RequestTxn(txn) => {
                self.compares.extend(txn.compare);
                let requests = txn.success.into_iter().chain(txn.failure).filter_map(|RequestOp { request }| request);
                requests.for_each(|request| self.add(request));
            }
            Request::RequestRange(_) => {}
        }
    }
}

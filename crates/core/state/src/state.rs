//! The state machine: applying entries, publishing, and maintenance of the backend.

use std::sync::Arc;

use bytes::Bytes;
use mvcc::{
    CommitJob, Committed, EntryId, EventBatch, PendingWrites, ShrinkJob, Shrunk, SnapshotSource, Store, SweepProgress,
    SweepStage,
};
use proto::raftpb::{ConfState, Entry, EntryType};

use crate::applied::{ApplyResult, Effect, ResponseMode};
use crate::apply::{ApplyContext, EntryResult, v2};
use crate::command::{Command, DecodedEntry, decode};
use crate::digest::{Digests, may_change_tables};
use crate::error::{Error, Result};
use crate::kv::Lister;
use crate::members;
use crate::open::OpenReason;
use crate::options::StateOptions;
use crate::reader::{PublishedState, StateReader, TablesSnapshot};
use crate::tables::{ApplyConfig, Tables};
use crate::versions;

/// The replicated state, owned by the applier. It must not be used after an error.
pub struct State {
    pub(crate) store: Store,
    pub(crate) tables: Tables,
    pub(crate) config: ApplyConfig,
    /// The last entry passed to [`State::apply`], or the snapshot's.
    pub(crate) applied: EntryId,
    pub(crate) reader: StateReader,
    pub(crate) published: TablesSnapshot,
    pub(crate) digests: Digests,
    /// Whether the quota counts the whole file, because the disk is nearly full. See [`mvcc::Image::needed_size`].
    pub counts_spare_pages: bool,
}

impl State {
    /// Opens or creates the database and loads the tables. The caller then replays the log through [`State::apply`],
    /// starting with the entry after the snapshot.
    pub fn open(options: StateOptions) -> Result<State> {
        crate::open::open(options, OpenReason::Start)
    }

    /// Like [`State::open`], for a database that is open already and has no uncommitted changes. The options that concern
    /// its files and its memory have no effect.
    pub fn on_store(store: mvcc::Store, options: &StateOptions) -> Result<State> {
        crate::open::on_store(store, options, OpenReason::Start)
    }

    /// Opens another state and, if that succeeds, replaces this one with it. Existing readers return the new state;
    /// existing views keep the old one. The caller must have synced the new database and its name.
    pub fn replace(&mut self, options: StateOptions) -> Result<()> {
        let reader = self.reader.clone();
        let next = State { reader, ..crate::open::open(options, OpenReason::Snapshot)? };
        let old = std::mem::replace(self, next);
        self.tables.tree.adopt_watchers(old.tables.tree);
        self.republish();
        // Views taken before may still hold it.
        tracing::info!("closing old backend file");
        drop(old.store);
        Ok(())
    }

    /// Applies one committed entry. Entries must arrive in order and without gaps, starting after the snapshot with
    /// which the state was opened. Entries at or below the consistent index only change the v2 tree and the membership
    /// stored in it.
    pub fn apply(&mut self, entry: &Entry) -> Result<ApplyResult> {
        self.apply_for(entry, ResponseMode::Full)
    }

    /// Like [`State::apply`], with a choice whether a response is needed.
    pub fn apply_for(&mut self, entry: &Entry, response_mode: ResponseMode) -> Result<ApplyResult> {
        if self.applied.index.checked_add(1) != Some(entry.index) {
            return Err(Error::Gap { applied: self.applied.index, got: entry.index });
        }
        let decoded = decode(entry)?;
        let id = decoded.id;
        let is_replayed = entry.index <= self.store.applied().index;
        let may_change_tables = may_change_tables(&decoded.command);
        let (result, effects) = if is_replayed {
            let before = self.store.image().revision();
            let effects = self.replay(entry, decoded)?;
            assert_eq!(self.store.image().revision(), before, "entry {} was applied twice", entry.index);
            (Ok(None), effects)
        } else {
            self.run(entry, decoded, response_mode)?
        };
        // Otherwise a restart would apply the entry a second time.
        let consistent = self.store.applied().index;
        assert!(consistent >= entry.index, "the consistent index is {consistent} after entry {}", entry.index);
        self.applied = EntryId { term: entry.term, index: entry.index };
        if !is_replayed {
            self.record_digest(may_change_tables);
        }
        // Drop the hashes that were not used because their entry was refused.
        while self.tables.hashes.first_key_value().is_some_and(|(index, _)| *index <= entry.index) {
            self.tables.hashes.pop_first();
        }
        let outcome = result.transpose();
        let revision = self.store.image().revision();
        Ok(ApplyResult { index: entry.index, term: entry.term, id, outcome, revision, effects })
    }

    /// Whether the data of an entry matters although the backend contains its effect. If not, an empty entry can take
    /// its place.
    pub fn needs_replay(entry: &Entry) -> bool {
        use Command::{ClusterMemberAttrSet, ClusterVersionSet, ConfChange, V2};
        // A bad entry is reported when it is applied.
        decode(entry).map_or(true, |decoded| {
            matches!(decoded.command, ConfChange(_) | V2(_) | ClusterVersionSet(_) | ClusterMemberAttrSet(_))
        })
    }

    /// Replays an entry that the backend already contains. Only the v2 tree and its membership may be behind.
    fn replay(&mut self, entry: &Entry, decoded: DecodedEntry) -> Result<Vec<Effect>> {
        let tables = &mut self.tables;
        match decoded.command {
            Command::ConfChange(change) => {
                return Ok(members::replay_conf_change(tables, &self.config, entry.index, &change));
            }
            Command::V2(request) => v2::replay(tables, &self.config, &request)?,
            Command::ClusterVersionSet(set) => versions::replay_cluster_version(tables, self.config.release, &set.ver)?,
            Command::ClusterMemberAttrSet(set) => {
                let attributes = set.member_attributes.unwrap_or_default().into();
                members::replay_attributes(tables, set.member_id, attributes);
            }
            _ => {}
        }
        Ok(Vec::new())
    }

    /// Applies an entry that is new to the backend in one transaction, which records its index even if the request is
    /// refused.
    fn run(
        &mut self,
        entry: &Entry,
        decoded: DecodedEntry,
        response_mode: ResponseMode,
    ) -> Result<(EntryResult, Vec<Effect>)> {
        let image = self.store.image();
        let backend_bytes =
            if self.counts_spare_pages { image.size_without_defragmentation() } else { image.needed_size() };
        let before = self.store.image().revision();
        let entry_id = EntryId { term: entry.term, index: entry.index };
        let may_change_keys = !matches!(decoded.command, Command::Empty | Command::ConfChange(_) | Command::V2(_));
        let mut txn = self.store.begin(entry_id);
        let mut run = ApplyContext {
            txn: &mut txn,
            tables: &mut self.tables,
            config: &self.config,
            index: entry.index,
            term: entry.term,
            id: decoded.id,
            response_mode,
            lister: Lister::for_entry(if let ResponseMode::Within(bytes) = response_mode { bytes } else { usize::MAX }),
            backend_bytes,
            effects: Vec::new(),
        };
        run.catch_up()?;
        let result = match decoded.command {
            Command::Empty => Ok(None),
            Command::ConfChange(change) => run.conf_change(&change),
            Command::V2(request) => run.v2(&request)?,
            command => run.request(decoded.caller, command)?,
        };
        let effects = run.effects;
        let after = txn.commit();
        assert!(
            matches!(after.wrapping_sub(before), 0 | 1),
            "entry {} moved the revision from {before} to {after}",
            entry.index
        );
        if !may_change_keys {
            assert_eq!(after, before, "entry {} is no v3 request, but has changed keys", entry.index);
        }
        assert_eq!(self.store.applied(), entry_id, "the transaction must record its entry");
        Ok((result, effects))
    }

    /// The store, for what it knows about its files.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Sets the bcrypt hash of the plain password in a coming entry ([`crate::auth::password::HashJob`]). Without it,
    /// apply computes the hash itself.
    pub fn set_password_hash(&mut self, index: u64, text: String) {
        self.tables.hashes.insert(index, text);
    }

    /// The learner that the next entry adds, if the log does not say whether it is admitted. It is refused unless
    /// [`State::admit_learner`] comes first.
    pub fn undecided_learner(&self, entry: &Entry) -> Option<members::UndecidedLearner> {
        if entry.entry_type != EntryType::EntryConfChange as i32 || entry.index <= self.consistent().index {
            return None;
        }
        let Command::ConfChange(change) = decode(entry).ok()?.command else { return None };
        self.tables.members.undecided_learner(&change, self.tables.versions.cluster)
    }

    /// Notes that the cluster has admitted the [`State::undecided_learner`] of the entry at this index.
    pub fn admit_learner(&mut self, index: u64) {
        self.tables.admitted_learner_index = index;
    }

    /// Makes all applied entries visible to readers. Returns the events since the last call.
    pub fn publish(&mut self) -> Option<Arc<EventBatch>> {
        let events = self.store.publish();
        self.published = self.tables.snapshot(self.applied);
        self.republish();
        events
    }

    /// Publishes the same state again, backed by the newest commit of the file.
    pub(crate) fn republish(&mut self) {
        let published = PublishedState {
            kv: self.store.reader().view(),
            tables: self.published.clone(),
            release: self.config.release,
        };
        self.reader.set(published);
    }

    /// Returns views of the published state on any thread.
    pub fn reader(&self) -> StateReader {
        self.reader.clone()
    }

    /// The last entry in keys and tables (the v3 state). Greater than [`State::applied`] during the replay after a
    /// restart.
    pub fn consistent(&self) -> EntryId {
        self.store.applied()
    }

    /// The last entry passed to [`State::apply`], or the snapshot's.
    pub fn applied(&self) -> EntryId {
        self.applied
    }

    /// Raft's current configuration, with which raft starts. After opening, it comes from the membership source: below
    /// cluster version 3.6 the raft snapshot and its v2 tree; otherwise the configuration stored in the database, or
    /// the members there.
    pub fn conf_state(&self) -> ConfState {
        self.tables.conf.clone()
    }

    /// [`State::conf_state`] contained the conf changes up to this index when the state was opened.
    pub fn conf_source_index(&self) -> u64 {
        self.tables.source.index()
    }

    /// The v2 JSON for a snapshot at [`State::applied`].
    pub fn snapshot_json(&self) -> Bytes {
        v2::snapshot_json(&self.tables, self.applied.index).into()
    }

    /// The v2 tree, for reads and watchers of the v2 API.
    pub fn v2_tree(&mut self) -> &mut crate::v2::Tree {
        &mut self.tables.tree
    }

    /// A view of the current v2 tree.
    pub fn v2_view(&self) -> &crate::v2::TreeView {
        self.tables.tree.view()
    }

    /// Whether the v2 tree contains keys with a TTL, so that the leader has to propose SYNC requests.
    pub fn has_v2_ttl_keys(&self) -> bool {
        self.tables.tree.has_ttl_keys()
    }

    /// Statistics about changes that are not in the file yet.
    pub fn pending(&self) -> PendingWrites {
        self.store.pending()
    }

    /// See [`Store::seal`].
    pub fn seal(&mut self, durable_commit: u64) -> Option<CommitJob> {
        let leased_keys = || -> mvcc::backend::LeasedKeys {
            let leases = self.tables.leases.leases().clone();
            Box::new(move || {
                leases.iter().flat_map(|lease| lease.keys.iter().map(|key| (key.clone(), lease.id))).collect()
            })
        };
        self.store.seal(durable_commit).map(|job| job.with_leases(leased_keys))
    }

    /// See [`Store::committed`]. Readers see the same state on the new commit.
    pub fn committed(&mut self, committed: Committed) {
        self.store.committed(committed);
        self.republish();
    }

    /// The last entry in the file.
    pub fn committed_entry(&self) -> EntryId {
        self.store.committed_entry()
    }

    /// See [`Store::snapshot`].
    pub fn snapshot(&self) -> Option<SnapshotSource> {
        self.store.snapshot()
    }

    /// See [`Store::sweep`].
    pub fn sweep(&mut self, budget: usize) -> Result<SweepProgress> {
        self.sweep_within(budget, usize::MAX)
    }

    /// See [`Store::sweep_within`].
    pub fn sweep_within(&mut self, budget: usize, bytes_max: usize) -> Result<SweepProgress> {
        let progress = self.store.sweep_within(budget, bytes_max)?;
        if matches!(progress, SweepProgress::Finished { .. }) {
            self.republish();
        }
        Ok(progress)
    }

    /// See [`Store::next_sweep_stage`].
    pub fn next_sweep_stage(&self) -> SweepStage {
        self.store.next_sweep_stage()
    }

    /// See [`Store::swept_records`].
    pub fn swept_records(&self) -> u64 {
        self.store.swept_records()
    }

    /// See [`Store::shrink_step`].
    pub fn shrink_step(&mut self, pages_max: usize) -> Option<ShrinkJob> {
        self.store.shrink_step(pages_max as u64)
    }

    /// See [`Store::shrunk`]. Readers see the same state on the smaller file.
    pub fn shrunk(&mut self, shrunk: Shrunk) -> mvcc::ShrinkProgress {
        let progress = self.store.shrunk(shrunk);
        self.republish();
        progress
    }

    /// The newest keys, including unpublished ones.
    pub fn image(&self) -> &mvcc::Image {
        self.store.image()
    }

    /// The store, for the offline tools, and for maintenance that changes no data.
    pub fn store_mut(&mut self) -> &mut Store {
        &mut self.store
    }

    /// The newest membership, including unpublished changes.
    pub fn members(&self) -> &Arc<crate::members::Membership> {
        &self.tables.members
    }

    /// The newest versions, including unpublished changes.
    pub fn versions(&self) -> crate::versions::Versions {
        self.tables.versions
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_go_with_their_entries() {
        let disk = Arc::new(disk::MemDisk::new(0));
        let mut state = State::open(StateOptions::new(disk, "/db", 1)).unwrap();
        state.set_password_hash(1, "of an entry that is refused".to_owned());
        state.set_password_hash(2, "of the next one".to_owned());
        state.apply(&Entry { term: 1, index: 1, ..Entry::default() }).unwrap();
        assert_eq!(state.tables.hashes.keys().collect::<Vec<_>>(), [&2]);
    }
}

//! The owner of the state: applies entries, publishes the result and returns responses; schedules commits, sweeps and
//! snapshots.
//!
//! This module processes the queue of entries; `effects` routes their effects, `commit` schedules work on the backend,
//! `sweep` paces compactions, `install` replaces the state with a received snapshot, `damage` stops the work that needs
//! damaged data, and `repair` replaces a damaged database.

mod commit;
mod damage;
mod effects;
mod entry_summary;
mod install;
mod learner_question;
mod observer;
mod repair;
mod step_size;
mod sweep;
mod v2;
mod versions;

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use mvcc::EventBatch;
use proto::raftpb::{Entry, Message, Snapshot};
use state::auth::password::HashJob;
use state::v2::{AUTH_PREFIX, KEYS_PREFIX};
use state::{ApplyError, ApplyResponse, Effect, ResponseMode, State, StateOptions, Version};
use wal::{MemberDir, SnapFiles};

use self::commit::CommitScheduler;
pub use self::commit::{BatchIntervals, CommitJob, CommitResult};
use self::effects::DelayedReplies;
pub(crate) use self::entry_summary::is_v2_key_request;
use self::entry_summary::summarize;
use self::install::lease_changes;
pub use self::learner_question::LearnerQuestion;
pub use self::observer::Observer;
use self::sweep::Sweeps;
pub use self::v2::V2WatchEvent;
use crate::action::ApplyBatch;
use crate::event::{AppliedBatch, Event, Now, Ticket};
use crate::ids::RequestIds;
use crate::snapshot_receiver::ReceivedDbs;

/// Errors that stop the member during apply. None of them is caused by a client's request.
#[derive(Debug, thiserror::Error)]
pub enum ApplierError {
    #[error(transparent)]
    State(#[from] state::Error),
    #[error("failed to write the database: {0}")]
    Backend(#[from] mvcc::Error),
    #[error("failed to save a snapshot: {0}")]
    Snap(#[from] wal::WalError),
    #[error("failed to install the database of a snapshot, {}: {source}", path.display())]
    Install { path: PathBuf, source: std::io::Error },
}

/// The results of a call to the applier. Deliver them in the order of the fields.
#[derive(Default)]
pub struct ApplierOutput {
    /// A received snapshot has replaced the state. Watchers continue from the history, and caches are invalid.
    pub installed: bool,
    /// Whether the new state may include entries whose effects were not reported, or different users. If so, tokens are
    /// invalid too.
    pub skipped_effects: bool,
    /// For the tables that other threads keep: tokens, alarms, members.
    pub effects: Vec<Effect>,
    /// For the watch hubs. The events are already readable.
    pub events: Option<Arc<EventBatch>>,
    /// For waiting requests, by ticket. Ignore unknown tickets.
    pub replies: Vec<(Ticket, Result<ApplyResponse, ApplyError>)>,
    /// For the driver.
    pub driver: Vec<Event>,
    /// Run on another thread, one job at a time and in order, and pass the result to [`Applier::committed`].
    pub job: Option<CommitJob>,
    /// Run on another thread, and pass the result to [`Applier::hashed`]. Entries wait for it.
    pub hash: Option<HashJob>,
    /// Ask the other members, and pass the answer to [`Applier::learner_decided`]. Entries wait for it.
    pub question: Option<LearnerQuestion>,
    /// Requested snapshots that are ready to be streamed.
    pub snapshots: Vec<ReadySnapshot>,
}

/// A snapshot that is ready to be streamed, as of the applied index when it was requested. Pins pages of the backend.
#[derive(Clone)]
pub struct ReadySnapshot {
    pub to: SnapshotTo,
    pub source: mvcc::SnapshotSource,
}

/// The receiver of a snapshot.
#[derive(Clone, Debug)]
pub enum SnapshotTo {
    Client(Ticket),
    /// The message that precedes the content, with the actual index, term, configuration and v2 tree of the snapshot.
    Peer(Box<Message>),
    /// Another member that repairs itself, outside raft. The snapshot is filled in like that of a message.
    Repair(Ticket, Box<Snapshot>),
}

/// Configuration of the applier.
pub struct ApplierOptions {
    /// What the member reports as its version.
    pub release: Version,
    /// Only for a [`LearnerQuestion`] that nobody else can answer.
    pub learners_max: usize,
    pub ids: Arc<RequestIds>,
    /// The options for opening another state after a snapshot was received.
    pub state: StateOptions,
    pub dir: MemberDir,
    pub claims: Arc<ReceivedDbs>,
    pub snap_files: Arc<SnapFiles>,
    pub batch_intervals: BatchIntervals,
    pub batch_limit: usize,
    pub compaction_batch_limit: usize,
    pub compaction_sleep: Duration,
    /// See [`mvcc::Store::set_hashed_bytes_max`]. There is no limit while another member may compare the hashes.
    pub hashed_bytes_max: Option<u64>,
    pub snapshot_count: u64,
    /// Bytes of applied entries after which a snapshot file is due, whatever their number.
    pub snapshot_bytes: usize,
    pub request_timeout: Duration,
}

/// An item of the apply queue.
enum QueueItem {
    Entry(Entry),
    Install(Arc<Snapshot>),
}

/// Owns the state. Driven by one thread.
pub struct Applier {
    state: State,
    options: ApplierOptions,
    queue: VecDeque<QueueItem>,
    /// The index of the entry that waits for its password hash.
    hashing: Option<u64>,
    asked: learner_question::Asked,
    commits: CommitScheduler,
    damage: damage::Damage,
    repair: repair::Repair,
    delayed_replies: DelayedReplies,
    sweeps: Sweeps,
    migrate_at: Duration,
    /// The newest release that an entry in the log since the last snapshot requires, and the same since the snapshot
    /// in progress.
    newest_entry: Version,
    newest_unsealed: Version,
    /// The index of a snapshot file whose record is not durable yet, and the release that the log requires until then.
    unrecorded_snapshot: Option<(u64, Version)>,
    /// Whether the log still contains v2 requests that crash members of etcd 3.6 and later.
    log_has_v2_requests: bool,
    /// See [`AppliedBatch::last_v2_index`].
    last_v2_index: u64,
    observer: Box<dyn Observer>,
    /// For the requests of this member.
    response_mode: ResponseMode,
    /// Events for watchers of the v2 tree that were not returned yet.
    take_v2_events: Vec<(state::v2::WatchId, V2WatchEvent)>,
}

impl Applier {
    pub fn new(state: State, options: ApplierOptions, snapshot_index: u64, durable_commit: u64, now: Now) -> Self {
        // The start may have replayed entries without their data, and these may require any release.
        let log_needs = if state.applied().index > snapshot_index { options.release } else { Version::V3_0 };
        Self {
            commits: CommitScheduler::new(snapshot_index, durable_commit, options.batch_intervals),
            state,
            options,
            queue: VecDeque::new(),
            hashing: None,
            damage: damage::Damage::default(),
            repair: repair::Repair::default(),
            asked: learner_question::Asked::default(),
            delayed_replies: DelayedReplies::default(),
            sweeps: Sweeps::new(now.monotonic),
            migrate_at: now.monotonic,
            newest_entry: log_needs,
            newest_unsealed: log_needs,
            unrecorded_snapshot: None,
            log_has_v2_requests: false,
            last_v2_index: 0,
            observer: Box::new(observer::NoopObserver),
            response_mode: ResponseMode::Full,
            take_v2_events: Vec::new(),
        }
    }

    /// Sets the observer of all further work.
    pub fn observe(&mut self, observer: Box<dyn Observer>) {
        self.observer = observer;
    }

    /// Later responses have at most this many bytes of keys; the others are deferred.
    pub fn defer_keys_beyond(&mut self, bytes: usize) {
        self.response_mode = ResponseMode::Within(bytes);
    }

    /// Applies a batch in order and publishes it once.
    pub fn apply(&mut self, batch: ApplyBatch, now: Now) -> Result<ApplierOutput, ApplierError> {
        if batch.snapshot.is_some() {
            self.drop_stalled_entries();
        }
        self.queue.extend(batch.snapshot.map(QueueItem::Install));
        self.queue.extend(batch.entries.into_iter().map(QueueItem::Entry));
        self.run(now)
    }

    /// The log contains a durable hard state with this commit index, so commits up to it may start.
    pub fn durable(&mut self, commit: u64, now: Now) -> Result<ApplierOutput, ApplierError> {
        let mut out = ApplierOutput::default();
        self.commits.durable(commit);
        self.advance_commits(now, &mut out)?;
        self.continue_repair(out, now)
    }

    /// Takes the result of a [`HashJob`].
    pub fn hashed(&mut self, index: u64, text: String, now: Now) -> Result<ApplierOutput, ApplierError> {
        self.state.set_password_hash(index, text);
        if self.hashing == Some(index) {
            self.hashing = None;
        }
        self.run(now)
    }

    /// Performs scheduled work: commits and slices of a sweep. Call it at [`Self::next_wakeup`].
    pub fn wake(&mut self, now: Now) -> Result<ApplierOutput, ApplierError> {
        let mut out = ApplierOutput::default();
        self.sweep_if_due(now.monotonic)?;
        if now.monotonic >= self.migrate_at {
            self.migrate_storage(now.monotonic);
        }
        self.delayed_replies.release_expired(now.monotonic, &mut out.replies);
        self.advance_commits(now, &mut out)?;
        self.continue_repair(out, now)
    }

    /// The latest time for the next call of [`Self::wake`].
    pub fn next_wakeup(&self) -> Duration {
        let commit = self.commits.next_due(self.state.pending()).filter(|_| !self.is_stalled());
        [self.sweeps.due, commit, self.delayed_replies.next_deadline()]
            .into_iter()
            .flatten()
            .fold(self.migrate_at, Duration::min)
    }

    /// Shrinks the database file, and erases what the compactions so far have dropped. A later [`ApplierOutput`] contains the
    /// reply, [`ApplyResponse::Done`].
    pub fn defragment(&mut self, ticket: Ticket, now: Now) -> Result<ApplierOutput, ApplierError> {
        let mut out = ApplierOutput::default();
        self.commits.defragment(ticket, self.state.image().compact_revision());
        self.advance_commits(now, &mut out)?;
        Ok(out)
    }

    /// Creates a snapshot of the current state for a client.
    pub fn snapshot(&mut self, ticket: Ticket, now: Now) -> Result<ApplierOutput, ApplierError> {
        self.request_snapshot(SnapshotTo::Client(ticket), now)
    }

    /// Creates a snapshot of the current state for a peer that needs entries older than the log.
    pub fn send_snapshot(&mut self, message: Message, now: Now) -> Result<ApplierOutput, ApplierError> {
        self.request_snapshot(SnapshotTo::Peer(Box::new(message)), now)
    }

    /// Creates a snapshot of the current state for a member that repairs itself.
    pub fn donate(&mut self, ticket: Ticket, now: Now) -> Result<ApplierOutput, ApplierError> {
        self.request_snapshot(SnapshotTo::Repair(ticket, Box::default()), now)
    }

    /// Seals and commits everything applied as soon as possible, for a clean shutdown. Call it after
    /// [`crate::Action::Stopped`], and run the jobs that it and [`Self::committed`] return until there are none.
    pub fn stop(&mut self, now: Now) -> Result<ApplierOutput, ApplierError> {
        let mut out = ApplierOutput::default();
        tracing::info!("server has stopped; stopping storage version's monitor");
        self.commits.stop();
        self.advance_commits(now, &mut out)?;
        Ok(out)
    }

    /// The state, for its digests and for checks.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// The v2 tree.
    pub fn v2_view(&self) -> &state::v2::TreeView {
        self.state.v2_view()
    }

    /// The index of the last applied entry.
    pub fn applied_index(&self) -> u64 {
        self.state.applied().index
    }

    /// Processes the queue as far as possible.
    fn run(&mut self, now: Now) -> Result<ApplierOutput, ApplierError> {
        let mut out = ApplierOutput::default();
        let mut batch = effects::BatchResult::default();
        v2::update_clock(self.state.v2_tree(), now);
        if !self.queue.is_empty() {
            self.observer.applying();
        }
        self.install_repair(&mut batch, &mut out, now)?;
        while let Some(item) = self.next_item() {
            if let Err(item) = self.apply_item(item, &mut batch, &mut out, now)? {
                self.queue.push_front(item);
                break;
            }
        }
        self.publish(batch, &mut out, now);
        self.advance_commits(now, &mut out)?;
        Ok(out)
    }

    /// A snapshot needs nothing from the old database, so it can be installed while the applier is stalled.
    fn next_item(&mut self) -> Option<QueueItem> {
        let is_snapshot = matches!(self.queue.front(), Some(QueueItem::Install(_)));
        let may_go_on = !self.repair.is_paused() && (is_snapshot || !self.is_stalled());
        may_go_on.then(|| self.queue.pop_front()).flatten()
    }

    /// Applies one item. Returns it if it has to wait.
    fn apply_item(
        &mut self,
        item: QueueItem,
        batch: &mut effects::BatchResult,
        out: &mut ApplierOutput,
        now: Now,
    ) -> Result<Result<(), QueueItem>, ApplierError> {
        let entry = match item {
            QueueItem::Entry(entry) => entry,
            QueueItem::Install(snapshot) => {
                let is_installed = !self.commits.is_running() && self.install(&snapshot, batch, out, now)?;
                return Ok(if is_installed { Ok(()) } else { Err(QueueItem::Install(snapshot)) });
            }
        };
        if self.hashing.is_some() || self.state.pending().full {
            self.commits.commit_soon_if(self.state.pending().full);
            return Ok(Err(QueueItem::Entry(entry)));
        }
        if self.awaits_answer(&entry, out) {
            return Ok(Err(QueueItem::Entry(entry)));
        }
        let summary = summarize(&entry);
        if summary.may_hold_password
            && !self.commits.is_hashed(entry.index)
            && let Some(job) = HashJob::of(&entry)
        {
            self.commits.set_hashed(entry.index);
            self.hashing = Some(entry.index);
            out.hash = Some(job);
            return Ok(Err(QueueItem::Entry(entry)));
        }
        self.track_entry_version(&entry, summary);
        let is_own = self.options.ids.is_own(summary.id);
        let response_mode = if is_own { self.response_mode } else { ResponseMode::Discard };
        failpoint::hit!("beforeApplyOneConfChange", if entry.entry_type != proto::raftpb::EntryType::EntryNormal as i32);
        let applied = match self.state.apply_for(&entry, response_mode) {
            Err(error) if error.is_damage() => {
                self.queue.push_front(QueueItem::Entry(entry));
                self.stall(&error, out);
                return Ok(Ok(()));
            }
            outcome => outcome?,
        };
        batch.applied.tickets.extend(is_own.then_some(summary.id));
        v2::collect_watch_events(self.state.v2_tree(), &mut self.take_v2_events);
        self.observer.applied(&entry, &applied);
        self.commits.note_entry(entry.data.len());
        self.sweeps.step_size.note_entry(entry.data.len(), now.monotonic);
        self.route_effects(applied, batch, out, now);
        Ok(Ok(()))
    }

    /// Publishes the batch before it returns replies and events, so that a client can read its own write.
    fn publish(&mut self, batch: effects::BatchResult, out: &mut ApplierOutput, now: Now) {
        if batch.is_empty() {
            return;
        }
        out.events = self.state.publish();
        out.replies.extend(batch.replies);
        let view = self.state.reader().view();
        let (readable, index) = (view.applied_entry().index, self.state.applied().index);
        assert_eq!(readable, index, "replies would be sent before their entries are readable");
        if let Some(events) = &out.events {
            let (last, readable) = (events.last_revision(), view.revision());
            assert!(last <= readable, "watchers would get revision {last}, but readers only {readable}");
        }
        let mut applied = batch.applied;
        applied.index = index;
        applied.term = self.state.applied().term;
        fill_applied(&mut applied, &self.state, &view, batch.members_changed);
        applied.log_outdated = self.compact_v2_requests();
        applied.last_v2_index = self.last_v2_index;
        if out.events.is_some() || !applied.leases.is_empty() {
            self.commits.timer.note_write(now.monotonic);
        }
        out.driver.push(Event::Applied(applied));
        self.note_change(now.monotonic);
    }
}

/// Describes a newly opened state as the applier would report it, for a log that begins after `index` and `term`.
pub fn initial_report(state: &State, index: u64, term: u64) -> AppliedBatch {
    let mut applied = AppliedBatch { index, term, ..AppliedBatch::default() };
    let view = state.reader().view();
    fill_applied(&mut applied, state, &view, true);
    applied.leases = lease_changes(&view);
    applied
}

/// Fills in the parts of the state that the node needs.
fn fill_applied(applied: &mut AppliedBatch, state: &State, view: &state::StateView, with_members: bool) {
    let versions = view.versions();
    applied.cluster_version = versions.cluster;
    applied.downgrade_enabled = versions.downgrade.enabled();
    applied.downgrade_target = versions.downgrade.target;
    applied.revision = view.revision();
    applied.compact_revision = view.compact_revision();
    applied.has_alarm = !view.alarms().is_empty();
    applied.v2_ttl_keys = state.has_v2_ttl_keys();
    applied.has_v2_data = [KEYS_PREFIX, AUTH_PREFIX].iter().any(|prefix| !state.v2_view().is_empty_below(prefix));
    applied.auth_revision = view.auth().is_enabled().then(|| view.auth().revision());
    if with_members {
        applied.members = Some(Arc::new(view.members().to_proto()));
    }
}

/// The v2 tree in a snapshot.
type Json = Bytes;

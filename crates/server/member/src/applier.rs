//! The applier: it owns the state, applies entries, replies to clients, feeds the watch hubs, and starts commits and
//! compaction sweeps when they are due. It runs on its own thread; a few puts are applied by the thread that made them
//! durable.

use super::archiver::ArchiveFeed;
use super::inbox::Inbox;
use super::monitor::apply_observer;
use super::monitor::gauges::Gauges;
use super::replies::{PendingReplies, Reply};
use crate::snapshots::{SendSettings, SnapshotReader};
use ::peer::Transport;
use admission::holdings::LeaseOwners;
use admission::rules::SharedRules;
use auth::Guard;
use node::{
    AppliedBatch, Applier, ApplierOutput, ApplyBatch, CommitJob, CommitResult, Event, LearnerQuestion, Now, SnapshotTo,
    Ticket,
};
use proto::raftpb::Message;
use runtime::clock::Clock;
use runtime::combiner::{Next, Runner, Worker};
use runtime::fatal;
use state::auth::password::HashJob;
use state::members::{Member, Membership};
use state::{Effect, StateReader};
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;
use telemetry::logging::lines::{self, MemberLine};
use telemetry::metrics::Metrics;
use tokio::sync::watch;

/// An item of the applier's queue.
pub enum ApplierMessage {
    Batch {
        batch: ApplyBatch,
        /// Like [`ApplierMessage::Durable`], processed before the batch.
        durable: Option<u64>,
    },
    Durable {
        commit: u64,
    },
    /// The log has a durable record of the snapshot at this index.
    SnapshotRecorded(u64),
    Committed(CommitResult),
    /// Rewrites the backend file, then replies to the ticket.
    Defragment(Ticket),
    /// Replies to the ticket with the database as of the last applied entry.
    Snapshot(Ticket),
    /// The same for a member that repairs itself, with the snapshot that belongs to the database.
    Donate(Ticket),
    /// Runs a function between two batches.
    Call(Box<dyn FnOnce(&mut Applier) + Send>),
    /// Commits the state and sends it to the peer that this `MsgSnap` is for.
    SendSnapshot(Box<Message>),
    /// Adds or removes a watcher of the v2 tree.
    V2(super::v2::WatchCommand),
    /// A hashed password: the index of its entry, and the hash.
    Hashed(u64, String),
    /// The answer to the [`LearnerQuestion`] with this index.
    LearnerDecided {
        index: u64,
        is_admitted: bool,
    },
    /// Commits everything and ends.
    Stop,
}

/// Blocking work for the committer's thread.
pub enum Job {
    Commit(CommitJob),
    Hash(HashJob),
}

/// Where the applier's output goes.
pub struct ApplierLinks {
    pub inbox: Inbox,
    pub pending_replies: Arc<PendingReplies>,
    pub jobs: Sender<Job>,
    pub watchers: super::watch::feeds::Feeds,
    pub clock: Clock,
    pub metrics: Arc<Metrics>,
    pub gauges: Arc<Gauges>,
    pub reader: StateReader,
    pub member_id: u64,
    pub cluster_id: u64,
    pub transport: Transport,
    pub guard: Arc<Guard>,
    pub rules: Arc<SharedRules>,
    pub lease_owners: Arc<LeaseOwners>,
    /// The watchers of the v2 tree.
    pub v2: super::v2::V2Watchers,
    /// The members as last logged and passed to the transport.
    pub members: Arc<Membership>,
    /// The last report to the driver, except for the applied index.
    pub last_reported: AppliedBatch,
    pub sending: Arc<SendSettings>,
    pub archive: Option<ArchiveFeed>,
    pub learner_question: watch::Sender<Option<LearnerQuestion>>,
}

/// The worker of the applier's combiner. It ends after [`ApplierMessage::Stop`] and the last commit.
pub struct ApplierTask {
    applier: Applier,
    links: ApplierLinks,
    stopping: bool,
    pending_jobs: usize,
}

impl ApplierTask {
    pub fn new(applier: Applier, links: ApplierLinks) -> ApplierTask {
        ApplierTask { applier, links, stopping: false, pending_jobs: 0 }
    }

    fn take(&mut self, message: ApplierMessage, now: Now) {
        let Self { applier, links, stopping, pending_jobs } = self;
        if let ApplierMessage::Committed(_) | ApplierMessage::Hashed(..) = message {
            *pending_jobs -= 1;
        }
        let message = match message {
            ApplierMessage::V2(order) => {
                links.v2.take(order, applier, &links.pending_replies);
                return links.v2.deliver(applier);
            }
            // A commit must not begin after the last one.
            ApplierMessage::Call(_) | ApplierMessage::Donate(_) if *stopping => return,
            message => message,
        };
        *stopping |= matches!(message, ApplierMessage::Stop);
        let installs_snapshot = matches!(&message, ApplierMessage::Batch { batch, .. } if batch.snapshot.is_some());
        if let ApplierMessage::Batch { durable: Some(commit), .. } = message {
            let mut output = handle(applier, ApplierMessage::Durable { commit }, now);
            deliver_output(&mut output, links, pending_jobs);
        }
        links.gauges.set_installing(installs_snapshot);
        let mut output = handle(applier, message, now);
        links.gauges.set_installing(false);
        deliver_output(&mut output, links, pending_jobs);
        links.v2.deliver(applier);
    }

    fn wake(&mut self, now: Now) {
        if self.applier.next_wakeup() <= now.monotonic && !self.stopping {
            let output = self.applier.wake(now);
            let mut output =
                output.unwrap_or_else(|failure| runtime::fatal_on_disk("failed to keep the backend", &failure));
            deliver_output(&mut output, &mut self.links, &mut self.pending_jobs);
        }
    }
}

impl Worker<ApplierMessage> for ApplierTask {
    fn turn(&mut self, messages: &mut Vec<ApplierMessage>, runner: Runner) -> Next {
        for message in messages.drain(..) {
            self.take(message, self.links.clock.now());
        }
        // Timed work may take long. So it is left to the applier's own thread, and follows all entries that have waited.
        if runner == Runner::Owner {
            self.wake(self.links.clock.now());
        }
        // A stopping applier has no timed work.
        let at = if self.stopping { Duration::MAX } else { self.applier.next_wakeup() };
        Next { at, wants_lazy: false, has_ended: self.stopping && self.pending_jobs == 0 }
    }
}

fn handle(applier: &mut Applier, message: ApplierMessage, now: Now) -> ApplierOutput {
    let output = match message {
        ApplierMessage::Batch { batch, .. } => applier.apply(batch, now),
        ApplierMessage::Durable { commit } => applier.durable(commit, now),
        ApplierMessage::SnapshotRecorded(index) => applier.snapshot_recorded(index, now),
        ApplierMessage::Committed(done) => applier.committed(done, now),
        ApplierMessage::Defragment(ticket) => applier.defragment(ticket, now),
        ApplierMessage::Snapshot(ticket) => applier.snapshot(ticket, now),
        ApplierMessage::Donate(ticket) => applier.donate(ticket, now),
        ApplierMessage::Call(function) => {
            function(applier);
            applier.wake(now)
        }
        ApplierMessage::SendSnapshot(message) => applier.send_snapshot(*message, now),
        ApplierMessage::Hashed(index, text) => applier.hashed(index, text, now),
        ApplierMessage::LearnerDecided { index, is_admitted } => applier.learner_decided(index, is_admitted, now),
        ApplierMessage::Stop => applier.stop(now),
        // `take` has handled these.
        ApplierMessage::V2(_) => Ok(ApplierOutput::default()),
    };
    output.unwrap_or_else(|failure| runtime::fatal_on_disk("failed to apply", &failure))
}

/// Distributes an output. Events go to the hubs before the replies leave, so that a client with a reply finds its write
/// on every watch, whether it is open already or opened afterwards.
fn deliver_output(output: &mut ApplierOutput, links: &mut ApplierLinks, pending_jobs: &mut usize) {
    if output.skipped_effects {
        links.guard.replaced(&links.reader.view());
    }
    if output.installed {
        links
            .rules
            .load(links.reader.view().kv())
            .unwrap_or_else(|failure| runtime::fatal_on_disk("failed to read the limits", &failure));
        let view = links.reader.view();
        links.lease_owners.retain(|id| view.leases().get(id).is_some());
        members_changed(links);
        links.watchers.notify_installed();
    }
    for effect in output.effects.drain(..) {
        take_effect(&effect, links);
    }
    links.guard.settle(&links.reader.view());
    if let Some(archive) = links.archive.as_ref().filter(|_| !output.driver.is_empty()) {
        archive.note(&links.reader.view());
    }
    if let Some(events) = output.events.take() {
        links.rules.follow(&events.events);
        apply_observer::count_puts(&links.metrics, &events);
        links.watchers.feed(events);
    }
    // Queued before the replies leave: a client with a reply may ask the driver for the lease that the entry granted.
    let mut must_run_driver = false;
    for event in output.driver.drain(..) {
        if let Event::SnapshotSaved(record) = &event {
            lines::saved_snapshot(record.index);
        }
        let plain = match &event {
            Event::Applied(applied) => only_advances_index(applied, &mut links.last_reported),
            _ => false,
        };
        must_run_driver |= links.inbox.applied(event, plain);
    }
    if !output.replies.is_empty() {
        links
            .pending_replies
            .deliver(output.replies.drain(..).map(|(ticket, outcome)| (ticket, Reply::Applied(outcome))));
    }
    if must_run_driver {
        links.inbox.run_driver();
    }
    for ready in output.snapshots.drain(..) {
        match ready.to {
            SnapshotTo::Client(ticket) => match &links.archive {
                Some(archive) if archive.ticket == ticket => archive.deliver(ready.source),
                _ => links.pending_replies.deliver([(ticket, Reply::Snapshot(ready.source))]),
            },
            SnapshotTo::Repair(ticket, snapshot) => {
                links.pending_replies.deliver([(ticket, Reply::Donation(snapshot, ready.source))]);
            }
            SnapshotTo::Peer(message) => {
                let source = SnapshotReader::new(&ready.source, &links.gauges.pins, links.sending.clone());
                links.transport.send_snapshot(*message, Box::new(source));
            }
        }
    }
    if let Some(question) = output.question.take() {
        links.learner_question.send_replace(Some(question));
    }
    let commit = output.job.take().map(Job::Commit);
    let hash = output.hash.take().map(Job::Hash);
    for job in commit.into_iter().chain(hash) {
        *pending_jobs += 1;
        if links.jobs.send(job).is_err() {
            fatal("failed to commit the backend", &"the committer has ended");
        }
    }
}

/// Whether the report can wait for the driver's next turn, given the last one that could not.
fn only_advances_index(applied: &AppliedBatch, last_reported: &mut AppliedBatch) -> bool {
    let plain = applied.only_advances_index(last_reported);
    if !plain {
        *last_reported =
            AppliedBatch { tickets: Vec::new(), leases: Vec::new(), conf_changes: Vec::new(), ..applied.clone() };
    }
    plain
}

fn take_effect(effect: &Effect, links: &mut ApplierLinks) {
    match effect {
        Effect::ClusterVersionChanged { from, to } => {
            lines::cluster_version_set(links.member_id, links.cluster_id, *from, *to);
            lines::cluster_version_updated(*to);
        }
        Effect::MembersChanged => members_changed(links),
        Effect::TokenIssued { .. } | Effect::UserTokensDropped { .. } => {
            links.guard.take_effect(effect, links.reader.view().auth().revision());
        }
        Effect::AllTokensDropped => {
            let view = links.reader.view();
            links.guard.take_effect(effect, view.auth().revision());
            lines::authentication(view.auth().is_enabled());
        }
        _ => {}
    }
}

/// Passes the members to the transport and logs who was added, removed, promoted or updated.
fn members_changed(links: &mut ApplierLinks) {
    let now = links.reader.view().members().clone();
    links.transport.set_members(&now.to_proto());
    let before = std::mem::replace(&mut links.members, now.clone());
    let line = |member: &Member| MemberLine {
        cluster: links.cluster_id,
        local: links.member_id,
        member: member.id,
        peer_urls: &[],
        is_learner: member.is_learner,
    };
    for member in now.iter().filter(|member| before.get(member.id).is_none()) {
        lines::added_member(&MemberLine { peer_urls: &member.peer_urls, ..line(member) });
    }
    for member in before.iter().filter(|member| now.get(member.id).is_none()) {
        lines::removed_member(&MemberLine { peer_urls: &member.peer_urls, ..line(member) });
    }
    for (old, new) in now.iter().filter_map(|new| Some((before.get(new.id)?, new))) {
        if old.is_learner && !new.is_learner {
            lines::promoted_member(&line(new));
        }
        if old.peer_urls != new.peer_urls {
            lines::updated_member(&MemberLine { peer_urls: &new.peer_urls, ..line(new) });
        }
    }
}

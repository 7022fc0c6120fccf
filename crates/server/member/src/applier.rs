//! The applier: it owns the state, applies entries, replies to clients, feeds the watch hubs, and starts commits and
//! compaction sweeps when they are due. It runs on its own thread; a few puts are applied by the thread that made them
//! durable.

use super::archive_feed::ArchiveFeed;
use super::inbox::Inbox;
use super::monitor::apply_observer;
use super::monitor::gauges::Gauges;
use super::replies::{PendingReplies, Reply};
use crate::snapshots::{SendSettings, SnapshotReader};
use ::peer::Transport;
use admission::holdings::LeaseOwners;
use admission::rules::SharedRules;
use auth::Guard;
use node::loops::{ApplierLoop, ApplierMessage, Job};
use node::{Applier, ApplierOutput, Event, LearnerQuestion, Now, SnapshotTo};
use runtime::clock::Clock;
use runtime::combiner::{Next, Runner, Worker};
use runtime::fatal;
use state::members::{Member, Membership};
use state::{Effect, StateReader};
use std::sync::Arc;
use std::sync::mpsc::Sender;
use telemetry::logging::lines::{self, MemberLine};
use telemetry::metrics::Metrics;
use tokio::sync::watch;

/// An item of the applier's queue.
pub enum ApplierItem {
    Message(ApplierMessage),
    /// Adds or removes a watcher of the v2 tree.
    V2(super::v2::WatchCommand),
}

impl From<ApplierMessage> for ApplierItem {
    fn from(message: ApplierMessage) -> ApplierItem {
        ApplierItem::Message(message)
    }
}

/// Where the applier's output goes.
pub struct ApplierLinks {
    pub inbox: Inbox,
    pub pending_replies: Arc<PendingReplies>,
    pub jobs: Sender<Job>,
    pub watchers: watchers::feeds::Feeds,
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
    pub sending: Arc<SendSettings>,
    pub archive: Option<Box<dyn ArchiveFeed>>,
    pub learner_question: watch::Sender<Option<LearnerQuestion>>,
}

/// The worker of the applier's combiner. It ends after [`ApplierMessage::Stop`] and the last commit.
pub struct ApplierTask {
    applier: Applier,
    links: ApplierLinks,
    steps: ApplierLoop,
}

impl ApplierTask {
    pub fn new(applier: Applier, links: ApplierLinks) -> ApplierTask {
        ApplierTask { applier, links, steps: ApplierLoop::default() }
    }

    fn take(&mut self, item: ApplierItem, now: Now) {
        let Self { applier, links, steps } = self;
        match item {
            ApplierItem::V2(command) => links.v2.take(command, applier, &links.pending_replies),
            ApplierItem::Message(message) => {
                links
                    .gauges
                    .set_installing(matches!(&message, ApplierMessage::Batch(batch) if batch.snapshot.is_some()));
                let output = steps.take(applier, message, now);
                let mut output = output.unwrap_or_else(|failure| runtime::fatal_on_disk("failed to apply", &failure));
                links.gauges.set_installing(false);
                deliver_output(&mut output, links, steps);
            }
        }
        links.v2.deliver(applier);
    }

    fn wake(&mut self, now: Now) {
        match self.steps.wake(&mut self.applier, now) {
            Ok(Some(mut output)) => deliver_output(&mut output, &mut self.links, &mut self.steps),
            Ok(None) => {}
            Err(failure) => runtime::fatal_on_disk("failed to keep the backend", &failure),
        }
    }
}

impl Worker<ApplierItem> for ApplierTask {
    fn turn(&mut self, items: &mut Vec<ApplierItem>, runner: Runner) -> Next {
        for item in items.drain(..) {
            self.take(item, self.links.clock.now());
        }
        // Timed work may take long. So it is left to the applier's own thread, and follows all entries that have waited.
        if runner == Runner::Owner {
            self.wake(self.links.clock.now());
        }
        Next { at: self.steps.next_wakeup(&self.applier), wants_lazy: false, has_ended: self.steps.has_ended() }
    }
}

/// Distributes an output. Events go to the hubs before the replies leave, so that a client with a reply finds its write
/// on every watch, whether it is open already or opened afterwards.
fn deliver_output(output: &mut ApplierOutput, links: &mut ApplierLinks, steps: &mut ApplierLoop) {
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
    let view = links.reader.view();
    links.guard.settle(&view);
    links.watchers.note_compaction(view.kv());
    drop(view);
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
        let can_wait = !steps.is_urgent(&event);
        must_run_driver |= links.inbox.applied(event, can_wait);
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
                Some(archive) if archive.ticket() == ticket => archive.deliver(ready.source),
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
    for job in Job::take_from(output) {
        if links.jobs.send(job).is_err() {
            fatal("failed to commit the backend", &"the committer has ended");
        }
    }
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

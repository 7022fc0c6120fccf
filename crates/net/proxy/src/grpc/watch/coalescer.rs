//! Maps the watchers of one caller to watches on one stream to a member. Pure logic, without network or clock.
//!
//! Watchers of the same keys are in groups, and each group has one watch at the member. The position of a group is the
//! revision up to which it has delivered all events. Invariants:
//!
//! * A watcher receives every event from its `start_revision` on, once and in order. Its group's position is never beyond
//!   an event that it still needs.
//! * A new watcher has a group of its own, so that the member checks its request. A group joins the *host* of its keys once
//!   it is not behind it. Only a group that has caught up becomes the host, so no watcher waits for the history of another
//!   one, or fails with it.
//! * The stream never waits for a client. A watcher whose queue is full is paused, and catches up later in a new group.
//! * No watch starts in the future, because the member would then answer no progress request on the stream.
//!
//! etcd keeps events and progress responses in order, but its answers to creations may overtake them or fall behind. It also
//! drops progress requests. So a progress response counts for a watch that catches up only with a proof that the member had
//! the watch by then: see [`Coalescer::advance_groups`].

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use proto::errors::ClientError;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCancelRequest, WatchProgressRequest, WatchResponse};
use tokio::sync::Notify;
use tonic::Status;

use super::group::{GroupId, Stage, WatchGroup, WatchTarget, Watcher, WatcherId};
use super::queue::ResponseSender;

/// The stream of a client.
struct Client {
    responses: ResponseSender,
    group_ids: HashMap<i64, GroupId>,
    /// It may list groups that have ended.
    paused_ids: Vec<GroupId>,
    has_paused: Arc<Notify>,
}

/// Requests are made when the stream takes them, from what is known then.
enum Request {
    Create(GroupId),
    Cancel(GroupId),
    Progress,
}

/// What holds only for one stream to a member.
#[derive(Default)]
struct MemberStream {
    requests: VecDeque<Request>,
    /// A member answers creations in their order, and a refusal has no ID.
    unanswered_ids: VecDeque<GroupId>,
    /// The member has at least this revision.
    revision: i64,
    hosts: HashMap<WatchTarget, GroupId>,
    is_progress_queued: bool,
    /// The number of progress requests.
    progress_asked: u64,
    /// At least this many progress requests have been answered or dropped.
    progress_settled: u64,
}

#[derive(Default)]
pub struct Coalescer {
    clients: HashMap<u64, Client>,
    groups: HashMap<GroupId, WatchGroup>,
    last_id: GroupId,
    stream: MemberStream,
    /// The clients that have asked for progress, with the revision that they may know already.
    awaiting_progress: HashMap<u64, i64>,
    watchers: usize,
    /// Deliveries of events to additional watchers, after the first one.
    pub coalesced_events: usize,
}

/// The side of the clients.
impl Coalescer {
    /// `has_paused` is notified when the client needs [`Coalescer::resume`].
    pub fn add_client(&mut self, client: u64, responses: ResponseSender, has_paused: Arc<Notify>) {
        self.clients
            .insert(client, Client { responses, group_ids: HashMap::new(), paused_ids: Vec::new(), has_paused });
    }

    pub fn remove_client(&mut self, client: u64) {
        let watches: Vec<i64> = self.clients.get(&client).iter().flat_map(|it| it.group_ids.keys()).copied().collect();
        watches.into_iter().for_each(|watch| drop(self.remove_watcher(WatcherId { client, watch })));
        self.clients.remove(&client);
        self.awaiting_progress.remove(&client);
    }

    pub fn has_watcher(&self, id: WatcherId) -> bool {
        self.clients.get(&id.client).is_some_and(|client| client.group_ids.contains_key(&id.watch))
    }

    pub fn add_watcher(&mut self, target: WatchTarget, id: WatcherId, watcher: Watcher) {
        let position = (watcher.start_revision != 0).then(|| watcher.start_revision.saturating_sub(1));
        self.watchers += 1;
        self.open(WatchGroup::new(target, HashMap::from([(id, watcher)]), position));
    }

    pub fn remove_watcher(&mut self, id: WatcherId) -> Option<Watcher> {
        let group_id = self.clients.get_mut(&id.client)?.group_ids.remove(&id.watch)?;
        let group = self.groups.get_mut(&group_id)?;
        let watcher = group.watchers.remove(&id);
        self.watchers -= 1;
        if group.watchers.is_empty() {
            self.close(group_id);
        }
        watcher
    }

    /// Lets the paused watchers of a client catch up.
    pub fn resume(&mut self, client: u64) {
        let paused_ids = self.clients.get_mut(&client).map(|client| std::mem::take(&mut client.paused_ids));
        paused_ids.into_iter().flatten().for_each(|id| self.reopen(id));
    }

    /// As at a member, there is no response until all watches of the client have reached `min_revision`.
    pub fn request_progress(&mut self, client: u64, min_revision: i64) {
        self.awaiting_progress.insert(client, min_revision);
        self.poll_progress();
    }

    /// The number of watchers that use the watch of another one.
    pub fn coalesced_watchers(&self) -> usize {
        self.watchers - self.groups.len()
    }
}

/// The side of the member.
impl Coalescer {
    pub fn has_requests(&self) -> bool {
        !self.stream.requests.is_empty()
    }

    pub fn has_watchers(&self) -> bool {
        self.watchers > 0
    }

    /// The queue of a client that has watchers, and whether it is the only client.
    pub fn any_client(&self) -> Option<(&ResponseSender, bool)> {
        let client = self.clients.values().find(|client| !client.group_ids.is_empty())?;
        Some((&client.responses, self.clients.len() == 1))
    }

    /// Whether a progress request must be repeated. A member ignores one while a watch on the stream catches up.
    pub fn awaits_progress(&self) -> bool {
        self.awaiting_progress.keys().any(|id| self.clients[id].paused_ids.is_empty())
    }

    pub fn poll_progress(&mut self) {
        if self.has_watchers() && !std::mem::replace(&mut self.stream.is_progress_queued, true) {
            self.stream.requests.push_back(Request::Progress);
        }
    }

    pub fn next_request(&mut self) -> Option<RequestUnion> {
        let stream = &mut self.stream;
        loop {
            match stream.requests.pop_front()? {
                Request::Create(id) => {
                    let Some(group) = self.groups.get_mut(&id) else { continue };
                    stream.unanswered_ids.push_back(id);
                    group.progress_asked_before = stream.progress_asked;
                    return Some(RequestUnion::CreateRequest(group.create_request(id, stream.revision)));
                }
                Request::Cancel(watch_id) => return Some(RequestUnion::CancelRequest(WatchCancelRequest { watch_id })),
                Request::Progress => {
                    stream.is_progress_queued = false;
                    stream.progress_asked += 1;
                    return Some(RequestUnion::ProgressRequest(WatchProgressRequest {}));
                }
            }
        }
    }

    /// `newest` is the latest revision that clients can know.
    pub fn handle(&mut self, response: WatchResponse, newest: i64) {
        let revision = response.header.map_or(0, |header| header.revision);
        self.stream.revision = self.stream.revision.max(revision);
        let id = if response.created { self.stream.unanswered_ids.pop_front() } else { Some(response.watch_id) };
        if !response.created && !response.canceled && response.watch_id < 0 {
            return self.stream_progressed(&response, newest);
        }
        // Responses for a canceled watch may still be on their way.
        let Some((id, group)) = id.and_then(|id| Some((id, self.groups.get_mut(&id)?))) else { return };
        if response.canceled {
            self.ended(id, &response);
        } else if response.created {
            if group.created(&response) { self.join_host(id) } else { self.reopen(id) }
        } else if response.events.is_empty() && !response.fragment {
            group.notify_progress(&response);
            self.join_host(id);
        } else if let Some(response) = group.assembler.push(response) {
            // No answer to an earlier progress request follows the events of a watch.
            self.stream.progress_settled = self.stream.progress_settled.max(group.progress_asked_before);
            let delivery = group.deliver(&response);
            self.coalesced_events += response.events.len() * delivery.reached.saturating_sub(1);
            delivery.overflowed.into_iter().for_each(|(watcher_id, position)| self.pause(watcher_id, position));
            self.join_host(id);
        }
    }

    /// The size of the events of a watch that wait for the rest of their revision.
    pub fn buffered_bytes(&self, id: GroupId) -> usize {
        self.groups.get(&id).map_or(0, |group| group.assembler.buffered_bytes())
    }

    /// Prepares for a new stream, on which each group continues at its position.
    pub fn disconnected(&mut self) {
        self.stream = MemberStream::default();
        let mut ids: Vec<GroupId> = self.groups.keys().copied().collect();
        ids.sort_unstable();
        for id in ids {
            let Some(group) = self.groups.get_mut(&id).filter(|group| group.stage != Stage::Paused) else { continue };
            group.stage = Stage::Queued;
            self.reopen(id);
        }
    }

    /// Ends the client whose creation of a watch the member has not answered, since that may have broken the stream.
    /// Returns whether there was one.
    pub fn fail_creator(&mut self, status: &Status) -> bool {
        let group = self.stream.unanswered_ids.front().and_then(|id| self.groups.get(id));
        let watcher_ids: Vec<WatcherId> = group.iter().flat_map(|group| group.watchers.keys()).copied().collect();
        self.fail(watcher_ids, status);
        !self.stream.unanswered_ids.is_empty()
    }

    /// Ends the streams of all clients that have watchers.
    pub fn fail_all(&mut self, status: &Status) {
        self.fail(self.groups.values().flat_map(|group| group.watchers.keys()).copied().collect(), status);
    }
}

impl Coalescer {
    fn insert(&mut self, group: WatchGroup) -> GroupId {
        self.last_id += 1;
        self.assign(group.watchers.keys(), self.last_id);
        self.groups.insert(self.last_id, group);
        self.last_id
    }

    fn assign<'a>(&mut self, watcher_ids: impl Iterator<Item = &'a WatcherId>, id: GroupId) {
        for WatcherId { client, watch } in watcher_ids {
            if let Some(client) = self.clients.get_mut(client) {
                client.group_ids.insert(*watch, id);
            }
        }
    }

    fn open(&mut self, group: WatchGroup) {
        let id = self.insert(group);
        self.stream.requests.push_back(Request::Create(id));
    }

    fn close(&mut self, id: GroupId) -> Option<WatchGroup> {
        let group = self.groups.remove(&id)?;
        if self.stream.hosts.get(&group.target) == Some(&id) {
            self.stream.hosts.remove(&group.target);
        }
        if !matches!(group.stage, Stage::Paused | Stage::Queued) {
            self.stream.requests.push_back(Request::Cancel(id));
        }
        Some(group)
    }

    /// The new watch has a new ID, so that nothing of the old one is taken for its own.
    fn reopen(&mut self, id: GroupId) {
        if let Some(WatchGroup { target, watchers, position, .. }) = self.close(id) {
            self.open(WatchGroup::new(target, watchers, position));
        }
    }

    fn pause(&mut self, id: WatcherId, position: Option<i64>) {
        let group_id = self.clients.get(&id.client).and_then(|client| client.group_ids.get(&id.watch));
        let target = group_id.map(|group_id| self.groups[group_id].target.clone());
        let Some((target, watcher)) = target.zip(self.remove_watcher(id)) else { return };
        let position = position.max(Some(watcher.start_revision.saturating_sub(1)));
        let group = WatchGroup::new(target, HashMap::from([(id, watcher)]), position);
        self.watchers += 1;
        let paused_id = self.insert(WatchGroup { stage: Stage::Paused, ..group });
        self.clients.entry(id.client).and_modify(|client| {
            client.paused_ids.push(paused_id);
            client.has_paused.notify_one();
        });
    }

    fn join_host(&mut self, id: GroupId) {
        let Some(group) = self.groups.get(&id) else { return };
        let Some(&host_id) = self.stream.hosts.get(&group.target) else {
            self.stream.hosts.extend((group.stage == Stage::CaughtUp).then(|| (group.target.clone(), id)));
            return;
        };
        if host_id == id || group.position < self.groups[&host_id].position {
            return;
        }
        let Some(mut group) = self.close(id) else { return };
        group.skip_delivered();
        self.assign(group.watchers.keys(), host_id);
        self.groups.entry(host_id).and_modify(|host| host.watchers.extend(group.watchers));
    }

    /// The member has refused or ended a watch. Watchers that need no compacted revision go on.
    fn ended(&mut self, id: GroupId, response: &WatchResponse) {
        let group = &self.groups[&id];
        let position = group.position;
        let goes_on = |watcher: &Watcher| {
            !response.created && response.compact_revision > 0 && watcher.start_revision >= response.compact_revision
        };
        let ending = group.watchers.iter().filter(|(_, watcher)| !goes_on(watcher));
        let ending: Vec<_> = ending.map(|(id, watcher)| (*id, watcher.pending_create.is_some())).collect();
        let lacks_token = matches!(
            ClientError::from_cancel_reason(&response.cancel_reason),
            Some(ClientError::InvalidAuthToken | ClientError::AuthOldRevision | ClientError::UserEmpty)
        );
        for (watcher_id, is_new) in ending {
            if is_new {
                let pending_create = self.remove_watcher(watcher_id).and_then(|watcher| watcher.pending_create);
                pending_create
                    .into_iter()
                    .for_each(|it| it.respond(Ok(WatchResponse { watch_id: -1, ..response.clone() })));
            } else if response.created && lacks_token {
                // For example after a restart of the member. The client will connect with a new token.
                let status = Status::unavailable("the watch was interrupted and its token is no longer valid");
                self.fail(vec![watcher_id], &status);
            } else if let Some(place) = self.clients[&watcher_id.client].responses.try_reserve() {
                place.send(Ok(WatchResponse { watch_id: watcher_id.watch, created: false, ..response.clone() }));
                self.remove_watcher(watcher_id);
            } else {
                // The member will end it again when its client can be told.
                self.pause(watcher_id, position);
            }
        }
        if let Some(group) = self.groups.get_mut(&id) {
            group.position = position.max(group.watchers.values().map(|watcher| watcher.start_revision - 1).min());
            self.reopen(id);
        }
    }

    fn fail(&mut self, watcher_ids: Vec<WatcherId>, status: &Status) {
        let mut failed_clients = std::collections::HashSet::new();
        for id in watcher_ids {
            let Some(watcher) = self.remove_watcher(id) else { continue };
            match watcher.pending_create {
                Some(pending_create) => pending_create.respond(Err(status.clone())),
                None if failed_clients.insert(id.client) => watcher.responses.close(status.clone()),
                None => {}
            }
        }
    }

    /// The member has sent all events up to this revision, for the watches that it had when it was asked. Groups of quiet keys
    /// need that position to resume after a compaction.
    fn advance_groups(&mut self, revision: i64) {
        // The response is younger than every watch that was created at a lower revision.
        let is_older = |it: &&WatchGroup| matches!(it.stage, Stage::CatchingUp { created_at } if created_at < revision);
        let passed = self.groups.values().filter(is_older).map(|group| group.progress_asked_before);
        self.stream.progress_settled = passed.fold(self.stream.progress_settled, u64::max) + 1;
        let mut advanced_ids = Vec::new();
        let mut lacks_proof = false;
        for (id, group) in &mut self.groups {
            match group.stage {
                Stage::Paused | Stage::Queued | Stage::Requested { .. } => {}
                Stage::CatchingUp { .. } if group.progress_asked_before >= self.stream.progress_settled => {
                    lacks_proof = true;
                }
                // A response that is older than a watch that has caught up is not beyond its position.
                Stage::CatchingUp { .. } | Stage::CaughtUp => {
                    group.caught_up(revision);
                    advanced_ids.push(*id);
                }
            }
        }
        if advanced_ids.len() > self.stream.hosts.len() {
            advanced_ids.sort_unstable();
            advanced_ids.into_iter().for_each(|id| self.join_host(id));
        }
        // If nobody writes, the proof is that there are more responses than earlier requests.
        if lacks_proof {
            self.poll_progress();
        }
    }

    /// Passes a progress response on to the clients that wait for one, if it holds for all of their watches.
    fn stream_progressed(&mut self, response: &WatchResponse, newest: i64) {
        let revision = response.header.map_or(0, |header| header.revision);
        self.advance_groups(revision);
        for (id, min_revision) in std::mem::take(&mut self.awaiting_progress) {
            let client = &self.clients[&id];
            let group_ids: Vec<GroupId> = client.group_ids.values().copied().collect();
            let is_covered =
                |id: &GroupId| self.groups[id].stage == Stage::CaughtUp && self.groups[id].position == Some(revision);
            let has_reached = revision >= min_revision.min(newest) && group_ids.iter().all(is_covered);
            let Some(place) = has_reached.then(|| client.responses.try_reserve()).flatten() else {
                self.awaiting_progress.insert(id, min_revision);
                continue;
            };
            // A client would resume a watch of the future too early.
            let has_begun = |(watch, group_id): (&i64, &GroupId)| {
                self.groups[group_id].watchers[&WatcherId { client: id, watch: *watch }].start_revision <= revision + 1
            };
            if !group_ids.is_empty() && client.group_ids.iter().all(has_begun) {
                place.send(Ok(response.clone()));
            }
        }
    }
}

#[cfg(test)]
mod tests;

//! Assigns watchers to shared watches in the cluster. Pure logic, without network or clock.
//!
//! Watchers with the same [`WatchTarget`] (the same keys and caller) are in groups, and each group has one watch at a
//! member. The position of a group is the last revision whose events it has delivered. Invariants:
//!
//! * A watcher receives every event from its `start_revision` on, once and in order: its group delivers all events
//!   after the group's position, and omits those before `start_revision` for this watcher.
//! * So a watcher that is ahead of a group can join it, and raises its `start_revision` to skip the events that it
//!   already has. Of the groups that have caught up with the current revision, the one with the lowest position takes
//!   in the others, until one is left.
//! * A slow client delays no other: if its queue is full, it leaves its group and gets a watch of its own. This starts
//!   at the first event that the client has missed, and continues as the client reads. After it has caught up, it joins
//!   the others again.

use std::collections::{BTreeMap, HashMap, HashSet};

use memory_budget::Account;
use proto::etcdserverpb::{ResponseHeader, WatchResponse};
use proto::mvccpb::Event;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tonic::Status;

use super::group::{CoalescedWatcher, GroupId, WatchGroup, WatchTarget, WatcherId};
use super::queue::ResponseSender;

/// A watch that lags by at most this number of revisions counts as synced, because a member sends these events at once.
const SYNCED_LAG_MAX: i64 = 1000;

/// A client's request for the progress of all its watches.
struct PendingProgress {
    responses: ResponseSender,
    waiting: HashSet<i64>,
    /// The client may know this revision, so the response must not have an older one.
    min_revision: i64,
    lowest_revision: i64,
}

/// The result of delivering events.
pub enum EventsOutcome {
    /// The events were delivered. These groups are new and need a watch.
    Delivered(Vec<(GroupId, mpsc::Receiver<()>)>),
    /// The queue of the only watcher is full. The events must be delivered again when it has space.
    Full(ResponseSender),
    /// The group no longer exists.
    UnknownGroup,
}

#[derive(Default)]
pub struct Coalescer {
    groups: BTreeMap<GroupId, WatchGroup>,
    groups_by_target: HashMap<WatchTarget, Vec<GroupId>>,
    pending: HashMap<u64, PendingProgress>,
    next_group: GroupId,
    compacted: i64,
    watchers: usize,
    /// Deliveries of events to additional watchers, after the first one.
    pub coalesced_events: usize,
}

impl Coalescer {
    /// The number of watchers that use the watch of another one.
    pub fn coalesced_watchers(&self) -> usize {
        self.watchers - self.groups.len()
    }

    pub fn set_task(&mut self, id: GroupId, task: AbortHandle) {
        match self.groups.get_mut(&id) {
            Some(group) => group.task = Some(task),
            // All watchers have left before the task was set.
            None => task.abort(),
        }
    }

    /// Adds a watcher in a group of its own. After a member has created the watch, the group can be merged with others.
    pub fn add_watcher(
        &mut self,
        target: WatchTarget,
        watcher_id: WatcherId,
        watcher: CoalescedWatcher,
    ) -> (GroupId, mpsc::Receiver<()>) {
        let position = watcher.start_revision.saturating_sub(1);
        let added = self.add_group(target, watcher_id, watcher, position, false);
        // A pending progress request of the client also covers this watch.
        if let Some(pending) = self.pending.get_mut(&watcher_id.stream) {
            pending.waiting.insert(watcher_id.watch);
            self.groups[&added.0].request_progress();
        }
        added
    }

    fn add_group(
        &mut self,
        target: WatchTarget,
        watcher_id: WatcherId,
        watcher: CoalescedWatcher,
        position: i64,
        is_slow: bool,
    ) -> (GroupId, mpsc::Receiver<()>) {
        let (progress_requests, receiver) = mpsc::channel(1);
        let id = self.next_group;
        self.next_group += 1;
        self.watchers += 1;
        self.groups_by_target.entry(target.clone()).or_default().push(id);
        let group = WatchGroup {
            target,
            watchers: HashMap::from([(watcher_id, watcher)]),
            delivered_revision: position,
            progress_revision: position,
            is_created: false,
            is_synced: false,
            is_start_available: false,
            is_slow,
            progress_requests,
            task: None,
        };
        self.groups.insert(id, group);
        (id, receiver)
    }

    /// The target and the start revision for a request to a member; 0 is the current revision. `None` if the group no
    /// longer exists.
    pub fn next_request(&self, id: GroupId) -> Option<(WatchTarget, i64)> {
        let group = self.groups.get(&id)?;
        Some((group.target.clone(), group.progress_revision.max(group.delivered_revision).saturating_add(1)))
    }

    /// The account that pays for the group's responses while they arrive, and whether others wait for them too.
    pub fn payer(&self, id: GroupId) -> Option<(&Account, bool)> {
        let watchers = &self.groups.get(&id)?.watchers;
        Some((watchers.values().next()?.responses.account(), watchers.len() > 1))
    }

    /// The group waits for its only watcher, so no other may join it.
    pub fn set_slow(&mut self, id: GroupId) {
        self.groups.entry(id).and_modify(|group| group.is_slow = true);
    }

    /// Handles the response to a create request, also after a broken watch was opened again.
    pub fn watch_created(&mut self, id: GroupId, response: &WatchResponse) {
        let header = response.header.unwrap_or_default();
        let Some(group) = self.groups.get_mut(&id) else { return };
        let from_now_on = group.delivered_revision < 0;
        if from_now_on {
            (group.delivered_revision, group.progress_revision) = (header.revision, header.revision);
        }
        group.is_start_available |= from_now_on || group.delivered_revision >= header.revision;
        group.is_synced =
            group.progress_revision.max(group.delivered_revision).saturating_add(SYNCED_LAG_MAX) >= header.revision;
        group.is_created = true;
        for (watcher_id, watcher) in &mut group.watchers {
            let Some(pending_create) = watcher.pending_create.take() else { continue };
            if watcher.start_revision == 0 {
                watcher.start_revision = header.revision + 1;
            }
            let created_response = WatchResponse {
                header: Some(header),
                watch_id: watcher_id.watch,
                created: true,
                ..WatchResponse::default()
            };
            pending_create.respond(Ok(created_response));
        }
        let target = group.target.clone();
        self.merge_groups(&target);
    }

    /// Handles the refusal of a new watch.
    pub fn watch_rejected(&mut self, id: GroupId, response: &WatchResponse) {
        let Some(group) = self.remove_group(id) else { return };
        for (watcher_id, watcher) in group.watchers {
            remove_pending(&mut self.pending, watcher_id);
            if let Some(pending_create) = watcher.pending_create {
                pending_create.respond(Ok(WatchResponse { watch_id: -1, ..response.clone() }));
            }
        }
    }

    /// Whether all watchers of a group have received the response to their create request.
    pub fn is_established(&self, id: GroupId) -> bool {
        self.groups
            .get(&id)
            .is_some_and(|group| group.watchers.values().all(|watcher| watcher.pending_create.is_none()))
    }

    /// Delivers events to the watchers of a group.
    pub fn deliver_events(&mut self, id: GroupId, response: &WatchResponse) -> EventsOutcome {
        let revision = |event: &Event| event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
        let (Some(group), Some(first), Some(last)) =
            (self.groups.get_mut(&id), response.events.first(), response.events.last())
        else {
            return if self.groups.contains_key(&id) {
                EventsOutcome::Delivered(Vec::new())
            } else {
                EventsOutcome::UnknownGroup
            };
        };
        let delivery = match group.deliver(response) {
            Ok(delivery) => delivery,
            Err(responses) => {
                group.is_slow = true;
                return EventsOutcome::Full(responses);
            }
        };
        let (first, last) = (revision(first), revision(last));
        group.delivered_revision = group.delivered_revision.max(last);
        group.is_start_available = true;
        group.is_synced |=
            group.delivered_revision + SYNCED_LAG_MAX >= response.header.map_or(i64::MAX, |header| header.revision);
        let target = group.target.clone();
        if self.groups_by_target.get(&target).is_some_and(|groups| groups.len() == 1) && group.can_merge() {
            group.is_slow = false;
        }
        self.coalesced_events += response.events.len() * delivery.reached.saturating_sub(1);
        let mut new = Vec::new();
        for watcher_id in delivery.overflowed {
            if let Some(mut watcher) = self.groups.get_mut(&id).and_then(|group| group.watchers.remove(&watcher_id)) {
                self.watchers -= 1;
                watcher.start_revision = watcher.start_revision.max(first);
                let position = watcher.start_revision - 1;
                new.push(self.add_group(target.clone(), watcher_id, watcher, position, true));
            }
        }
        if self.groups.get(&id).is_some_and(|group| group.watchers.is_empty()) {
            self.remove_group(id);
        }
        self.merge_groups(&target);
        EventsOutcome::Delivered(new)
    }

    /// Handles a progress notification: the member has sent all events up to its revision. `newest` is the latest
    /// revision that clients can know. Returns whether progress must be requested again, because the member lags.
    pub fn watch_progress(&mut self, id: GroupId, response: &WatchResponse, newest: i64) -> bool {
        let Some(group) = self.groups.get_mut(&id) else { return false };
        let header = response.header.unwrap_or_default();
        group.progress_revision = group.progress_revision.max(header.revision);
        (group.is_synced, group.is_start_available) = (true, true);
        if response.watch_id >= 0 {
            for (watcher_id, watcher) in &group.watchers {
                if watcher.progress_notify && watcher.start_revision <= header.revision + 1 {
                    let notification = WatchResponse { watch_id: watcher_id.watch, ..response.clone() };
                    // If the queue is full, the client doesn't need the notification, because it has events to read.
                    if let Some(place) = watcher.responses.try_reserve() {
                        place.send(Ok(notification));
                    }
                }
            }
        }
        let mut must_repeat = false;
        let mut done = Vec::new();
        for (stream, pending) in &mut self.pending {
            let is_in_group = |watch: &i64| group.watchers.contains_key(&WatcherId { stream: *stream, watch: *watch });
            if header.revision < pending.min_revision.min(newest) {
                must_repeat |= pending.waiting.iter().any(is_in_group);
                continue;
            }
            let before = pending.waiting.len();
            pending.waiting.retain(|watch| !is_in_group(watch));
            if pending.waiting.len() < before {
                pending.lowest_revision = pending.lowest_revision.min(header.revision);
            }
            if pending.waiting.is_empty() {
                done.push(*stream);
            }
        }
        done.into_iter().for_each(|stream| self.send_progress(stream, &header));
        let target = self.groups.get(&id).map(|group| group.target.clone());
        target.iter().for_each(|target| self.merge_groups(target));
        must_repeat
    }

    fn send_progress(&mut self, stream: u64, header: &ResponseHeader) {
        let Some(pending) = self.pending.remove(&stream) else { return };
        let header = ResponseHeader { revision: pending.lowest_revision.min(header.revision), ..*header };
        let notification = WatchResponse { header: Some(header), watch_id: -1, ..WatchResponse::default() };
        if let Some(place) = pending.responses.try_reserve() {
            place.send(Ok(notification));
        }
    }

    /// Handles a client's request for the progress of its watches. As with a single member, there is no response until
    /// all of them have caught up.
    pub fn request_progress(
        &mut self,
        responses: &ResponseSender,
        watchers_of_client: &[(WatcherId, WatchTarget)],
        min_revision: i64,
    ) {
        let Some((WatcherId { stream, .. }, _)) = watchers_of_client.first() else { return };
        // Watches that a member has ended have no group.
        let found: Vec<(i64, GroupId)> = watchers_of_client
            .iter()
            .filter_map(|(watcher_id, target)| Some((watcher_id.watch, self.group_of(target, *watcher_id)?)))
            .collect();
        let waiting: HashSet<i64> = found.iter().map(|(watch, _)| *watch).collect();
        if !waiting.is_empty() {
            self.pending.insert(
                *stream,
                PendingProgress { responses: responses.clone(), waiting, min_revision, lowest_revision: i64::MAX },
            );
            found.iter().for_each(|(_, id)| self.groups[id].request_progress());
        }
    }

    fn group_of(&self, target: &WatchTarget, watcher_id: WatcherId) -> Option<GroupId> {
        let groups = self.groups_by_target.get(target)?;
        groups
            .iter()
            .copied()
            .find(|id| self.groups.get(id).is_some_and(|group| group.watchers.contains_key(&watcher_id)))
    }

    /// Handles the end of a watch at a member. Watchers that don't need the compacted revisions remain. Returns whether
    /// there are any, so that the watch must be opened again.
    pub fn watch_canceled(&mut self, id: GroupId, response: &WatchResponse) -> bool {
        let Some(group) = self.groups.get_mut(&id) else { return false };
        self.compacted = self.compacted.max(response.compact_revision);
        let can_continue = |watcher: &CoalescedWatcher| {
            response.compact_revision > 0 && watcher.start_revision >= response.compact_revision
        };
        let mut ended = Vec::new();
        for (watcher_id, watcher) in &group.watchers {
            if !can_continue(watcher) {
                ended.push((*watcher_id, watcher.responses.clone()));
            }
        }
        for (watcher_id, responses) in ended {
            let end = WatchResponse { watch_id: watcher_id.watch, canceled: true, created: false, ..response.clone() };
            group.watchers.remove(&watcher_id);
            self.watchers -= 1;
            remove_pending(&mut self.pending, watcher_id);
            match responses.try_reserve() {
                Some(place) => place.send(Ok(end)),
                // The client must learn of the end. If its queue is full, the whole stream ends, and the client opens
                // its watches again.
                None => {
                    responses
                        .close(Status::unavailable("the watch was canceled while the queue of its client was full"));
                }
            }
        }
        if group.watchers.is_empty() {
            self.remove_group(id);
            return false;
        }
        group.progress_revision =
            group.watchers.values().map(|watcher| watcher.start_revision).min().unwrap_or(0).saturating_sub(1);
        true
    }

    /// Ends the streams of all watchers of a group.
    pub fn fail_group(&mut self, id: GroupId, status: &Status) {
        let Some(group) = self.remove_group(id) else { return };
        for watcher in group.watchers.into_values() {
            match watcher.pending_create {
                Some(pending_create) => pending_create.respond(Err(status.clone())),
                None => watcher.responses.close(status.clone()),
            }
        }
    }

    /// Removes a watcher whose client has canceled the watch or is gone. Also removes the group if it is then empty.
    /// Returns whether the watcher existed.
    pub fn remove_watcher(&mut self, target: &WatchTarget, watcher_id: WatcherId) -> bool {
        remove_pending(&mut self.pending, watcher_id);
        let Some(id) = self.group_of(target, watcher_id) else { return false };
        let Some(group) = self.groups.get_mut(&id) else { return false };
        group.watchers.remove(&watcher_id);
        self.watchers -= 1;
        if group.watchers.is_empty() {
            self.remove_group(id);
        }
        true
    }

    /// Records that revisions up to this one may be compacted.
    pub fn set_compacted(&mut self, revision: i64) {
        self.compacted = self.compacted.max(revision);
    }

    fn remove_group(&mut self, id: GroupId) -> Option<WatchGroup> {
        let group = self.groups.remove(&id)?;
        self.watchers -= group.watchers.len();
        if let Some(groups) = self.groups_by_target.get_mut(&group.target) {
            groups.retain(|other| *other != id);
            if groups.is_empty() {
                self.groups_by_target.remove(&group.target);
            }
        }
        if let Some(task) = &group.task {
            task.abort();
        }
        Some(group)
    }

    /// Merges the groups of a target as far as possible.
    fn merge_groups(&mut self, target: &WatchTarget) {
        let Some(ids) = self.groups_by_target.get(target).filter(|ids| ids.len() > 1) else { return };
        let ids = ids.clone();
        let group = |id: &GroupId| &self.groups[id];
        let ready = ids.iter().copied().filter(|id| {
            group(id).is_created
                && (group(id).is_start_available || group(id).delivered_revision.saturating_add(1) >= self.compacted)
        });
        let ready: Vec<GroupId> = ready.collect();
        let lowest = ready
            .iter()
            .copied()
            .filter(|id| group(id).is_synced && !group(id).is_slow)
            .min_by_key(|id| group(id).delivered_revision);
        let mut merges = Vec::new();
        for (at, id) in ready.iter().copied().enumerate() {
            let own = group(&id);
            let at_same_position = || {
                ready[..at]
                    .iter()
                    .copied()
                    .find(|other| !group(other).is_slow && group(other).delivered_revision == own.delivered_revision)
            };
            let host = lowest
                .filter(|host| own.delivered_revision >= group(host).delivered_revision)
                .or_else(at_same_position);
            if let Some(host) = host.filter(|host| *host != id && own.can_merge()) {
                merges.push((id, host));
            }
        }
        for (id, host) in merges {
            self.merge(id, host);
        }
    }

    fn merge(&mut self, id: GroupId, host: GroupId) {
        // The host may itself have been merged into another group.
        if !self.groups.contains_key(&host) {
            return;
        }
        let Some(mut group) = self.remove_group(id) else { return };
        let Some(host) = self.groups.get_mut(&host) else { return };
        self.watchers += group.watchers.len();
        for (watcher_id, mut watcher) in group.watchers.drain() {
            watcher.start_revision = watcher.start_revision.max(group.delivered_revision + 1);
            host.watchers.insert(watcher_id, watcher);
        }
        if !self.pending.is_empty() {
            host.request_progress();
        }
    }
}

/// Removes a watch from the pending progress request of its client.
fn remove_pending(pending: &mut HashMap<u64, PendingProgress>, watcher_id: WatcherId) {
    let Some(progress) = pending.get_mut(&watcher_id.stream) else { return };
    progress.waiting.remove(&watcher_id.watch);
    if progress.waiting.is_empty() {
        pending.remove(&watcher_id.stream);
    }
}

#[cfg(test)]
mod tests;

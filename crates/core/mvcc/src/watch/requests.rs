//! Client requests on a stream: creating and cancelling watchers, and requesting progress.
//!
//! Each call gets the currently published revision, because the hub may not have received the newest batches yet.

use proto::errors::{ClientError, watch_reason};
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest};

use super::hub::{Hub, StreamId};
use super::response::{ResponseKind, StreamResponse};
use super::stream::WatchEntry;
use super::watcher::{Phase, Watcher};
use super::watcher_index::WatchTarget;

/// The id in responses that belong to no watcher.
const NO_WATCHER: i64 = -1;

impl Hub {
    /// Executes a request that passed the permission check. Ignores unknown kinds.
    pub fn request(&mut self, stream: StreamId, request: &WatchRequest, published: i64) {
        match &request.request_union {
            Some(RequestUnion::CreateRequest(create)) => self.create(stream, create, published),
            Some(RequestUnion::CancelRequest(cancel)) => self.cancel(stream, cancel.watch_id, published),
            Some(RequestUnion::ProgressRequest(_)) => self.request_progress(stream, published),
            None => {}
        }
    }

    /// Creates a watcher, or responds with the reason why not.
    pub fn create(&mut self, stream: StreamId, request: &WatchCreateRequest, published: i64) {
        match self.try_create(stream, request, published) {
            Ok((id, revision)) => {
                let mut output = StreamResponse::control(ResponseKind::Created, id, revision);
                output.head.created = true;
                self.push(stream, output);
                self.end_if_started_too_early(stream, id, request.start_revision);
            }
            Err(reason) => self.refuse(stream, reason, published),
        }
    }

    /// Only watchers that are older than a compaction may use its history. Otherwise it would be left to chance whether a
    /// new one is cancelled.
    fn end_if_started_too_early(&mut self, stream: StreamId, watch_id: i64, start_revision: i64) {
        if start_revision == 0 {
            return;
        }
        self.take_compactions();
        let Some(compacted) = self.compactions.announced.filter(|compacted| start_revision < *compacted) else {
            return;
        };
        if let Some(&WatchEntry::Live(number)) = self.streams.get(&stream).and_then(|it| it.ids.get(&watch_id)) {
            self.end_compacted(number, compacted);
        }
    }

    /// Responds to a create request that failed the permission check.
    pub fn refuse(&mut self, stream: StreamId, reason: &str, published: i64) {
        let mut output = StreamResponse::control(ResponseKind::Refused, NO_WATCHER, published.max(self.revision));
        output.head.created = true;
        output.head.canceled = true;
        output.head.cancel_reason = reason.to_owned();
        self.push(stream, output);
    }

    /// Returns the watcher's id, and the revision at its creation.
    fn try_create(&mut self, id: StreamId, r: &WatchCreateRequest, published: i64) -> Result<(i64, i64), &'static str> {
        if r.start_revision < 0 {
            return Err(ClientError::Compacted.text());
        }
        let target = WatchTarget::new(&r.key, &r.range_end).ok_or(watch_reason::EMPTY_RANGE)?;
        let stream = self.streams.get_mut(&id).ok_or(watch_reason::DUPLICATE_ID)?;
        let watch_id = stream.pick_id(r.watch_id).ok_or(watch_reason::DUPLICATE_ID)?;
        if !self.watchers.has_target(&target) {
            self.announced_at = self.route.announce(&target);
        }
        let revision = published.max(self.revision).max(self.announced_at);
        let synced = r.start_revision == 0 || r.start_revision > revision;
        let next = if r.start_revision == 0 { revision + 1 } else { r.start_revision };
        let filtered = |kind: FilterType| r.filters.contains(&(kind as i32));
        let watcher = Watcher {
            phase: if synced { Phase::Synced } else { Phase::Unsynced },
            start: r.start_revision,
            is_replaying: !synced,
            no_put: filtered(FilterType::Noput),
            no_delete: filtered(FilterType::Nodelete),
            prev_kv: r.prev_kv,
            fragment: r.fragment,
            progress_notify: r.progress_notify,
            ..Watcher::new(id, watch_id, target, next)
        };
        let number = self.watchers.insert(watcher);
        stream.ids.insert(watch_id, WatchEntry::Live(number));
        if !synced {
            self.enqueue(number);
        }
        Ok((watch_id, revision))
    }

    /// Cancels a watcher and responds. Ignores an unknown id.
    pub fn cancel(&mut self, stream: StreamId, watch_id: i64, published: i64) {
        self.end(stream, watch_id, "", published);
    }

    /// Cancels a watcher whose client lost its permission, with the reason. Events already queued are still delivered.
    pub fn revoke(&mut self, stream: StreamId, watch_id: i64, reason: &str, published: i64) {
        self.end(stream, watch_id, reason, published);
    }

    fn end(&mut self, stream: StreamId, watch_id: i64, reason: &str, published: i64) {
        let Some(own) = self.streams.get_mut(&stream) else { return };
        match own.ids.remove(&watch_id) {
            None => return,
            Some(WatchEntry::Live(number)) => {
                self.remove_watcher(number);
            }
            Some(WatchEntry::Ended) => own.ended -= 1,
        }
        let mut output = StreamResponse::control(ResponseKind::Canceled, watch_id, published.max(self.revision));
        output.head.canceled = true;
        output.head.cancel_reason = reason.to_owned();
        self.push(stream, output);
    }

    /// If all watchers of the stream are synced, responds with the revision up to which they have received everything;
    /// otherwise does not respond. If the hub has not received all published batches yet, the response waits for them.
    pub fn request_progress(&mut self, id: StreamId, published: i64) {
        self.skip(self.route.quiet(published));
        if published <= self.revision {
            return self.respond_to_progress_request(id);
        }
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.progress_at.push(published);
            if stream.progress_at.len() == 1 {
                self.progress_waits.push(id);
            }
        }
    }

    fn respond_to_progress_request(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get(&id) else {
            return;
        };
        let received_all = |entry: &WatchEntry| match entry {
            WatchEntry::Ended => false,
            WatchEntry::Live(number) => self.watchers.get(*number).is_some_and(|w| self.is_up_to_date(w)),
        };
        if !stream.ids.is_empty() && stream.ids.values().all(received_all) {
            let output = StreamResponse::control(ResponseKind::Progress, NO_WATCHER, self.revision);
            self.push(id, output);
        }
    }

    /// Sends the progress responses that waited for newer batches.
    pub(super) fn respond_to_waiting_progress_requests(&mut self) {
        if self.progress_waits.is_empty() {
            return;
        }
        self.skip(self.route.quiet(0));
        for id in std::mem::take(&mut self.progress_waits) {
            let Some(stream) = self.streams.get_mut(&id) else {
                continue;
            };
            let requested = stream.progress_at.len();
            stream.progress_at.retain(|at| *at > self.revision);
            let (waiting, due) = (stream.progress_at.len(), requested - stream.progress_at.len());
            if waiting > 0 {
                self.progress_waits.push(id);
            }
            for _ in 0..due {
                self.respond_to_progress_request(id);
            }
        }
    }

    /// Whether all events up to the hub's revision are in the stream's queue, and the watcher does not start later.
    pub(super) fn is_up_to_date(&self, watcher: &Watcher) -> bool {
        watcher.phase == Phase::Synced && watcher.next <= self.revision + 1 && watcher.start <= self.revision
    }
}

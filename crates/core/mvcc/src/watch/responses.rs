//! Builds the responses for one watcher: whole revisions, bounded size, fragments if the watcher allows them.
//!
//! Many programs read only the first event of a response. So, as in etcd, revisions share a response only if the watcher has
//! started in the past, or is far behind.

use super::encode::EventEncoder;
use super::hub::HubConfig;
use super::publish::Hit;
use super::response::{Events, HeldEvents, ResponseKind, StreamResponse};
use super::stored::StoredPlan;
use super::stream::{OUTPUT_COST, QueueLimit, Stream};
use super::watcher::Watcher;
use crate::event::Event;

/// Encoded length of `WatchResponse.fragment` if set.
pub(super) const FRAGMENT_FLAG: usize = 2;

/// Where the events for a watcher come from.
#[derive(Clone, Copy)]
pub(super) enum Source {
    Batch,
    /// `complete_to` is the store's revision if these events end the watcher's backlog.
    History {
        complete_to: Option<i64>,
    },
}

/// The responses being built for one watcher.
pub(super) struct ResponseBuilder<'a> {
    config: &'a HubConfig,
    watcher: &'a Watcher,
    /// If the events end a backlog: the number of the last one, and the revision up to which no other follows.
    backlog_end: Option<(u32, i64)>,
    joins_revisions: bool,
    pub(super) outputs: Vec<StreamResponse>,
}

impl<'a> ResponseBuilder<'a> {
    /// `outputs` is empty, and only lends its allocation.
    pub(super) fn new(
        config: &'a HubConfig,
        watcher: &'a Watcher,
        source: Source,
        share: &[Hit],
        encoder: &EventEncoder<'_>,
        outputs: Vec<StreamResponse>,
    ) -> ResponseBuilder<'a> {
        let (backlog_end, joins_revisions) = match source {
            Source::Batch => (None, false),
            Source::History { complete_to } => {
                let is_far_behind = by_revision(share, encoder.events()).nth(config.separate_revisions_max).is_some();
                (share.last().map(|(_, number)| *number).zip(complete_to), watcher.is_replaying || is_far_behind)
            }
        };
        ResponseBuilder { config, watcher, backlog_end, joins_revisions, outputs }
    }

    /// Adds responses with these events in this order, as far as the stream has memory for them. A large revision that
    /// does not fit, or whose previous values are cold, is added too, but stays in the store.
    /// Returns the number of events that were added.
    pub(super) fn build(
        &mut self,
        share: &[Hit],
        encoder: &mut EventEncoder<'_>,
        stream: &mut Stream,
        limit: QueueLimit,
    ) -> crate::Result<usize> {
        // The open response has the events `start..end`, of `len` bytes.
        let (mut start, mut end, mut len, mut total_len) = (0, 0, 0, 0);
        for hits in by_revision(share, encoder.events()) {
            let bytes: usize = hits.iter().map(|(_, number)| encoder.len(*number, self.watcher.prev_kv)).sum();
            let begins_response = start < end && !self.joins_revisions;
            total_len += bytes + if begins_response { OUTPUT_COST } else { 0 };
            if !stream.make_room(total_len, limit, self.config) {
                self.hold(&share[start..end], len, encoder)?;
                // Waiting is better if it helps, since the events in the store don't outlast a compaction for long.
                let bytes_max = if stream.lacks_memory { self.config.small_bytes } else { self.config.held_bytes_max };
                let fits_later = bytes <= bytes_max.max(self.config.small_bytes);
                return Ok(if fits_later { end } else { end + self.store(hits, encoder) });
            }
            if self.watcher.prev_kv && encoder.is_large_and_cold(hits, self.config) {
                self.hold(&share[start..end], len, encoder)?;
                end += self.store(hits, encoder);
                (start, len, total_len) = (end, 0, total_len - bytes);
                continue;
            }
            // A client that can receive each of two revisions may refuse both in one response.
            if begins_response || len + bytes > self.config.response_bytes {
                self.hold(&share[start..end], len, encoder)?;
                (start, len) = (end, 0);
            }
            (end, len) = (end + hits.len(), len + bytes);
        }
        self.hold(&share[start..], len, encoder).map(|()| end)
    }

    /// Many clients resume after the revision in a header, so the watcher must have got all events up to it. As in etcd, the
    /// last response of a backlog has the store's revision.
    fn header_revision(&self, newest_event: u32, encoder: &EventEncoder<'_>) -> i64 {
        match self.backlog_end {
            Some((last_event, revision)) if last_event == newest_event => revision,
            _ => encoder.event(newest_event).revision.main,
        }
    }

    /// Adds a response with these events of whole revisions, if there are any.
    fn hold(&mut self, events: &[Hit], events_len: usize, encoder: &mut EventEncoder<'_>) -> crate::Result<()> {
        let Some((_, newest)) = events.last() else { return Ok(()) };
        let revision = self.header_revision(*newest, encoder);
        let revisions = if self.joins_revisions { by_revision(events, encoder.events()).count() as u32 } else { 1 };
        let empty = StreamResponse::control(ResponseKind::Events, self.watcher.id, revision);
        let output = StreamResponse { events_len, revisions, ..empty };
        if self.watcher.fragment && events.len() > 1 && output.encoded_len() >= self.config.fragment_bytes {
            self.split(output, events, encoder)
        } else {
            self.add(output, events, encoder)
        }
    }

    /// Adds the responses for one revision. Returns the number of its events.
    fn store(&mut self, events: &[Hit], encoder: &mut EventEncoder<'_>) -> usize {
        let revision = self.header_revision(events[events.len() - 1].1, encoder);
        let mut plan = StoredPlan::new(self.watcher, revision, self.config.fragment_bytes);
        for (_, number) in events {
            plan.add(encoder.event(*number).revision, encoder.len(*number, self.watcher.prev_kv));
        }
        self.outputs.extend(plan.responses(self.watcher, encoder.view()));
        events.len()
    }

    fn add(&mut self, mut output: StreamResponse, events: &[Hit], encoder: &mut EventEncoder<'_>) -> crate::Result<()> {
        let encoded = encoder.chunk(events, self.watcher.prev_kv)?;
        if self.watcher.prev_kv {
            // A record that etcd would not write is not as long as the index says.
            output.events_len = encoded.parts().iter().map(|part| part.len()).sum();
        }
        output.events = Some(Events::Held(HeldEvents::new(encoded)));
        self.outputs.push(output);
        Ok(())
    }

    fn split(&mut self, whole: StreamResponse, events: &[Hit], encoder: &mut EventEncoder<'_>) -> crate::Result<()> {
        let head = whole.encoded_len() - whole.events_len + FRAGMENT_FLAG;
        let mut rest = events;
        while !rest.is_empty() {
            let (mut count, mut events_len) = (0, 0);
            for (_, number) in rest {
                let own = encoder.len(*number, self.watcher.prev_kv);
                if count > 0 && head + events_len + own >= self.config.fragment_bytes {
                    break;
                }
                count += 1;
                events_len += own;
            }
            let (part, later) = rest.split_at(count);
            rest = later;
            let mut output = StreamResponse { events_len, ..whole.clone() };
            output.head.fragment = !rest.is_empty();
            self.add(output, part, encoder)?;
        }
        Ok(())
    }
}

/// Splits the hits of one watcher into the parts for each revision.
fn by_revision<'a>(share: &'a [Hit], events: &'a [Event]) -> impl Iterator<Item = &'a [Hit]> {
    let main = move |(_, number): &Hit| events[*number as usize].revision.main;
    share.chunk_by(move |one, next| main(one) == main(next))
}

//! Splits watch responses into fragments for clients that request it, and joins the fragments of members.

use prost::Message;
use proto::etcdserverpb::WatchResponse;
use proto::mvccpb::Event;

/// The maximum size of fragments, as in members with the default configuration.
const FRAGMENT_BYTES_MAX: usize = 2 << 20;

/// Splits a response into fragments of limited size with at least one event each. All but the last are marked as
/// fragments. If there would be more than `count_max`, they are larger.
pub fn split_response(response: WatchResponse, count_max: usize) -> Vec<WatchResponse> {
    let bytes_max = FRAGMENT_BYTES_MAX.max(response.encoded_len() / (count_max / 2).max(1));
    let fragments = split_by_size(response.clone(), bytes_max);
    if fragments.len() <= count_max { fragments } else { vec![response] }
}

/// Joins the fragments of a member. The events of a revision stay together, but a response with many revisions is
/// passed on in parts, so that it is not buffered as a whole.
#[derive(Default)]
pub struct FragmentAssembler {
    buffered: Vec<Event>,
    buffered_bytes: usize,
}

impl FragmentAssembler {
    /// Adds a response. Returns the events that can be passed on; `None` if more fragments must arrive first.
    pub fn push(&mut self, mut response: WatchResponse) -> Option<WatchResponse> {
        if !response.fragment && self.buffered.is_empty() {
            return Some(response);
        }
        self.buffered_bytes += bytes_of(&response.events);
        self.buffered.append(&mut response.events);
        let revision = |event: &Event| event.kv.as_ref().map_or(0, |kv| kv.mod_revision);
        let complete_count = match self.buffered.last().map(revision).filter(|_| response.fragment) {
            // The last revision may continue in the next fragment.
            Some(last) => self.buffered.partition_point(|event| revision(event) < last),
            None => self.buffered.len(),
        };
        let rest = self.buffered.split_off(complete_count);
        response.events = std::mem::replace(&mut self.buffered, rest);
        self.buffered_bytes -= bytes_of(&response.events);
        response.fragment = false;
        (!response.events.is_empty()).then_some(response)
    }

    /// The size of the events that wait for the rest of their revision.
    pub fn buffered_bytes(&self) -> usize {
        self.buffered_bytes
    }
}

fn bytes_of(events: &[Event]) -> usize {
    events.iter().map(Message::encoded_len).sum()
}

fn split_by_size(mut response: WatchResponse, bytes_max: usize) -> Vec<WatchResponse> {
    if response.encoded_len() <= bytes_max || response.events.len() < 2 {
        return vec![response];
    }
    let events = std::mem::take(&mut response.events);
    let overhead = response.encoded_len() + 16;
    let (mut fragments, mut size) = (vec![WatchResponse { fragment: true, ..response.clone() }], overhead);
    for event in events {
        // Includes the tag and the length.
        let bytes = event.encoded_len() + 8;
        let last = fragments.len() - 1;
        if size + bytes > bytes_max && !fragments[last].events.is_empty() {
            fragments.push(WatchResponse { fragment: true, ..response.clone() });
            size = overhead;
        }
        size += bytes;
        if let Some(part) = fragments.last_mut() {
            part.events.push(event);
        }
    }
    if let Some(last) = fragments.last_mut() {
        last.fragment = false;
    }
    fragments
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::mvccpb::KeyValue;

    #[test]
    fn fragments_are_small_and_lose_nothing() {
        let event = |revision| {
            let kv = KeyValue { mod_revision: revision, value: vec![0; 100].into(), ..KeyValue::default() };
            Event { kv: Some(kv), ..Event::default() }
        };
        let response = WatchResponse { watch_id: 4, events: (0..10).map(event).collect(), ..WatchResponse::default() };
        let fragments = split_by_size(response.clone(), 400);
        assert!(fragments.len() > 2 && fragments.iter().all(|part| part.encoded_len() <= 400 && part.watch_id == 4));
        assert_eq!(fragments.iter().filter(|part| !part.fragment).count(), 1);
        assert!(fragments.last().is_some_and(|part| !part.fragment));
        let events: Vec<Event> = fragments.into_iter().flat_map(|part| part.events).collect();
        assert_eq!(events, response.events);
        assert_eq!(split_by_size(response.clone(), 1).len(), 10, "an event is never cut");
        assert_eq!(split_by_size(response.clone(), 10_000), [response]);
    }

    #[test]
    fn joined_revisions_are_complete() {
        let response = |revisions: &[i64], fragment| {
            let event = |at: &i64| Event {
                kv: Some(KeyValue { mod_revision: *at, ..KeyValue::default() }),
                ..Event::default()
            };
            WatchResponse { fragment, events: revisions.iter().map(event).collect(), ..WatchResponse::default() }
        };
        let mut joined = FragmentAssembler::default();
        assert_eq!(joined.push(response(&[1, 2], false)), Some(response(&[1, 2], false)));
        assert_eq!(joined.push(response(&[3, 4], true)), Some(response(&[3], false)));
        assert_eq!(joined.push(response(&[4], true)), None);
        assert_eq!(joined.push(response(&[4, 5, 6], true)), Some(response(&[4, 4, 4, 5], false)));
        assert_eq!(joined.push(response(&[6], false)), Some(response(&[6, 6], false)));
        assert_eq!(joined.push(response(&[], false)), Some(response(&[], false)));
    }
}

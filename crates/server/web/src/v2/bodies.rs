//! The bodies of requests and responses, within the memory budget.

use super::form;
use axum::body::Body;
use axum::http::Method;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use memory_budget::{Charge, Exhausted, IncomingRequest, SMALL_BYTES};
use state::v2::{Event, JsonPieces, KEYS_PREFIX, UnixNanos};
use std::sync::Arc;

/// Reads a request's body, if it may have one, up to more than any handler accepts.
pub async fn read(method: &Method, body: Body, incoming: &mut IncomingRequest) -> Result<Body, Exhausted> {
    if !matches!(*method, Method::PUT | Method::POST | Method::PATCH) {
        return Ok(body);
    }
    let (mut chunks, mut bytes) = (body.into_data_stream(), Vec::new());
    while bytes.len() <= form::BYTES_MAX {
        match incoming.wait_for(chunks.next()).await? {
            Some(Ok(chunk)) => {
                // Doubling would leave up to half of the charged memory unused.
                if bytes.capacity() - bytes.len() < chunk.len() {
                    bytes.reserve_exact(chunk.len().max(bytes.len() / 4));
                }
                bytes.extend_from_slice(&chunk);
            }
            // The handler has the text for it.
            Some(broken) => return Ok(Body::from_stream(stream::iter([broken]))),
            None => break,
        }
        incoming.set_bytes(bytes.capacity())?;
    }
    incoming.complete();
    Ok(bytes.into())
}

/// What it takes to send an event: its nodes, and a piece of its text.
pub fn memory_of(event: &Event) -> usize {
    let (nodes, longest_value) = event.sizes();
    nodes + longest_value
}

/// An event as a line of JSON, in pieces that hold `memory` until the last is sent.
fn line(event: Arc<Event>, now: UnixNanos, memory: Charge) -> impl Iterator<Item = Bytes> + Send {
    let (mut json, memory) =
        (JsonPieces::new(event, KEYS_PREFIX, Some(now)), (memory.bytes() > 0).then(|| Arc::new(memory)));
    let mut text = Bytes::new();
    std::iter::from_fn(move || {
        if text.is_empty() && !json.is_finished() {
            let mut piece = json.next_piece(SMALL_BYTES);
            piece.extend(json.is_finished().then_some(b'\n'));
            text = if let Some(memory) = &memory { memory.clone().attach(piece.into()) } else { piece.into() };
        }
        // The connection charges what it can't send once more.
        (!text.is_empty()).then(|| text.split_to(text.len().min(2 * SMALL_BYTES)))
    })
}

/// The body of a response. A short one has a `Content-Length`.
pub fn of_event(event: Arc<Event>, now: UnixNanos, memory: Charge) -> Body {
    let mut line = line(event, now, memory);
    let first = line.next().unwrap_or_default();
    if first.ends_with(b"\n") {
        return first.into();
    }
    Body::from_stream(stream::iter([first].into_iter().chain(line).map(Ok::<_, std::convert::Infallible>)))
}

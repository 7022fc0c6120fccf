//! Watches: the body of the response streams the events.

use std::convert::Infallible;

use axum::body::Body;
use axum::http::{Response, StatusCode, request};
use bytes::Bytes;
use futures_util::stream;
use state::v2::{Event, KEYS_PREFIX, V2Error};

use super::{V2, is_authorized, response};
use access::table;
use member::v2::WatchRequest;

impl V2 {
    /// Starts a watch and sends the headers at once. The watch ends if v3 authentication no longer permits it.
    pub(super) async fn watch(&self, request: WatchRequest, caller: request::Parts) -> Result<Response<Body>, V2Error> {
        let watcher = self.handle.watch_v2(request).await?;
        let index = watcher.index;
        let start = (watcher, self.handle.clone(), caller);
        let events = stream::unfold(start, |(mut watcher, handle, caller)| async move {
            let event = tokio::select! {
                event = watcher.next() => event?,
                () = handle.stopped() => return None,
            };
            let may_know = is_authorized(&handle, &table::V2_KEYS, &caller).await;
            may_know.then(|| (Ok::<_, Infallible>(line(&event)), (watcher, handle, caller)))
        });
        let response = response::json(StatusCode::OK, Body::from_stream(events));
        Ok(response::with_indexes(response, index, &self.handle.shared.published.status.get()))
    }
}

/// An event as a line of JSON. Its TTL is the one at the time of the event.
fn line(event: &Event) -> Bytes {
    let mut line = event.to_json(KEYS_PREFIX, None);
    line.push(b'\n');
    line.into()
}

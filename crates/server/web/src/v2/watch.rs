//! Watches: the body of the response streams the events.

use std::convert::Infallible;
use std::sync::Arc;

use axum::body::Body;
use axum::http::{Response, StatusCode, request};
use futures_util::stream;
use state::v2::{KEYS_PREFIX, V2Error};

use super::{V2, bodies, is_authorized, response};
use crate::peer_of;
use access::{Credentials, table};
use member::v2::WatchRequest;

impl V2 {
    /// Starts a watch and sends the headers at once. The watch ends if v3 authentication no longer permits it.
    pub(super) async fn watch(&self, request: WatchRequest, caller: request::Parts) -> Result<Response<Body>, V2Error> {
        let peer = peer_of(&caller.extensions);
        let id = Credentials::presented(&caller.headers, &caller.extensions).caller_id(&self.handle, peer.remote);
        let mut counted = self.handle.overload().watchers_of(&id, &peer.account);
        if counted.try_add(request.path.len(), self.handle.rules().count_max(&id, |limit| limit.watchers)).is_err() {
            return Ok(self.refuse());
        }
        let watcher = self.handle.watch_v2(request).await?;
        let index = watcher.index;
        let start = (watcher, self.handle.clone(), caller, counted);
        let events = stream::unfold(start, |(mut watcher, handle, caller, counted)| async move {
            let event = tokio::select! {
                event = watcher.next() => event?,
                () = handle.stopped() => return None,
            };
            is_authorized(&handle, &table::V2_KEYS, &caller).await.then_some(())?;
            let peer = peer_of(&caller.extensions);
            // With the previous value.
            let memory = handle.overload().reserve(&peer.account, 2 * bodies::memory_of(&event)).await;
            // One chunk, as clients expect. Its TTL is the one at the time of the event.
            let mut line = event.to_json(KEYS_PREFIX, None);
            line.push(b'\n');
            Some((Ok::<_, Infallible>(Arc::new(memory).attach(line.into())), (watcher, handle, caller, counted)))
        });
        let response = response::json(StatusCode::OK, Body::from_stream(events));
        Ok(response::with_indexes(response, index, &self.handle.status().get()))
    }
}

//! The Watch service. The watch hub delivers responses already encoded.

use super::call::ResponseFuture;
use super::call::admission::admit;
use super::call::audited::StreamTap;
use super::call::counted::CountedRequest;
use super::call::lifecycle::Call;
use super::call::request_body::RequestBody;
use super::call::streams::{self, Requests, ResponseStream, Termination};
use crate::framing;
use access::Credentials;
use member::failure::status;
use member::handle::MemberHandle;
use member::watch::hub::WatchStream;
use mvcc::watch::{ResponseKind, StreamResponse};
use proto::errors::ClientError;
use proto::etcdserverpb::WatchRequest;
use proto::etcdserverpb::watch_request::RequestUnion;
use state::command::Caller;
use std::sync::Arc;
use std::time::Instant;
use telemetry::metrics::{CODES, Metrics, StreamApi};
use tonic::{Request, Status};

pub fn serve(
    handle: Arc<MemberHandle>,
    request: http::Request<CountedRequest<RequestBody>>,
    call: Call,
) -> ResponseFuture {
    let metrics = handle.shared.metrics.clone();
    let write = move |output, out: &mut Vec<u8>| write(&output, out, &metrics);
    streams::serve(handle, StreamApi::Watch, request, call, open, write)
}

fn open(
    handle: Arc<MemberHandle>,
    request: Request<Requests<WatchRequest>>,
) -> Result<ResponseStream<StreamResponse>, Status> {
    let credentials = admit(&handle, &request)?;
    // Boxed, since `unfold` moves it with every response.
    let session = Box::new(Session {
        termination: Termination::of(&handle, request.metadata()),
        stream: handle.watch_hub.open(),
        tap: request.get_ref().tap.clone(),
        requests: Some(request.into_inner()),
        credentials,
        watcher: Caller::default(),
        epoch: handle.shared.auth.guard.epoch(),
        handle,
    });
    Ok(Box::pin(futures_util::stream::unfold(Some(session), |session| async move {
        let mut session = session?;
        match session.next().await {
            Ok(output) => Some((Ok(output), Some(session))),
            Err(status) => Some((Err(status), None)),
        }
    })))
}

/// Encodes a response and measures how long that takes.
fn write(output: &StreamResponse, out: &mut Vec<u8>, metrics: &Metrics) {
    let began = Instant::now();
    framing::append(out, output.encoded_len(), |out| output.encode(out));
    let (took, events) = (began.elapsed(), output.event_count());
    match u32::try_from(events) {
        Ok(0) => metrics.watch_control.observe(took),
        count => {
            metrics.watch_send.observe(took);
            metrics.watch_send_per_event.observe(took / count.unwrap_or(u32::MAX));
        }
    }
}

/// One watch stream.
struct Session {
    handle: Arc<MemberHandle>,
    termination: Termination,
    stream: WatchStream,
    /// `None` after the client has half-closed, which does not end the stream.
    requests: Option<Requests<WatchRequest>>,
    tap: StreamTap,
    credentials: Credentials,
    /// The caller last authorized to watch; the default while authentication is off.
    watcher: Caller,
    /// The auth epoch at which the permissions of the watchers were checked.
    epoch: u64,
}

impl Session {
    async fn next(&mut self) -> Result<StreamResponse, Status> {
        loop {
            // While this reads the old epoch, no event that followed a permission change has reached the stream yet.
            while self.epoch != self.handle.shared.auth.guard.epoch() {
                self.epoch = self.handle.shared.auth.guard.epoch();
                recheck_permissions(&self.handle, &self.credentials, &self.watcher, &self.stream).await;
            }
            if let Some(output) = self.stream.next() {
                failpoint::wait!(
                    "beforeSendWatchResponse",
                    tokio::time::sleep,
                    if matches!(output.kind(), ResponseKind::Events | ResponseKind::Progress | ResponseKind::Compacted)
                );
                if output.kind() == ResponseKind::Events {
                    self.handle.shared.metrics.watch_events.add(output.event_count() as u64);
                }
                return Ok(output);
            }
            let readable = self.requests.is_some() && !self.stream.is_full();
            let requests = &mut self.requests;
            let request = async {
                match requests {
                    Some(requests) => requests.next().await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                reason = self.termination.reason() => return Err(status(reason)),
                request = request, if readable => match request? {
                    Some(request) => {
                        let watcher = handle_request(&self.handle, &self.credentials, &self.stream, &self.tap, &request).await;
                        self.watcher = watcher.unwrap_or_else(|| std::mem::take(&mut self.watcher));
                    }
                    None => self.requests = None,
                },
                () = self.stream.woken.notified() => {}
            }
        }
    }
}

/// Handles a request. Returns the caller if it was authorized to create a watcher.
async fn handle_request(
    handle: &MemberHandle,
    credentials: &Credentials,
    stream: &WatchStream,
    tap: &StreamTap,
    request: &WatchRequest,
) -> Option<Caller> {
    let mut watcher = None;
    // An invalid start revision is refused regardless of permissions.
    if let Some(RequestUnion::CreateRequest(create)) = &request.request_union
        && create.start_revision >= 0
    {
        let began = Instant::now();
        let permitted = credentials.watch(handle, create).await;
        tap.report(request, began, permitted.as_ref().err().map(|refusal| status(*refusal)).as_ref()).await;
        match permitted {
            Ok(caller) => watcher = Some(caller),
            Err(refusal) => {
                stream.refuse(&go_error_text(refusal));
                return None;
            }
        }
    }
    stream.request(request);
    watcher
}

/// Cancels the watchers that the client may no longer read.
async fn recheck_permissions(handle: &MemberHandle, credentials: &Credentials, watcher: &Caller, stream: &WatchStream) {
    for (id, key, range_end) in stream.watched() {
        if let Err(refusal) = credentials.watch_on(handle, watcher, &key, &range_end).await {
            stream.revoke(id, &go_error_text(refusal));
        }
    }
}

/// The cancel reason of a watcher, in the text form of a Go gRPC error, with Go's name for the code.
fn go_error_text(refusal: ClientError) -> String {
    format!("rpc error: code = {} desc = {}", CODES[refusal.code() as usize], refusal.text())
}

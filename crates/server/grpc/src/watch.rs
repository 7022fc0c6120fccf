//! The Watch service. The watch hub delivers responses already encoded.

use super::call::ResponseFuture;
use super::call::admission::admit;
use super::call::audited::StreamTap;
use super::call::counted::CountedRequest;
use super::call::lifecycle::Call;
use super::call::request_body::RequestBody;
use super::call::streams::{self, Requests, ResponseStream, Rest, Termination};
use crate::framing;
use crate::kv::throttle::Origin;
use crate::large::{self, Batches, Part};
use crate::watch_symptoms::WatchSymptoms;
use access::{Credentials, WatchingUser};
use admission::holdings::Watchers;
use futures_util::{StreamExt, stream};
use httpserver::ConnectionState;
use member::failure::{Failure, status};
use member::handle::MemberHandle;
use memory_budget::SMALL_BYTES;
use mvcc::watch::{Events, ResponseKind, StreamResponse};
use prost::Message;
use proto::errors::ClientError;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchRequest};
use std::sync::Arc;
use std::time::Instant;
use telemetry::metrics::{CODES, StreamApi};
use tonic::{Request, Status};
use watchers::hub::WatchStream;

pub fn serve(
    handle: Arc<MemberHandle>,
    request: http::Request<CountedRequest<RequestBody>>,
    call: Call,
) -> ResponseFuture {
    let (peer, writing) = (call.peer().clone(), (handle.clone(), call.peer().clone()));
    let write = move |output, out: &mut Vec<u8>| write(output, out, &writing.0, &writing.1);
    streams::serve(handle, StreamApi::Watch, request, call, |handle, request| open(handle, request, peer), write)
}

fn open(
    handle: Arc<MemberHandle>,
    request: Request<Requests<WatchRequest>>,
    peer: Arc<ConnectionState>,
) -> Result<ResponseStream<StreamResponse>, Status> {
    let credentials = admit(&handle, &request)?;
    let caller = Origin { handle: &handle, credentials: &credentials, peer: &peer }.caller();
    // Boxed, since `unfold` moves it with every response.
    let session = Box::new(Session {
        termination: Termination::of(&handle, request.metadata()).or_when_left_behind(&handle, request.metadata()),
        stream: handle.watch_hub().open(&caller, &peer.account),
        watchers: handle.overload().watchers_of(&caller, &peer.account),
        peer,
        tap: request.get_ref().tap.clone(),
        requests: Some(request.into_inner()),
        credentials,
        watcher: WatchingUser::default(),
        symptoms: WatchSymptoms::new(),
        epoch: handle.guard().epoch(),
        handle,
    });
    Ok(Box::pin(stream::unfold(Some(session), |session| async move {
        let mut session = session?;
        match session.next().await {
            Ok(output) => Some((Ok(output), Some(session))),
            Err(status) => Some((Err(status), None)),
        }
    })))
}

/// Encodes a response, or the beginning of a large one, and measures how long that takes.
fn write(output: StreamResponse, out: &mut Vec<u8>, handle: &MemberHandle, peer: &ConnectionState) -> Option<Rest> {
    let (began, len, events, metrics) = (Instant::now(), output.encoded_len(), output.event_count(), handle.metrics());
    let rest = if len <= SMALL_BYTES && !output.is_stored() {
        framing::append(out, len, |out| output.encode(out));
        None
    } else {
        let (head, events) = output.split();
        framing::put_prefix(out, len);
        head.encode_raw(out);
        events.map(|events| Rest { len: len - head.encoded_len(), pieces: pieces_of(events, handle, peer) })
    };
    let took = began.elapsed();
    match u32::try_from(events) {
        Ok(0) => metrics.watch_control.observe(took),
        count => {
            metrics.watch_send.observe(took);
            metrics.watch_send_per_event.observe(took / count.unwrap_or(u32::MAX));
        }
    }
    rest
}

fn pieces_of(events: Events, handle: &MemberHandle, peer: &ConnectionState) -> large::Pieces {
    match events {
        Events::Held(mut held) => {
            stream::iter(std::iter::from_fn(move || held.next_piece(SMALL_BYTES).map(Ok))).boxed()
        }
        Events::Stored(stored) => {
            let (shared, account) = (handle.shared().clone(), &peer.account);
            large::pieces(handle, Box::new(Batches::new(vec![Part::Events(stored)], shared, account.caller(), account)))
        }
    }
}

/// One watch stream.
struct Session {
    handle: Arc<MemberHandle>,
    termination: Termination,
    stream: WatchStream,
    watchers: Watchers,
    peer: Arc<ConnectionState>,
    /// `None` after the client has half-closed, which does not end the stream.
    requests: Option<Requests<WatchRequest>>,
    tap: StreamTap,
    credentials: Credentials,
    watcher: WatchingUser,
    /// The auth epoch at which the permissions of the watchers were checked.
    epoch: u64,
    symptoms: WatchSymptoms,
}

impl Drop for Session {
    fn drop(&mut self) {
        if self.stream.watcher_count() > 0 && self.handle.status().has_leader() {
            self.symptoms.note_cut(&self.handle);
        }
    }
}

impl Session {
    async fn next(&mut self) -> Result<StreamResponse, Status> {
        loop {
            // While this reads the old epoch, no event that followed a permission change has reached the stream yet.
            while self.epoch != self.handle.guard().epoch() {
                self.epoch = self.handle.guard().epoch();
                recheck_permissions(&self.handle, &self.credentials, &self.watcher, &self.stream).await?;
            }
            if let Some(output) = self.stream.next() {
                failpoint::wait!(
                    "beforeSendWatchResponse",
                    tokio::time::sleep,
                    if matches!(output.kind(), ResponseKind::Events | ResponseKind::Progress | ResponseKind::Compacted)
                );
                match output.kind() {
                    ResponseKind::Events => self.handle.metrics().watch_events.add(output.event_count() as u64),
                    ResponseKind::Progress | ResponseKind::Created => {}
                    ResponseKind::Refused | ResponseKind::Canceled | ResponseKind::Compacted => {
                        self.watchers.reduce_to(self.stream.watcher_count());
                    }
                }
                self.symptoms.note_response();
                return Ok(output);
            }
            if self.stream.has_met_damage() {
                return Err(status(ClientError::Damaged));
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
                    Some(request) => self.handle_request(&request).await,
                    None => self.requests = None,
                },
                () = self.stream.woken.notified() => {}
            }
        }
    }

    async fn handle_request(&mut self, request: &WatchRequest) {
        // An invalid start revision is refused regardless of permissions.
        if let Some(RequestUnion::CreateRequest(create)) = &request.request_union
            && create.start_revision >= 0
        {
            let began = Instant::now();
            let permitted = self.credentials.watch(&self.handle, create).await.map_err(Failure::from);
            let admitted = permitted.and_then(|watcher| self.count(create).map(|()| watcher)).map_err(Status::from);
            self.tap.report(request, began, admitted.as_ref().err()).await;
            match admitted {
                Ok(watcher) => self.watcher = watcher,
                Err(refusal) => return self.stream.refuse(&go_error_text(&refusal)),
            }
            self.symptoms.note_watcher(&self.handle, create);
        }
        self.stream.request(request);
    }

    /// Counts a new watcher. Fails if its caller may have no more.
    fn count(&mut self, create: &WatchCreateRequest) -> Result<(), Failure> {
        let origin = Origin { handle: &self.handle, credentials: &self.credentials, peer: &self.peer };
        origin.admit_watcher(&mut self.watchers, create.key.len() + create.range_end.len())
    }
}

/// Cancels the watchers that the client may no longer read. If a login may help, fails with `Unavailable` instead. With
/// this code, clients open another stream, log in, and resume their watches.
async fn recheck_permissions(
    handle: &MemberHandle,
    credentials: &Credentials,
    watcher: &WatchingUser,
    stream: &WatchStream,
) -> Result<(), Status> {
    if watcher.has_old_password(handle.view().auth()) {
        return Err(Status::unavailable("etcdserver: the password has changed; log in again"));
    }
    for (id, key, range_end) in stream.watched() {
        let Err(refusal) = credentials.watch_on(handle, watcher, &key, &range_end).await else { continue };
        if watcher.is_anonymous() {
            return Err(Status::unavailable("etcdserver: authentication has been enabled; log in"));
        }
        stream.revoke(id, &go_error_text(&status(refusal)));
    }
    Ok(())
}

/// The cancel reason of a watcher, in the text form of a Go gRPC error, with Go's name for the code.
fn go_error_text(refusal: &Status) -> String {
    format!("rpc error: code = {} desc = {}", CODES[refusal.code() as usize], refusal.message())
}

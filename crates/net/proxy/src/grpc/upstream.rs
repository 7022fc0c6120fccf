//! Calls and streams to the members of the cluster.
//!
//! If a request could not be sent, or a member [can't serve it](super::route), the call goes to the next member. Reads are also
//! repeated if their result is unknown. If no member can be reached, calls wait for a few seconds, so that a restart causes no
//! errors.

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use client::{Client, Connection, Error, Failure};
use futures_util::future::{BoxFuture, join_all};
use futures_util::{StreamExt, stream};
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderValue};
use http_body::Frame;
use http_body_util::{BodyExt, Full, StreamBody};
use httpserver::framing::length_prefixed;
use memory_budget::Charge;
use nonpoison::{Mutex, MutexGuard};
use prost::Message;
use proto::calls::{Changes, Flow, Method, Privilege};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::body::Body;
use tonic::{Code, Status};
use tower::Service;

use super::call::{Call, Caller, deadline_exceeded, malformed_response, with_deadline};
use super::connections::{IDLE_TIME, Owner, Span};
use super::endpoints::RecentCaller;
use super::latest_header::LatestHeader;
use super::members::{Health, Member, Members};
use super::messages::{Messages, check_status};
use super::route::{Attempt, Route};
use super::users::Users;
use super::whole_response::{ResponseError, WholeResponse};

/// How long a call to all members waits for one of them. It is below the timeout of `etcdctl`.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(3);
/// How often a read is repeated if its connection breaks.
const READ_RETRIES_MAX: usize = 3;
/// The capacity of a stream's request queue.
const REQUEST_QUEUE_MAX: usize = 16;

/// The connections to the cluster.
pub struct Upstream {
    pub members: Arc<Members>,
    pub recent_caller: Arc<RecentCaller>,
    users: Mutex<Users>,
    pub latest_header: Arc<LatestHeader>,
    /// The largest accepted response.
    pub recv_bytes_max: usize,
}

/// The response to a unary call.
pub enum Received {
    /// The encoded message.
    Whole(Bytes),
    /// The message has found no memory, so only its beginning was read.
    Begun(Box<WholeResponse>),
}

/// A bidirectional stream to a member.
pub struct BidiStream<Q, A> {
    pub requests: mpsc::Sender<Q>,
    responses: Messages,
    response_type: PhantomData<A>,
    source: Attempt,
    leaving: BoxFuture<'static, Status>,
    caller: Caller,
    recent_caller: Arc<RecentCaller>,
}

impl<Q, A: Message + Default> BidiStream<Q, A> {
    /// `None` at the end. Also fails if the stream should move to another member. An error is final. Cancel-safe.
    pub async fn next(&mut self) -> Result<Option<A>, StreamError> {
        let message = tokio::select! {
            biased;
            message = self.responses.next() => message.map_err(|status| report(&self.source, &status))?,
            status = &mut self.leaving => return Err(status.into()),
        };
        self.recent_caller.note_stream(&self.caller);
        Ok(message.map(A::decode).transpose().map_err(malformed_response)?)
    }
}

/// Why a stream has failed.
pub struct StreamError {
    /// For clients.
    pub status: Status,
    /// Whether a new stream may succeed, because the connection or the member has failed and not the call itself.
    pub is_transient: bool,
}

impl From<Status> for StreamError {
    fn from(status: Status) -> StreamError {
        StreamError {
            is_transient: matches!(status.code(), Code::Unavailable | Code::Internal | Code::Unknown),
            status,
        }
    }
}

impl Upstream {
    pub fn new(members: Arc<Members>, recv_bytes_max: usize) -> Upstream {
        Upstream {
            members,
            recent_caller: Arc::default(),
            users: Mutex::default(),
            latest_header: Arc::default(),
            recv_bytes_max,
        }
    }

    /// For a call of the proxy itself that has a deadline.
    pub fn client(&self) -> Client {
        self.own_member().own_client.clone()
    }

    /// Runs work of the proxy itself at one member. Fails if it should be done again at another one.
    pub async fn run_own<T, F>(&self, work: impl FnOnce(Client) -> F) -> Result<T, Error>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let member = self.own_member();
        tokio::select! {
            outcome = work(member.own_client.clone()) => outcome,
            status = self.leaving(&member, Health::Serving) => {
                Err(Error::Status { code: status.code(), text: status.message().to_owned() })
            }
        }
    }

    fn own_member(&self) -> Arc<Member> {
        let best = self.members.best(|_| true).into_iter();
        best.min_by_key(|member| member.own_client.open_connections().is_empty()).expect("invariant: there is a member")
    }

    fn owner_of(&self, caller: &Caller) -> Owner {
        caller.token().map_or(Owner::Anonymous, |token| self.users().owner_of(token))
    }

    pub fn users(&self) -> MutexGuard<'_, Users> {
        self.users.lock()
    }

    /// Never ends.
    pub async fn close_idle_connections(&self) {
        loop {
            tokio::time::sleep(IDLE_TIME / 2).await;
            self.members.all().iter().for_each(|member| member.close_idle_connections());
        }
    }

    /// Resolves with the reason when a stream should leave its member.
    fn leaving(&self, member: &Arc<Member>, tolerated: Health) -> BoxFuture<'static, Status> {
        let (members, member) = (self.members.clone(), member.clone());
        Box::pin(async move {
            members.until_should_leave(&member, tolerated).await;
            Status::unavailable("the member is cut off or does not respond")
        })
    }

    /// Resolves when a call that has no response yet should be made again at another member.
    async fn time_to_move(&self, call: &Call, member: &Member, attempts: usize) {
        // Waiting locks and campaigns stay, like all writes. The abandoned attempt could later delete the key of the holder, or
        // take the lock for a caller that has released it.
        if call.method.row().changes == Changes::Nothing && attempts < READ_RETRIES_MAX {
            self.members.until_should_leave(member, Health::Serving).await;
        } else {
            std::future::pending().await
        }
    }

    fn route(&self, call: &Call) -> Route<'_> {
        let mut route = if call.method.row().may_block {
            Route::new(&self.members, Owner::Waiters, Span::Lasting)
        } else {
            Route::new(&self.members, self.owner_of(&call.caller()), Span::Short)
        };
        route.may_require_leader = call.method.flow() == Flow::Unary;
        route
    }

    /// A member has accepted a call.
    fn accepted(&self, call: &Call, member: &Arc<Member>, response: http::Response<Body>) -> http::Response<Body> {
        // Only the proxy itself lists the members.
        if call.method.privilege() != Privilege::Open && call.method != Method::MemberList {
            self.recent_caller.note_call(call.caller());
        }
        if call.method == Method::Observe {
            return response.map(|body| until(body, self.leaving(member, Health::Doubtful)));
        }
        response
    }

    /// Forwards a call, and returns when the response begins. Later errors must be reported to the returned client,
    /// together with the connection.
    pub async fn send(&self, call: &Call) -> Result<(http::Response<Body>, Arc<Client>, Connection), Status> {
        let mut attempts = 0;
        let mut route = self.route(call);
        loop {
            let Attempt { member, client, mut connection } = with_deadline(call.deadline, route.next()).await??;
            let sending = send_on(&mut connection, call, route.metadata(call.metadata.clone()));
            let sent = tokio::select! {
                biased;
                sent = with_deadline(call.deadline, sending) => sent?,
                () = self.time_to_move(call, &member, attempts) => {
                    route.forget_refusals();
                    attempts += 1;
                    continue;
                }
            };
            let error = match sent {
                Ok(response) => match check_status(response.headers()) {
                    Ok(()) => return Ok((self.accepted(call, &member, response), client, connection)),
                    Err(status) if route.should_retry(&member, &status) => continue,
                    Err(_) => return Ok((response, client, connection)),
                },
                // tonic also applies the deadline, but reports a different error.
                Err(_) if call.deadline.is_some_and(|deadline| deadline <= Instant::now()) => {
                    return Err(deadline_exceeded());
                }
                Err(error) => error,
            };
            let (failure, known) = client.report_failure(&connection, &error);
            attempts += 1;
            let should_retry = match failure {
                // Each endpoint may fail twice: its old connection, and a new one while it restarts.
                Failure::NotSent => attempts <= 2 * self.members.all().len(),
                Failure::Broken => call.method.row().may_repeat && attempts <= READ_RETRIES_MAX,
                Failure::Refused => false,
            };
            if !should_retry {
                return Err(client_status(&known, &error));
            }
        }
    }

    /// Forwards a call and returns the complete encoded response, which is charged to the caller while it exists. A
    /// read whose response finds no memory is repeated when there is some.
    pub async fn call(&self, call: &Call) -> Result<Bytes, Status> {
        let mut memory = call.reserve_window().await?;
        loop {
            let fits = |memory: &mut Charge, bytes| memory.try_set(bytes) || !call.method.row().may_repeat;
            let bytes = match self.receive(call, &mut memory, fits).await? {
                Received::Whole(message) => return Ok(Arc::new(memory).attach(message)),
                Received::Begun(response) => response.len,
            };
            drop(memory);
            // The keys may grow meanwhile.
            memory = with_deadline(call.deadline, call.account.reserve(bytes + bytes / 8)).await?;
        }
    }

    /// Forwards a unary call. If `fits` accepts the length of the response, reads all of it and charges it to `memory`.
    /// A read whose response is cut off is repeated.
    pub async fn receive(
        &self,
        call: &Call,
        memory: &mut Charge,
        fits: impl Fn(&mut Charge, usize) -> bool,
    ) -> Result<Received, Status> {
        let (window_bytes, mut retries) = (memory.bytes(), 0);
        loop {
            let (response, client, connection) = self.send(call).await?;
            let reading = async {
                let whole =
                    WholeResponse::begin(response, (client, connection), call.deadline, self.recv_bytes_max).await?;
                if !fits(memory, whole.len) {
                    return Ok(Received::Begun(Box::new(whole)));
                }
                memory.set(whole.len);
                self.finish(whole).await.map(Received::Whole)
            };
            match reading.await {
                Err(error) if error.is_cut_off && call.method.row().may_repeat && retries < READ_RETRIES_MAX => {
                    memory.set(window_bytes);
                    retries += 1;
                }
                outcome => return Ok(outcome?),
            }
        }
    }

    /// Makes a call at each member that can be reached. Returns the encoded responses, of which there is at least one.
    pub async fn call_all(&self, call: &Call) -> Result<Vec<Bytes>, Status> {
        // This waits if no member can be reached.
        let first = with_deadline(call.deadline, self.route(call).next()).await??.member;
        let ask_in_time = async |member: Arc<Member>| {
            let answer = tokio::time::timeout(MEMBER_TIMEOUT, self.call_member(&member, call)).await;
            answer.unwrap_or_else(|_elapsed| Err(deadline_exceeded()))
        };
        let mut reachable = self.members.all().to_vec();
        reachable.retain(|member| member.health() != Health::Silent || Arc::ptr_eq(member, &first));
        let outcomes = join_all(reachable.into_iter().map(ask_in_time)).await;
        let responses: Vec<Bytes> = outcomes.iter().flatten().cloned().collect();
        if responses.is_empty() {
            let failure = outcomes.into_iter().find_map(Result::err);
            return Err(failure.unwrap_or_else(|| Status::unavailable("no member responds")));
        }
        Ok(responses)
    }

    /// Makes a call at one member after the other, so that it never occupies a majority. Fails unless all succeed.
    pub async fn call_each(&self, call: &Call) -> Result<Bytes, Status> {
        let mut outcome = Ok(Bytes::new());
        for member in self.members.all().to_vec() {
            let reached =
                tokio::time::timeout(MEMBER_TIMEOUT, member.client_for(&Owner::Anonymous, Span::Short).connection())
                    .await;
            let response = match reached {
                Ok(_) => self.call_member(&member, call).await,
                Err(_elapsed) => Err(Status::failed_precondition("the gRPC proxy can't reach one of its members")),
            };
            outcome = outcome.and(response);
        }
        outcome
    }

    async fn call_member(&self, member: &Member, call: &Call) -> Result<Bytes, Status> {
        let client = member.client_for(&Owner::Anonymous, Span::Short);
        let mut connection = with_deadline(call.deadline, client.connection()).await?;
        let response = with_deadline(call.deadline, send_on(&mut connection, call, call.metadata.clone())).await??;
        let source = (client, connection);
        Ok(self.finish(WholeResponse::begin(response, source, call.deadline, self.recv_bytes_max).await?).await?)
    }

    async fn finish(&self, whole: WholeResponse) -> Result<Bytes, ResponseError> {
        let message = whole.finish().await?;
        self.latest_header.observe(&message);
        Ok(message)
    }

    /// Opens a stream on behalf of a caller, and sends `first`. `on_data` gets the length of each piece that is read.
    pub async fn open<Q, A>(
        &self,
        caller: &Caller,
        path: &'static str,
        first: Q,
        on_data: impl Fn(usize) + Send + 'static,
    ) -> Result<BidiStream<Q, A>, StreamError>
    where
        Q: Message + Clone + Send + Sync + 'static,
        A: Message + Default + Send + Sync + 'static,
    {
        let mut route = Route::new(&self.members, self.owner_of(caller), Span::Lasting);
        // A watch whose token has expired survives only on its current member, so a slow answer is not worth moving it.
        let may_lose_watches = caller.token().is_some() && path == Method::Watch.path();
        let tolerated = if may_lose_watches { Health::Doubtful } else { Health::Serving };
        loop {
            let mut source = route.next().await?;
            let mut leaving = self.leaving(&source.member, tolerated);
            let (requests, body) = request_stream(first.clone());
            let request = http_request(PathAndQuery::from_static(path), route.metadata(caller.metadata()), body);
            let opened = tokio::select! {
                opened = exchange(&mut source.connection, request) => opened,
                _ = &mut leaving => {
                    route.forget_refusals();
                    continue;
                }
            };
            match opened.and_then(|response| check_status(response.headers()).map(|()| response.into_body())) {
                Ok(body) => {
                    let count = move |frame: Frame<Bytes>| {
                        frame.data_ref().iter().for_each(|data| on_data(data.len()));
                        frame
                    };
                    let responses = Messages::new(Body::new(body.map_frame(count)), self.recv_bytes_max);
                    return Ok(BidiStream {
                        requests,
                        responses,
                        response_type: PhantomData,
                        source,
                        leaving,
                        caller: caller.clone(),
                        recent_caller: self.recent_caller.clone(),
                    });
                }
                Err(status) if route.should_retry(&source.member, &status) => {}
                // No member has a leader, and the caller wants to know that.
                Err(status) if Health::of_refusal(status.message()) == Some(Health::Leaderless) => {
                    return Err(StreamError { status, is_transient: false });
                }
                Err(status) => return Err(report(&source, &status).into()),
            }
        }
    }
}

/// Returns the status for the client. A broken connection is not used again.
fn report(source: &Attempt, status: &Status) -> Status {
    client_status(&source.client.report_failure(&source.connection, status).1, status)
}

/// Lets a response fail when `end` resolves.
fn until(body: Body, end: BoxFuture<'static, Status>) -> Body {
    Body::new(StreamBody::new(stream::try_unfold((body, end), |(mut body, mut end)| async move {
        let frame = tokio::select! {
            biased;
            frame = body.frame() => frame.transpose()?,
            status = &mut end => return Err(status),
        };
        Ok(frame.map(|frame| (frame, (body, end))))
    })))
}

/// The body of a stream of requests, and the queue for those after the first.
fn request_stream<Q: Message + Send + 'static>(first: Q) -> (mpsc::Sender<Q>, Body) {
    let (requests, outbound) = mpsc::channel(REQUEST_QUEUE_MAX);
    // The queue is new, so it is not full.
    let _sent = requests.try_send(first);
    let encode = |request: Q| length_prefixed(&request.encode_to_vec());
    let frames = ReceiverStream::new(outbound).map(encode).ready_chunks(REQUEST_QUEUE_MAX);
    let body = StreamBody::new(frames.map(|messages| Ok::<_, Status>(Frame::data(Bytes::from(messages.concat())))));
    (requests, Body::new(body))
}

async fn send_on(
    connection: &mut Connection,
    call: &Call,
    metadata: HeaderMap,
) -> Result<http::Response<Body>, Status> {
    let body = Body::new(Full::new(length_prefixed(&call.message)));
    exchange(connection, http_request(path(call), metadata, body)).await
}

async fn exchange(connection: &mut Connection, request: http::Request<Body>) -> Result<http::Response<Body>, Status> {
    let sending = async {
        std::future::poll_fn(|context| connection.channel.poll_ready(context)).await?;
        connection.channel.call(request).await
    };
    sending.await.map_err(|error| Status::from_error(Box::new(error)))
}

fn path(call: &Call) -> PathAndQuery {
    let path = call.method.path();
    PathAndQuery::from_maybe_shared(path).expect("invariant: names in the table of calls are valid in paths")
}

fn http_request(path: PathAndQuery, metadata: HeaderMap, body: Body) -> http::Request<Body> {
    let mut request = http::Request::new(body);
    *request.method_mut() = http::Method::POST;
    *request.version_mut() = http::Version::HTTP_2;
    *request.uri_mut() = path.into();
    *request.headers_mut() = metadata;
    request.headers_mut().insert("te", HeaderValue::from_static("trailers"));
    request.headers_mut().insert("content-type", HeaderValue::from_static("application/grpc"));
    request
}

/// The status for the client. The status of a member is unchanged; that of a failed connection has the text of Go's
/// library.
pub fn client_status(known: &Error, status: &Status) -> Status {
    match known {
        Error::Status { code, text } if *code != status.code() || text != status.message() => {
            Status::new(*code, text.clone())
        }
        _ => status.clone(),
    }
}

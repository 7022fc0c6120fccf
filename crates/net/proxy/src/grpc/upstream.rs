//! Connections to the members of the cluster, and calls over them.
//!
//! If a request could not be sent, or a member [can't serve it](super::route), the call goes to the next member. Reads are also repeated if their result is
//! unknown. If no member can be reached, calls wait for a few seconds, so that a restart causes no errors.

use std::marker::PhantomData;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use client::{Client, Connection, Error, Failure};
use futures_util::StreamExt;
use futures_util::future::join_all;
use http::uri::PathAndQuery;
use http::{HeaderMap, HeaderValue};
use http_body::Frame;
use http_body_util::{BodyExt, Full, StreamBody};
use httpserver::framing::length_prefixed;
use prost::Message;
use proto::calls::{Flow, Method};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::body::Body;
use tonic::{Code, Status};
use tower::Service;

use super::call::{Call, Caller, WINDOW_BYTES, deadline_exceeded, malformed_response, with_deadline};
use super::latest_header::LatestHeader;
use super::messages::{Messages, check_status};
use super::route::{Route, lacks_leader};
use super::users::{IDLE_TIME, Users};
use super::whole_response::WholeResponse;

/// How long a call waits until a member can be reached.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(4);
/// How long a call to all members waits for one of them. It is below the timeout of `etcdctl`.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(3);
/// How often a read is repeated if its connection breaks.
const READ_RETRIES_MAX: usize = 3;
/// The capacity of a stream's request queue.
const REQUEST_QUEUE_MAX: usize = 16;

/// The connections to the cluster.
pub struct Upstream {
    /// For the proxy itself, and for callers without a token.
    client: Mutex<Arc<Client>>,
    users: Mutex<Users>,
    pub latest_header: Arc<LatestHeader>,
    /// The largest accepted response.
    pub recv_bytes_max: usize,
}

/// A bidirectional stream to a member.
pub struct BidiStream<Q, A> {
    pub requests: mpsc::Sender<Q>,
    responses: Messages,
    response_type: PhantomData<A>,
    connection: Connection,
    client: Arc<Client>,
}

impl<Q, A: Message + Default> BidiStream<Q, A> {
    /// `None` at the end. A broken connection is not used again. Cancel-safe.
    pub async fn next(&mut self) -> Result<Option<A>, StreamError> {
        match self.responses.next().await {
            Ok(message) => Ok(message.map(A::decode).transpose().map_err(malformed_response)?),
            Err(status) => Err(client_status(&self.client.report_failure(&self.connection, &status).1, &status).into()),
        }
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

/// A client for [`Upstream`].
pub fn new_client(config: client::Config) -> Result<Client, Error> {
    Client::with_stream_window(config, WINDOW_BYTES)
}

impl Upstream {
    pub fn new(client: Client, recv_bytes_max: usize) -> Upstream {
        Upstream {
            client: Mutex::new(Arc::new(client)),
            users: Mutex::default(),
            latest_header: Arc::default(),
            recv_bytes_max,
        }
    }

    pub fn client(&self) -> Client {
        Client::clone(&self.common_client())
    }

    fn common_client(&self) -> Arc<Client> {
        self.client.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn client_for(&self, caller: &Caller) -> Arc<Client> {
        let common = self.common_client();
        let Some(token) = caller.token() else { return common };
        self.users().client_for(token, common)
    }

    fn client_for_call(&self, call: &Call) -> Arc<Client> {
        if matches!(call.method, Method::Lock | Method::Campaign | Method::Observe) {
            let common = self.common_client();
            return self.users().client_for_waiter(common);
        }
        self.client_for(&call.caller())
    }

    pub fn users(&self) -> MutexGuard<'_, Users> {
        self.users.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Never ends.
    pub async fn close_idle_connections(&self) {
        loop {
            tokio::time::sleep(IDLE_TIME / 2).await;
            self.users().close_idle();
        }
    }

    /// Replaces the client for new calls. Calls in progress continue with the previous one.
    pub fn replace(&self, client: Client) {
        *self.client.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(client);
    }

    /// Waits for a connection to a member.
    async fn connection(client: Arc<Client>, deadline: Option<Instant>) -> Result<(Arc<Client>, Connection), Status> {
        let connecting = tokio::time::timeout(CONNECT_TIMEOUT, client.connection());
        match with_deadline(deadline, connecting).await? {
            Ok(connection) => Ok((client, connection)),
            Err(_elapsed) => {
                let why = client.last_failure().unwrap_or_else(|| "no member responds".to_owned());
                Err(Status::unavailable(why))
            }
        }
    }

    /// Forwards a call, and returns when the response begins. Later errors must be reported to the returned client,
    /// together with the connection.
    pub async fn send(&self, call: &Call) -> Result<(http::Response<Body>, Arc<Client>, Connection), Status> {
        let mut attempts = 0;
        let mut route = Route::new(&call.metadata, call.method.flow() == Flow::Unary);
        loop {
            let (client, offered) = Self::connection(self.client_for_call(call), call.deadline).await?;
            let (mut connection, metadata) = route.next(&client, offered, call.metadata.clone());
            let error = match with_deadline(call.deadline, send_on(&mut connection, call, metadata)).await? {
                Ok(response) => match check_status(response.headers()) {
                    Err(status) if route.goes_on(&client, &connection, &status).await => continue,
                    _ => return Ok((response, client, connection)),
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
                Failure::NotSent => attempts <= 2 * client.endpoints().len(),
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
            let (response, client, connection) = self.send(call).await?;
            let whole =
                WholeResponse::begin(response, (client, connection), call.deadline, self.recv_bytes_max).await?;
            let bytes = whole.len;
            if memory.try_set(bytes) || !call.method.row().may_repeat {
                memory.set(bytes);
                return Ok(Arc::new(memory).attach(self.finish(whole).await?));
            }
            drop((whole, memory));
            // The keys may grow meanwhile.
            memory = with_deadline(call.deadline, call.account.reserve(bytes + bytes / 8)).await?;
        }
    }

    /// Makes a call at each member that can be reached. Returns the encoded responses, of which there is at least one.
    pub async fn call_all(&self, call: &Call) -> Result<Vec<Bytes>, Status> {
        // A user's own connections may be too new to be all open.
        let (client, _) = Self::connection(self.common_client(), call.deadline).await?;
        let ask = async |mut connection: Connection| {
            let response =
                with_deadline(call.deadline, send_on(&mut connection, call, call.metadata.clone())).await??;
            let source = (client.clone(), connection);
            self.finish(WholeResponse::begin(response, source, call.deadline, self.recv_bytes_max).await?).await
        };
        let ask_in_time = async |connection| {
            let answer = tokio::time::timeout(MEMBER_TIMEOUT, ask(connection)).await;
            answer.unwrap_or_else(|_elapsed| Err(deadline_exceeded()))
        };
        let outcomes = join_all(client.open_connections().into_iter().map(ask_in_time)).await;
        let responses: Vec<Bytes> = outcomes.iter().flatten().cloned().collect();
        if responses.is_empty() {
            let failure = outcomes.into_iter().find_map(Result::err);
            return Err(failure.unwrap_or_else(|| Status::unavailable("no member responds")));
        }
        Ok(responses)
    }

    async fn finish(&self, whole: WholeResponse) -> Result<Bytes, Status> {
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
        let mut route = Route::new(&caller.metadata(), true);
        loop {
            let (client, offered) = Self::connection(self.client_for(caller), None).await?;
            let (mut connection, metadata) = route.next(&client, offered, caller.metadata());
            let (requests, body) = request_stream(first.clone());
            let opened = exchange(&mut connection, http_request(PathAndQuery::from_static(path), metadata, body)).await;
            match opened.and_then(|response| check_status(response.headers()).map(|()| response.into_body())) {
                Ok(body) => {
                    let count = move |frame: Frame<Bytes>| {
                        frame.data_ref().iter().for_each(|data| on_data(data.len()));
                        frame
                    };
                    let responses = Messages::new(Body::new(body.map_frame(count)), self.recv_bytes_max);
                    return Ok(BidiStream { requests, responses, response_type: PhantomData, connection, client });
                }
                Err(status) if route.goes_on(&client, &connection, &status).await => {}
                // No member has a leader, and the caller wants to know that.
                Err(status) if lacks_leader(&status) => return Err(StreamError { status, is_transient: false }),
                Err(status) => {
                    return Err(client_status(&client.report_failure(&connection, &status).1, &status).into());
                }
            }
        }
    }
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

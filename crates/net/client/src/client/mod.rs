//! The client: unary calls with retries, and streams.

mod login;

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use proto::calls::ACCEPTS_LEARNER;
use proto::errors::ClientError;
use tokio::time::Instant;
use tokio_stream::Stream;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::{AsciiMetadataKey, AsciiMetadataValue};
use tonic::transport::Channel;
use tonic::{Code, Request, Status, Streaming};
use tonic_prost::ProstCodec;

use crate::auth::{Auth, AuthToken};
use crate::config::{Config, FailedAttempt};
use crate::error::Error;
use crate::failure::{Failure, classify};
use crate::method::Method;
use crate::pool::{Connection, Pool};
use crate::raw::{EncodedRequestCodec, RawCodec};

const ATTEMPTS_MAX: u32 = 100;
const RETRY_PAUSE: Duration = Duration::from_millis(25);
/// The paths of the calls that etcd lacks begin with this.
const OWN_CALLS: &str = "/quoratepb.";
/// The metadata key of the auth token.
const TOKEN_KEY: &str = "token";
/// Servers count requests by the API version of the client.
const API_VERSION_KEY: &str = "client-api-version";
const API_VERSION: &str = concat!(env!("CARGO_PKG_VERSION_MAJOR"), ".", env!("CARGO_PKG_VERSION_MINOR"));

/// A client of a cluster. Clones share its connections.
#[derive(Clone)]
pub struct Client {
    config: Arc<Config>,
    pool: Arc<Pool>,
    pub(crate) auth: Arc<Auth>,
    deadline: Option<Instant>,
    metadata: Vec<(AsciiMetadataKey, AsciiMetadataValue)>,
}

/// The default flow-control window of a response.
const STREAM_WINDOW: u32 = 2 << 20;

impl Client {
    /// Validates the configuration. The client connects when the first call needs it, on the runtime of that call.
    pub fn new(config: Config) -> Result<Client, Error> {
        Client::with_stream_window(config, STREAM_WINDOW)
    }

    /// Like [`Client::new`]. A member sends at most `bytes` bytes of each response before the caller reads them.
    pub fn with_stream_window(config: Config, bytes: u32) -> Result<Client, Error> {
        let (pool, auth) = (Arc::new(Pool::new(&config, bytes)?), Arc::new(Auth::new(&config)?));
        Ok(Client { config: Arc::new(config), pool, auth, deadline: None, metadata: Vec::new() })
    }

    /// Returns a clone with connections of its own. If there is an `address`, they go there, and the host name of the endpoint
    /// is only used for TLS and in requests. See [`Config::addresses_of`].
    pub fn with_new_connections(&self, address: Option<SocketAddr>) -> Client {
        Client { pool: Arc::new(self.pool.duplicate(&self.config, address)), ..self.clone() }
    }

    /// Returns a clone whose unary calls fail at `deadline`. It doesn't apply to streams opened with [`Client::open`].
    pub fn until(&self, deadline: Option<Instant>) -> Client {
        Client { deadline, ..self.clone() }
    }

    /// Returns a clone that sends another metadata entry with every call, such as `hasleader` with the value `true`.
    pub fn with_metadata(&self, key: &'static str, value: &'static str) -> Client {
        let mut client = self.clone();
        client.metadata.push((AsciiMetadataKey::from_static(key), AsciiMetadataValue::from_static(value)));
        client
    }

    /// Returns a clone whose reads a learner of Quorate serves too, if it is the only endpoint. Logins and the calls that etcd
    /// lacks don't need this.
    pub fn accepting_learner(&self) -> Client {
        if self.pool.len() == 1 { self.with_metadata(ACCEPTS_LEARNER, "true") } else { self.clone() }
    }

    /// The endpoints as configured.
    pub fn endpoints(&self) -> &[String] {
        &self.config.endpoints
    }

    /// The configuration of this client.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Waits for a connection, for callers that use gRPC directly. They pass errors to [`Client::report_failure`].
    pub async fn connection(&self) -> Connection {
        self.pool.pick().await
    }

    /// The connections that are open now, one for each endpoint at most.
    pub fn open_connections(&self) -> Vec<Connection> {
        self.pool.all_live()
    }

    /// Classifies the error of a call over this connection. If the connection is broken, later calls use another one.
    pub fn report_failure(&self, connection: &Connection, status: &Status) -> (Failure, Error) {
        let (failure, error) = classify(status);
        if failure != Failure::Refused {
            self.pool.report_broken(connection);
        }
        (failure, error)
    }

    /// The error of the last attempt to connect, if an endpoint is unreachable.
    pub fn last_failure(&self) -> Option<String> {
        self.pool.last_failure()
    }

    /// Whether an endpoint has accepted the last connection, but the handshake of TLS or HTTP/2 has failed.
    pub fn has_failed_handshake(&self) -> bool {
        self.pool.has_failed_handshake()
    }

    /// Makes a unary call. Reads are repeated while the service is unavailable, writes only if they were not sent. What
    /// a learner refuses goes to another endpoint. If the server rejects the auth token, the call gets a new one.
    pub async fn call<Req, Res>(&self, method: &Method<Req, Res>, request: Req) -> Result<Res, Error>
    where
        Req: Message + Clone + 'static,
        Res: Message + Default + 'static,
    {
        let accepting = method.path.starts_with(OWN_CALLS).then(|| self.accepting_learner());
        decode(accepting.as_ref().unwrap_or(self).call_encoded(EncodedCall::new(method, &request)).await?)
    }

    /// Boxed and not generic, so that it is compiled once and not for each method in each crate that calls it.
    fn call_encoded(&self, call: EncodedCall) -> BoxFuture<'_, Result<Bytes, Error>> {
        Box::pin(async move {
            let mut token = self.with_deadline(self.token()).await??;
            let mut attempt = 1;
            loop {
                match self.call_with_token(&token, &call).await {
                    Err(error) if attempt < ATTEMPTS_MAX && self.auth.needs_new_token(error.known()) => {}
                    result => return result,
                }
                if attempt > 1 {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                token = self.with_deadline(self.refresh_token(&token)).await??;
                attempt += 1;
            }
        })
    }

    /// Makes a unary call with this token, without renewing it.
    async fn call_with_token(&self, token: &AuthToken, call: &EncodedCall) -> Result<Bytes, Error> {
        let mut attempt = 0;
        loop {
            let (failure, endpoint, error) = match self.attempt(token, call).await {
                Ok(response) => return Ok(response),
                Err(failed) => failed,
            };
            self.report_attempt(call.path, &endpoint, attempt, &error);
            attempt += 1;
            if !self.pause_for_retry(attempt, &failure, &error, call.read).await {
                return Err(error);
            }
        }
    }

    /// Whether a call is made again after this many failed attempts. Pauses after each round of the endpoints.
    async fn pause_for_retry(&self, attempts: u32, failure: &Failure, error: &Error, may_repeat: bool) -> bool {
        let is_repeatable = match error {
            _ if self.is_for_another_endpoint(error) => true,
            Error::Status { code: Code::Unavailable, .. } => may_repeat || *failure == Failure::NotSent,
            // The other end has given up, while the caller still waits.
            Error::Status { code: Code::Cancelled | Code::DeadlineExceeded, .. } => may_repeat,
            _ => false,
        };
        if !is_repeatable || attempts >= ATTEMPTS_MAX {
            return false;
        }
        if (attempts as usize).is_multiple_of(self.pool.len()) {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        true
    }

    /// Whether a learner has refused a call, which another endpoint may serve.
    pub(crate) fn is_for_another_endpoint(&self, error: &Error) -> bool {
        self.pool.len() > 1 && error.known() == Some(ClientError::NotSupportedForLearner)
    }

    async fn attempt(&self, token: &AuthToken, call: &EncodedCall) -> Result<Bytes, (Failure, String, Error)> {
        if let Err(error) = self.check_size(call.request.len()) {
            return Err((Failure::Refused, self.pool.first_name().to_owned(), error));
        }
        let connection = self.with_deadline(self.pool.pick()).await;
        let connection = connection.map_err(|error| (Failure::Refused, self.pool.first_name().to_owned(), error))?;
        let endpoint = self.pool.name(&connection).to_owned();
        let mut grpc = self.grpc(connection.channel.clone());
        let response = self.with_deadline(async {
            grpc.ready().await.map_err(|error| Status::from_error(Box::new(error)))?;
            grpc.unary(self.request(token, call.request.clone()), PathAndQuery::from_static(call.path), RawCodec).await
        });
        match response.await {
            Ok(Ok(response)) => Ok(response.into_inner()),
            Ok(Err(status)) => {
                let (failure, error) = self.report_failure(&connection, &status);
                Err((failure, endpoint, error))
            }
            Err(deadline) => Err((Failure::Refused, endpoint, deadline)),
        }
    }

    /// Opens a bidirectional stream. `outbound` must yield a message at once, because servers respond only after the
    /// first one.
    pub async fn open<Req, Res>(
        &self,
        stream: &'static str,
        outbound: impl Stream<Item = Req> + Send + 'static,
    ) -> Result<Streaming<Res>, Error>
    where
        Req: Message + Send + Sync + 'static,
        Res: Message + Default + Send + Sync + 'static,
    {
        let token = self.stream_token().await?;
        let connection = self.pool.pick().await;
        let mut grpc = self.grpc(connection.channel.clone());
        let opened = async {
            grpc.ready().await.map_err(|error| Status::from_error(Box::new(error)))?;
            grpc.streaming(self.request(&token, outbound), PathAndQuery::from_static(stream), ProstCodec::default())
                .await
        };
        match opened.await {
            Ok(response) => Ok(response.into_inner()),
            Err(status) => Err(self.report_failure(&connection, &status).1),
        }
    }

    /// Opens a stream of responses to one request, within the deadline. Until the server has accepted it, it is repeated
    /// like a read.
    pub async fn open_answers<Req, Res>(&self, stream: &'static str, request: Req) -> Result<Streaming<Res>, Error>
    where
        Req: Message + Send + Sync + 'static,
        Res: Message + Default + Send + Sync + 'static,
    {
        let (request, mut attempts) = (Bytes::from(request.encode_to_vec()), 0);
        let mut token = self.with_deadline(self.stream_token()).await??;
        loop {
            let connection = self.with_deadline(self.pool.pick()).await?;
            let mut grpc = self.grpc(connection.channel.clone());
            let opened = self.with_deadline(async {
                grpc.ready().await.map_err(|error| Status::from_error(Box::new(error)))?;
                let (request, path) = (self.request(&token, request.clone()), PathAndQuery::from_static(stream));
                grpc.server_streaming(request, path, EncodedRequestCodec::default()).await
            });
            let (failure, error) = match opened.await? {
                Ok(response) => return Ok(response.into_inner()),
                Err(status) => self.report_failure(&connection, &status),
            };
            attempts += 1;
            if attempts < ATTEMPTS_MAX && self.auth.needs_new_token(error.known()) {
                token = self.with_deadline(self.refresh_token(&token)).await??;
            } else if !self.pause_for_retry(attempts, &failure, &error, true).await {
                return Err(error);
            }
        }
    }

    /// Waits for the next message of an open stream, within the deadline.
    pub async fn within<T>(&self, part: impl Future<Output = Result<T, Status>>) -> Result<T, Error> {
        self.with_deadline(part).await?.map_err(|status| self.stream_error(&status))
    }

    /// Converts the error of an open stream.
    pub(crate) fn stream_error(&self, status: &Status) -> Error {
        classify(status).1
    }

    fn grpc(&self, channel: Channel) -> Grpc<Channel> {
        Grpc::new(channel).max_decoding_message_size(self.config.max_recv_bytes).max_encoding_message_size(usize::MAX)
    }

    fn request<T>(&self, token: &AuthToken, message: T) -> Request<T> {
        let mut request = Request::new(message);
        request.metadata_mut().insert(API_VERSION_KEY, AsciiMetadataValue::from_static(API_VERSION));
        if let Some(token) = &token.value {
            request.metadata_mut().insert(TOKEN_KEY, token.clone());
        }
        for (key, value) in &self.metadata {
            request.metadata_mut().insert(key.clone(), value.clone());
        }
        if let Some(deadline) = self.deadline {
            // The server's timeout is slightly longer, so that the client's own deadline decides.
            request.set_timeout(deadline.saturating_duration_since(Instant::now()) + Duration::from_millis(500));
        }
        request
    }

    fn check_size(&self, size: usize) -> Result<(), Error> {
        let limit = self.config.max_send_bytes;
        if size > limit {
            let text = format!("trying to send message larger than max ({size} vs. {limit})");
            return Err(Error::Status { code: Code::ResourceExhausted, text });
        }
        Ok(())
    }

    async fn with_deadline<T>(&self, work: impl Future<Output = T>) -> Result<T, Error> {
        let exceeded = || Error::DeadlineExceeded { cause: self.pool.last_failure() };
        match self.deadline {
            None => Ok(work.await),
            // The timer rounds up to a millisecond, in which a fast server could still respond.
            Some(deadline) if deadline <= Instant::now() => Err(exceeded()),
            Some(deadline) => tokio::time::timeout_at(deadline, work).await.map_err(|_elapsed| exceeded()),
        }
    }

    fn report_attempt(&self, method: &str, endpoint: &str, attempt: u32, error: &Error) {
        if let Some(observer) = &self.config.observer {
            observer(&FailedAttempt { method, endpoint, attempt, code: error.code(), text: error.rpc_text() });
        }
    }
}

pub(crate) type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A unary call without its message types.
struct EncodedCall {
    path: &'static str,
    read: bool,
    request: Bytes,
}

impl EncodedCall {
    fn new<Req: Message, Res>(method: &Method<Req, Res>, request: &Req) -> EncodedCall {
        EncodedCall { path: method.path, read: method.read, request: request.encode_to_vec().into() }
    }
}

fn decode<Res: Message + Default>(response: Bytes) -> Result<Res, Error> {
    Res::decode(response).map_err(|error| Error::Status { code: Code::Internal, text: error.to_string() })
}

//! Converts JSON text, as it arrives, into gRPC frames.

use axum::body::Body;
use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{Stream, StreamExt};
use grpc::call::exhausted;
use httpserver::framing::length_prefixed;
use memory_budget::{Account, IncomingRequest};
use protojson::table::Message;
use protojson::{JsonError, Splitter};
use tonic::Status;

/// The allowance for JSON text, in bytes for each byte of the message: the names and quotes of small fields take about
/// this much.
const TEXT_FACTOR: usize = 8;

/// Chunks of JSON text.
pub type Source = BoxStream<'static, Result<Bytes, Status>>;

pub fn of_body(body: Body) -> Source {
    body.into_data_stream().map(|chunk| chunk.map_err(|_| Status::cancelled("context canceled"))).boxed()
}

/// The largest text of one message.
pub fn text_bytes_max(receive_bytes_max: usize) -> usize {
    receive_bytes_max.saturating_mul(TEXT_FACTOR)
}

/// The objects in a JSON text.
pub struct Objects {
    source: Source,
    splitter: Splitter,
    text_bytes_max: usize,
    ended: bool,
    incoming: IncomingRequest,
    has_started: bool,
}

impl Objects {
    pub fn new(source: Source, text_bytes_max: usize, account: &Account) -> Objects {
        let (splitter, incoming) = (Splitter::default(), IncomingRequest::new(account));
        Objects { source, splitter, text_bytes_max, ended: false, incoming, has_started: false }
    }

    /// The next object, converted by `read`, or `None` at the end of the text.
    pub async fn next<T>(&mut self, read: impl FnOnce(&[u8]) -> Result<T, JsonError>) -> Result<Option<T>, Status> {
        loop {
            let bad = |error: JsonError| Status::invalid_argument(error.to_string());
            if let Some(object) = self.splitter.next_object().map_err(bad)? {
                self.incoming.complete();
                self.has_started = true;
                return read(object).map(Some).map_err(bad);
            }
            if self.splitter.pending_bytes() > self.text_bytes_max {
                let (bytes, max) = (self.splitter.pending_bytes(), self.text_bytes_max);
                return Err(Status::resource_exhausted(format!(
                    "the text of a request is larger than max ({bytes} vs. {max})"
                )));
            }
            if self.ended {
                return self.splitter.finish().map(|()| None).map_err(bad);
            }
            match self.next_chunk().await? {
                Some(chunk) => {
                    self.splitter.feed(&chunk);
                    self.incoming.set_bytes(self.splitter.shrink()).map_err(exhausted)?;
                }
                None => self.ended = true,
            }
        }
    }

    /// The next chunk of text. Fails if this request has to give up its memory.
    async fn next_chunk(&mut self) -> Result<Option<Bytes>, Status> {
        self.incoming.set_bytes(self.splitter.shrink()).map_err(exhausted)?;
        // Between two requests, a stream may be silent for long.
        if self.splitter.pending_bytes() == 0 && self.has_started {
            return self.source.next().await.transpose();
        }
        self.incoming.wait_for(self.source.next()).await.map_err(exhausted)?.transpose()
    }
}

/// The requests in a JSON text.
pub struct Requests {
    message: &'static Message,
    objects: Objects,
}

impl Requests {
    pub fn new(message: &'static Message, source: Source, text_bytes_max: usize, account: &Account) -> Requests {
        Requests { message, objects: Objects::new(source, text_bytes_max, account) }
    }

    /// The next request as a gRPC frame, or `None` at the end of the text.
    pub async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        let message = self.message;
        self.objects.next(|object| Ok(length_prefixed(&protojson::from_json(message, object)?))).await
    }

    /// The request of a unary call. An empty body stands for the empty message.
    pub async fn only(&mut self) -> Result<Bytes, Status> {
        let request = self.next().await?.unwrap_or_else(|| length_prefixed(&[]));
        // From here on, the call charges the request.
        self.objects.incoming.set_bytes(self.objects.splitter.shrink()).map_err(exhausted)?;
        Ok(request)
    }

    /// Discards the rest of the body, so that the client can finish sending. Never resolves, so that it can run in a
    /// `select!` beside the response.
    pub async fn drain(&mut self) {
        while let Some(Ok(_)) = self.objects.source.next().await {}
        std::future::pending().await
    }

    /// All requests as the body of a call. Each is read when the call asks for it.
    pub fn into_frames(self) -> impl Stream<Item = Result<Bytes, Status>> + Send {
        stream::unfold(Some(self), |requests| async move {
            let mut requests = requests?;
            match requests.next().await {
                Ok(frame) => frame.map(|frame| (Ok(frame), Some(requests))),
                Err(status) => Some((Err(status), None)),
            }
        })
    }
}

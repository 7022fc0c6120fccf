//! Relays responses from a member to a client: counts the messages, limits their size, and maps their keys if there is
//! a namespace. If the connection to the member breaks, the call ends with a status, as clients expect.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{Buf, Bytes, BytesMut};
use http::HeaderMap;
use http_body::Frame;
use httpserver::framing::{PREFIX_BYTES, Prefix, length_prefixed};
use memory_budget::Charge;
use prost::Message;
use proto::calls::Flow;
use proto::etcdserverpb::ResponseHeader;
use tonic::Status;
use tonic::body::Body;

use super::call::WINDOW_BYTES;
use super::latest_header::LatestHeader;
use super::metrics::CallRecorder;

/// Maps an encoded message.
pub type MapMessage = Arc<dyn Fn(Bytes) -> Result<Bytes, Status> + Send + Sync>;
/// Maps the error of a broken connection to the status for the client.
pub type MapStatus = Arc<dyn Fn(&Status) -> Status + Send + Sync>;

/// How a response is relayed.
pub struct RelayOptions {
    pub map_message: Option<MapMessage>,
    pub recorder: CallRecorder,
    pub map_status: MapStatus,
    pub latest_header: Arc<LatestHeader>,
    /// The largest accepted message.
    pub message_bytes_max: usize,
    pub memory: Window,
}

/// Covers what the member can have sent and the proxy has not relayed yet.
pub struct Window {
    charge: Charge,
    /// Whether all of it was charged before the call. Calls that may wait for long, or mostly get little, don't do that.
    is_reserved: bool,
    flow: Flow,
}

impl Window {
    pub fn new(charge: Charge, flow: Flow) -> Window {
        Window { is_reserved: charge.bytes() > 0, charge, flow }
    }

    /// The client gets a piece, and may never ask for the next one.
    fn await_client(&mut self, message_bytes_left: usize) {
        let left = if self.flow == Flow::Unary { message_bytes_left } else { usize::MAX };
        self.set(left.min(WINDOW_BYTES as usize));
    }

    fn set(&mut self, bytes: usize) {
        if !self.is_reserved {
            self.charge.set(bytes);
        }
    }
}

/// The body of a relayed response.
pub struct RelayedBody {
    inner: Body,
    options: RelayOptions,
    /// How many bytes of the current message have not been relayed yet.
    message_bytes_left: usize,
    /// Bytes that can't be relayed yet: an incomplete prefix or, if messages are mapped, an incomplete message.
    buffer: BytesMut,
    ended: bool,
}

impl RelayedBody {
    pub fn new(inner: Body, options: RelayOptions) -> RelayedBody {
        RelayedBody { inner, options, message_bytes_left: 0, buffer: BytesMut::new(), ended: false }
    }

    /// Accepts the next bytes. Returns those that can be relayed now.
    fn relay(&mut self, data: Bytes) -> Result<Bytes, Status> {
        if self.options.map_message.is_none() && self.buffer.is_empty() && data.len() <= self.message_bytes_left {
            self.message_bytes_left -= data.len();
            return Ok(data);
        }
        self.buffer.extend_from_slice(&data);
        let mut out = BytesMut::new();
        loop {
            let passed = self.message_bytes_left.min(self.buffer.len());
            out.extend_from_slice(&self.buffer.split_to(passed));
            self.message_bytes_left -= passed;
            let Some(prefix) = Prefix::parse(&self.buffer) else { break };
            prefix.check_length(self.options.message_bytes_max).map_err(Status::resource_exhausted)?;
            let whole = self.buffer.len() >= prefix.end();
            if whole || self.options.map_message.is_none() {
                self.options.latest_header.observe(&self.buffer[PREFIX_BYTES..]);
                self.options.recorder.sent();
            }
            match &self.options.map_message {
                None => {
                    self.message_bytes_left = prefix.length;
                    out.extend_from_slice(&self.buffer.split_to(PREFIX_BYTES));
                }
                Some(map_message) if whole => {
                    self.buffer.advance(PREFIX_BYTES);
                    out.extend_from_slice(&length_prefixed(&map_message(
                        self.buffer.split_to(prefix.length).freeze(),
                    )?));
                }
                Some(_) => break,
            }
        }
        if self.buffer.is_empty() {
            // An idle stream must not keep the memory of its largest message.
            self.buffer = BytesMut::new();
        }
        Ok(out.freeze())
    }

    fn end_with(&mut self, status: &Status) -> Option<Result<Frame<Bytes>, Status>> {
        self.ended = true;
        self.options.recorder.set_code(status.code());
        let mut trailers = HeaderMap::new();
        Some(status.add_header(&mut trailers).map(|()| Frame::trailers(trailers)))
    }
}

impl http_body::Body for RelayedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        while !this.ended {
            let Poll::Ready(frame) = Pin::new(&mut this.inner).poll_frame(context) else {
                this.options.memory.set(this.buffer.len());
                return Poll::Pending;
            };
            match frame {
                None => this.ended = true,
                Some(Err(status)) => {
                    let status = (this.options.map_status)(&status);
                    return Poll::Ready(this.end_with(&status));
                }
                Some(Ok(frame)) => match frame.into_data() {
                    Err(frame) => {
                        if let Some(trailers) = frame.trailers_ref() {
                            this.options.recorder.set_code_from(trailers);
                        }
                        return Poll::Ready(Some(Ok(frame)));
                    }
                    Ok(data) => match this.relay(data) {
                        Ok(bytes) if bytes.is_empty() => {}
                        Ok(bytes) => {
                            this.options.memory.await_client(this.message_bytes_left);
                            return Poll::Ready(Some(Ok(Frame::data(bytes))));
                        }
                        Err(status) => return Poll::Ready(this.end_with(&status)),
                    },
                },
            }
        }
        Poll::Ready(None)
    }

    fn is_end_stream(&self) -> bool {
        self.ended || (self.buffer.is_empty() && self.inner.is_end_stream())
    }
}

/// The header at the beginning of an encoded response. `None` if it is missing or incomplete.
pub fn response_header(message: &[u8]) -> Option<ResponseHeader> {
    const FIRST_FIELD: u8 = 0x0a;
    let [FIRST_FIELD, length, rest @ ..] = message else { return None };
    // Headers are short, so the length is a single byte.
    let length = usize::from(*length).min(0x80);
    rest.get(..length).filter(|_| length < 0x80).and_then(|bytes| ResponseHeader::decode(bytes).ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grpc::metrics::Metrics;
    use http_body_util::BodyExt;
    use http_body_util::{Full, StreamBody};
    use proto::calls::Method;
    use proto::etcdserverpb::PutResponse;

    fn relay_options(
        map_message: Option<MapMessage>,
        metrics: &Arc<Metrics>,
        latest_header: &Arc<LatestHeader>,
    ) -> RelayOptions {
        RelayOptions {
            map_message,
            recorder: CallRecorder::begin(metrics, Method::Put),
            map_status: Arc::new(|_| Status::unavailable("broken")),
            latest_header: latest_header.clone(),
            message_bytes_max: 100,
            memory: Window::new(
                memory_budget::Ledger::new(None).open(memory_budget::CallerId::Local).response(),
                Flow::ServerStream,
            ),
        }
    }

    fn put(revision: i64) -> Vec<u8> {
        let header = ResponseHeader { cluster_id: u64::MAX, revision, ..ResponseHeader::default() };
        PutResponse { header: Some(header), prev_kv: None }.encode_to_vec()
    }

    #[tokio::test]
    async fn messages_are_recognized_in_chunks_of_any_size() {
        let bytes = [length_prefixed(&put(7)), length_prefixed(b""), length_prefixed(&put(9))].concat();
        for size in [1, 3, 5, 6, 30, 1000] {
            for map_message in [None, Some(Arc::new(Ok) as MapMessage)] {
                let (metrics, latest_header) = (Arc::default(), Arc::default());
                let parts: Vec<_> =
                    bytes.chunks(size).map(|part| Ok::<_, Status>(Frame::data(Bytes::copy_from_slice(part)))).collect();
                let body = Body::new(StreamBody::new(tokio_stream::iter(parts)));
                let changed = map_message.is_some();
                let relayed = RelayedBody::new(body, relay_options(map_message, &metrics, &latest_header));
                assert_eq!(relayed.collect().await.expect("it arrives").to_bytes(), bytes, "in parts of {size}");
                assert!(metrics.page(&memory_budget::Ledger::new(None)).contains("grpc_server_msg_sent_total{grpc_method=\"Put\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"} 3\n"));
                assert!(!changed || latest_header.revision() == 9);
            }
        }
    }

    #[tokio::test]
    async fn errors_end_the_response_with_a_status() {
        let (metrics, latest_header) = (Arc::default(), Arc::default());
        let large = Body::new(Full::new(length_prefixed(&[0; 101])));
        let ended =
            RelayedBody::new(large, relay_options(None, &metrics, &latest_header)).collect().await.expect("no error");
        assert_eq!(ended.trailers().expect("a status")["grpc-status"], "8");
        let parts = [Ok(Frame::data(length_prefixed(b"abc"))), Err(Status::unknown("h2"))];
        let body = Body::new(StreamBody::new(tokio_stream::iter(parts)));
        let ended =
            RelayedBody::new(body, relay_options(None, &metrics, &latest_header)).collect().await.expect("no error");
        assert_eq!(ended.trailers().expect("a status")["grpc-status"], "14");
        assert_eq!(ended.to_bytes(), length_prefixed(b"abc"));
    }

    #[tokio::test]
    async fn a_stream_pays_for_its_window_while_its_client_is_behind() {
        use futures_util::{FutureExt, StreamExt, stream};
        let options = relay_options(None, &Arc::default(), &Arc::default());
        let account = options.memory.charge.account().clone();
        let frames = stream::iter([Ok::<_, Status>(Frame::data(length_prefixed(b"abc")))]).chain(stream::pending());
        let mut relayed = RelayedBody::new(Body::new(StreamBody::new(frames)), options);
        let mut read = || (relayed.frame().now_or_never().is_some(), account.ledger().used_bytes());
        assert_eq!([read(), read()], [(true, 1 << 20), (false, 0)]);
    }

    #[test]
    fn headers_are_found_at_the_beginning() {
        assert_eq!(response_header(&put(5)).map(|header| header.revision), Some(5));
        assert_eq!(
            (
                response_header(b""),
                response_header(b"\x0a"),
                response_header(b"\x0a\x09\x01"),
                response_header(b"\x12\x00")
            ),
            (None, None, None, None)
        );
    }
}

//! Exports spans of gRPC calls to an OpenTelemetry collector (`--enable-distributed-tracing`).
//!
//! A traced call costs two random numbers and an entry in a bounded queue, which a separate thread empties. If the
//! collector is slow or unavailable, spans are dropped; calls never wait.

pub mod attribute;
mod context;
mod export;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use http::HeaderMap;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{Span, Status};
use tokio::sync::mpsc;

use self::context::Parent;
pub use self::export::Exporter;
use proto::calls::{Method, Row};

/// Decides which calls are traced, and queues their spans.
pub struct Tracer {
    /// A trace is recorded if the lower 63 bits of its ID are less than this.
    sampling_bound: u64,
    queue: mpsc::Sender<Span>,
    /// The spans that were dropped because the queue was full.
    dropped: Arc<AtomicU64>,
}

/// A traced call in progress.
pub struct TracedCall {
    tracer: Arc<Tracer>,
    method: Method,
    remote: Option<SocketAddr>,
    trace_id: [u8; 16],
    span_id: [u8; 8],
    parent: Option<Parent>,
    start: SystemTime,
    began: Instant,
}

const MILLION: u128 = 1_000_000;

impl Tracer {
    fn new(sampling_per_million: u32, queue: mpsc::Sender<Span>, dropped: Arc<AtomicU64>) -> Tracer {
        let sampling_bound = u128::from(sampling_per_million) * (1 << 63) / MILLION;
        Tracer { sampling_bound: u64::try_from(sampling_bound).unwrap_or(u64::MAX), queue, dropped }
    }

    /// The caller's decision applies. If there is none, the ID of the new trace decides, so that all services decide
    /// alike.
    pub fn begin(
        self: &Arc<Tracer>,
        method: Method,
        headers: &HeaderMap,
        remote: Option<SocketAddr>,
    ) -> Option<TracedCall> {
        let parent = Parent::of(headers);
        let trace_id = match &parent {
            Some(parent) => parent.trace_id,
            None if self.sampling_bound == 0 => return None,
            None => rand::random(),
        };
        let is_sampled = parent.as_ref().map_or_else(|| self.samples(trace_id), |parent| parent.is_sampled);
        is_sampled.then(|| TracedCall {
            tracer: self.clone(),
            method,
            remote,
            trace_id,
            span_id: rand::random(),
            parent,
            start: SystemTime::now(),
            began: Instant::now(),
        })
    }

    fn samples(&self, trace_id: [u8; 16]) -> bool {
        let [.., a, b, c, d, e, f, g, h] = trace_id;
        u64::from_be_bytes([a, b, c, d, e, f, g, h]) >> 1 < self.sampling_bound
    }
}

impl TracedCall {
    /// Queues the span. `code` is the gRPC status code.
    pub fn end(self, code: i32) {
        let start = self.start.duration_since(UNIX_EPOCH).unwrap_or_default();
        let nanos = |since: std::time::Duration| u64::try_from(since.as_nanos()).unwrap_or(u64::MAX);
        let Row { path, service, short_name: method, .. } = *self.method.row();
        let name = path.trim_start_matches('/');
        let mut attributes = vec![
            attribute::text("rpc.system", "grpc"),
            attribute::text("rpc.service", service),
            attribute::text("rpc.method", method),
            attribute::int("rpc.grpc.status_code", code.into()),
        ];
        if let Some(remote) = self.remote {
            attributes.push(attribute::text("net.sock.peer.addr", remote.ip().to_string()));
            attributes.push(attribute::int("net.sock.peer.port", remote.port().into()));
        }
        let (parent, state) = self.parent.map_or((Vec::new(), String::new()), |p| (p.span_id.to_vec(), p.state));
        let span = Span {
            trace_id: self.trace_id.to_vec(),
            span_id: self.span_id.to_vec(),
            trace_state: state,
            parent_span_id: parent,
            name: name.to_owned(),
            kind: SpanKind::Server as i32,
            start_time_unix_nano: nanos(start),
            end_time_unix_nano: nanos(start + self.began.elapsed()),
            attributes,
            status: is_server_fault(code).then_some(Status { code: StatusCode::Error as i32, ..Default::default() }),
            ..Default::default()
        };
        if self.tracer.queue.try_send(span).is_err() {
            self.tracer.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Reports whether a status code means a fault of the server, not of its client.
fn is_server_fault(code: i32) -> bool {
    use tonic::Code::{DataLoss, DeadlineExceeded, Internal, Unavailable, Unimplemented, Unknown};
    [Unknown, DeadlineExceeded, Unimplemented, Internal, Unavailable, DataLoss]
        .iter()
        .any(|fault| *fault as i32 == code)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tracer(sampling_per_million: u32, capacity: usize) -> (Arc<Tracer>, mpsc::Receiver<Span>) {
        let (queue, spans) = mpsc::channel(capacity);
        (Arc::new(Tracer::new(sampling_per_million, queue, Arc::default())), spans)
    }

    fn put() -> Method {
        Method::of_path("/etcdserverpb.KV/Put").unwrap()
    }

    fn called_by(flags: &str) -> HeaderMap {
        let parent = format!("00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-{flags}");
        [(http::HeaderName::from_static("traceparent"), parent.parse().unwrap())].into_iter().collect()
    }

    #[test]
    fn the_caller_decides_and_otherwise_the_sampling_rate() {
        let begins = |rate: u32, headers: &HeaderMap| tracer(rate, 1).0.begin(put(), headers, None).is_some();
        for rate in [0, 1_000_000] {
            assert!(begins(rate, &called_by("01")) && !begins(rate, &called_by("00")));
            assert_eq!(begins(rate, &HeaderMap::new()), rate > 0);
        }
        let half = tracer(500_000, 1).0;
        let [mut low, mut high] = [[0xff; 16]; 2];
        (low[8], high[8]) = (0x7f, 0x80);
        assert!(half.samples(low) && !half.samples(high), "the same ids as by OpenTelemetry's own rule");
    }

    #[test]
    fn a_span_describes_its_call_and_a_full_queue_drops_it() {
        let (tracer, mut spans) = tracer(0, 1);
        let begin = || tracer.begin(put(), &called_by("01"), Some(([127, 0, 0, 1], 5).into())).unwrap();
        begin().end(14);
        begin().end(0);
        assert_eq!(tracer.dropped.load(Ordering::Relaxed), 1, "the queue was full");
        let span = spans.try_recv().unwrap();
        assert_eq!((span.name.as_str(), span.kind()), ("etcdserverpb.KV/Put", SpanKind::Server));
        assert_eq!((span.trace_id[0], span.parent_span_id[0], span.span_id.len()), (0x0a, 0xb7, 8));
        assert_eq!(span.status.as_ref().map(Status::code), Some(StatusCode::Error));
        assert!(span.attributes.contains(&attribute::int("rpc.grpc.status_code", 14)));
        assert!(span.attributes.contains(&attribute::text("net.sock.peer.addr", "127.0.0.1")));
        assert!(span.start_time_unix_nano > 0 && span.end_time_unix_nano >= span.start_time_unix_nano);
    }
}

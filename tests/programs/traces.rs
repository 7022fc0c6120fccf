//! Traces, sent to a small OpenTelemetry collector.

use crate::common::{Server, put};
use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::response::Response;
use client::rpc::etcdserverpb::kv_client::KvClient;
use http_body_util::{BodyExt, Full};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::Span;
use prost::Message;
use proto::etcdserverpb::{PutRequest, RangeRequest};
use telemetry::traces::attribute;
use testkit::TempDir;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

/// The path of the method that accepts spans.
const EXPORT: &str = "/opentelemetry.proto.collector.trace.v1.TraceService/Export";

type Received = mpsc::UnboundedReceiver<(Resource, Span)>;

/// Accepts one request and responds as gRPC does: with an empty message, then the code.
async fn take(State(received): State<mpsc::UnboundedSender<(Resource, Span)>>, request: Request) -> Response {
    assert_eq!(
        (request.uri().path(), request.headers()["content-type"].as_bytes()),
        (EXPORT, &b"application/grpc"[..])
    );
    let body = to_bytes(request.into_body(), usize::MAX).await.expect("a body");
    for of_resource in ExportTraceServiceRequest::decode(&body[5..]).expect("a message").resource_spans {
        let resource = of_resource.resource.expect("a resource");
        for span in of_resource.scope_spans.into_iter().flat_map(|scope| scope.spans) {
            received.send((resource.clone(), span)).expect("the test receives");
        }
    }
    let end = async {
        Some(Ok([("grpc-status".parse().expect("a name"), "0".parse().expect("a value"))].into_iter().collect()))
    };
    let body = Body::new(Full::new(bytes::Bytes::from_static(&[0; 5])).with_trailers(end));
    Response::builder().header("content-type", "application/grpc").body(body).expect("an answer")
}

/// Starts a collector. Returns its address and the received spans.
async fn collector() -> (String, Received) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    let (sender, received) = mpsc::unbounded_channel();
    let router = axum::Router::new().fallback(take).with_state(sender);
    tokio::spawn(async move { axum::serve(listener, router).await });
    (address, received)
}

fn traced<T>(message: T, trace: u8, flags: &str) -> tonic::Request<T> {
    let mut request = tonic::Request::new(message);
    let parent = format!("00-{:032x}-00000000000000aa-{flags}", trace);
    request.metadata_mut().insert("traceparent", parent.parse().expect("a value"));
    request
}

fn key(key: &'static str) -> PutRequest {
    PutRequest { key: key.into(), ..Default::default() }
}

#[tokio::test]
async fn calls_are_traced_if_their_client_is() {
    let (address, mut received) = collector().await;
    let scratch = TempDir::new("traces");
    let flags = [
        "--experimental-enable-distributed-tracing",
        "--distributed-tracing-address",
        &address,
        "--distributed-tracing-service-name=shop",
        "--distributed-tracing-instance-id=m1",
    ];
    let server = Server::start(&scratch.path().join("m1.etcd"), &flags).await;
    let mut kv = KvClient::new(server.channel().await);
    put(&mut kv, "a", Vec::new()).await.expect("put without a trace context");
    kv.put(traced(key("a"), 1, "00")).await.expect("put of a trace that is not recorded");
    kv.put(traced(key("a"), 2, "01")).await.expect("put");
    kv.put(traced(key(""), 3, "01")).await.expect_err("without a key");
    kv.range(traced(RangeRequest { key: "a".into(), ..Default::default() }, 4, "01")).await.expect("a range");
    let mut spans = Vec::new();
    for (trace, name, code) in [(2, "KV/Put", 0), (3, "KV/Put", 3), (4, "KV/Range", 0)] {
        let (resource, span) = received.recv().await.expect("a span");
        let who = [attribute::text("service.name", "shop"), attribute::text("service.instance.id", "m1")];
        assert_eq!(resource.attributes, who);
        assert_eq!((span.trace_id[15], span.name.as_str()), (trace, format!("etcdserverpb.{name}").as_str()));
        assert_eq!(span.parent_span_id, [0, 0, 0, 0, 0, 0, 0, 0xaa]);
        assert!(span.attributes.contains(&attribute::int("rpc.grpc.status_code", code)), "{span:?}");
        spans.push(span.span_id);
    }
    spans.sort();
    spans.dedup();
    assert_eq!(spans.len(), 3, "each has its own id");
    kv.put(traced(key("a"), 5, "01")).await.expect("put");
    tokio::task::spawn_blocking(|| server.stop()).await.expect("stopped");
    assert_eq!(received.recv().await.expect("the last one leaves before the process ends").1.trace_id[15], 5);
}

#[tokio::test]
async fn an_unreachable_collector_has_no_effect() {
    let scratch = TempDir::new("untraced");
    // No process listens on this port.
    let flags = [
        "--enable-distributed-tracing",
        "--distributed-tracing-address=127.0.0.1:1",
        "--distributed-tracing-sampling-rate=1000000",
    ];
    let server = Server::start(&scratch.path().join("m1.etcd"), &flags).await;
    let mut kv = KvClient::new(server.channel().await);
    for _ in 0..100 {
        put(&mut kv, "a", Vec::new()).await.expect("put");
    }
    server.stop();
}

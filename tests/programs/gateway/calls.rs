//! Calls with a single response.

use super::*;
use serde_json::json;
use testkit::gateway::replay;

#[test]
fn recorded_calls_replay() {
    // The calls were recorded with etcd's default.
    let server = server(&["--cors=*"]);
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/compatibility/transcripts/gateway");
    let report = replay::replay(&folder, &server.address).expect("readable");
    assert!(report.wrong.is_empty(), "{}", report.wrong.join("\n"));
    assert_eq!(report.same + report.expected, 162);
}

#[test]
fn the_gateway_can_be_disabled() {
    let server = server(&["--enable-grpc-gateway=false"]);
    for path in ["/v3/kv/range", "/v3/nosuch", "/v3/openapi.json"] {
        let (status, exchange) = post(&server, path, &[], "{\"key\":\"YQ==\"}");
        assert_eq!((status, exchange.header("content-type")), (404, Some("text/plain; charset=utf-8")), "{path}");
    }
}

#[test]
fn the_document_is_served() {
    let server = server(&[]);
    let mut exchange = Exchange::begin(&server.address, "GET", "/v3/openapi.json", &[], None).expect("sent");
    assert_eq!(exchange.head().expect("an answer"), 200);
    assert_eq!(exchange.header("content-type"), Some("application/json"));
    assert_eq!(exchange.rest().expect("a body"), protojson::OPENAPI.as_bytes());
    for method in protojson::table::Method::all() {
        for path in method.paths {
            // For a path with a method, GET is the wrong HTTP method. All other paths do not exist.
            let mut exchange = Exchange::begin(&server.address, "GET", path, &[], None).expect("sent");
            assert_eq!(exchange.head().expect("an answer"), 501, "{path}");
        }
    }
}

#[test]
fn responses_have_a_content_type() {
    let server = server(&[]);
    let (status, mut exchange) = post(&server, "/v3/kv/put", &[], "{\"key\":\"YQ==\",\"value\":\"MQ==\"}");
    assert_eq!(status, 200);
    assert_eq!(exchange.header("grpc-metadata-content-type"), Some("application/grpc"));
    assert_eq!(exchange.header("access-control-allow-origin"), None);
    let length: usize = exchange.header("content-length").expect("a length").parse().expect("a number");
    assert_eq!(exchange.rest().expect("a body").len(), length);
}

#[test]
fn errors_match_the_reported_release() {
    let missing = "{\"key\":\"YQ==\",\"lease\":\"77\"}";
    let text = "etcdserver: requested lease not found";
    for (release, body, locked) in [
        ("3.7", json!({"code": 5, "message": text}), 400),
        ("3.5", json!({"error": text, "code": 5, "message": text}), 400),
        ("3.4", json!({"error": text, "message": text, "code": 5}), 412),
    ] {
        let server = server(&["--compat-version", release]);
        assert_eq!(call(&server, "/v3/kv/put", missing), (404, body));
        assert_eq!(call(&server, "/v3/maintenance/transfer-leadership", "{\"targetID\":\"1\"}").0, locked, "{release}");
        let wrong = if release == "3.7" { 501 } else { 405 };
        let mut exchange = Exchange::begin(&server.address, "GET", "/v3/kv/put", &[], None).expect("sent");
        assert_eq!(exchange.head().expect("an answer"), wrong, "{release}");
    }
}

#[test]
fn a_call_may_set_its_deadline() {
    let server = server(&[]);
    for id in ["1", "2"] {
        let lease = format!("{{\"TTL\":\"600\",\"ID\":\"{id}\"}}");
        assert_eq!(call(&server, "/v3/lease/grant", &lease).0, 200);
    }
    assert_eq!(call(&server, "/v3/lock/lock", "{\"name\":\"YQ==\",\"lease\":\"1\"}").0, 200);
    let second = "{\"name\":\"YQ==\",\"lease\":\"2\"}";
    let (status, mut exchange) = post(&server, "/v3/lock/lock", &[("Grpc-Timeout", "200m")], second);
    let late = json!({"code": 4, "message": "context deadline exceeded"});
    assert_eq!((status, value(&exchange.rest().expect("a body"))), (504, late.clone()));
    let (status, mut exchange) = post(&server, "/v3/lock/lock", &[("Grpc-Timeout", "zz")], second);
    let bad = json!({"code": 3, "message": "invalid grpc-timeout: zz"});
    assert_eq!((status, value(&exchange.rest().expect("a body"))), (400, bad));
    let (status, mut exchange) =
        post(&server, "/v3/election/observe", &[("Grpc-Timeout", "2S")], "{\"name\":\"YQ==\"}");
    // The lock is the first key with the name, so there is a holder before the deadline.
    assert_eq!(status, 200);
    assert!(next(&mut exchange)["result"]["kv"].is_object());
    assert_eq!(next(&mut exchange), json!({"error": late}));
}

#[test]
fn calls_are_counted_in_the_metrics() {
    let server = server(&[]);
    assert_eq!(call(&server, "/v3/kv/put", "{\"key\":\"YQ==\"}").0, 200);
    assert_eq!(call(&server, "/v3/kv/put", "{}").0, 400);
    let mut exchange =
        Exchange::begin(&server.address, "GET", "/metrics", &[("Connection", "close")], None).expect("sent");
    exchange.head().expect("an answer");
    let page = String::from_utf8(exchange.rest().expect("a page")).expect("text");
    for series in [
        "grpc_server_handled_total{grpc_code=\"OK\",grpc_method=\"Put\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"} 1",
        "grpc_server_handled_total{grpc_code=\"InvalidArgument\",grpc_method=\"Put\",grpc_service=\"etcdserverpb.KV\",\
         grpc_type=\"unary\"} 1",
        "etcd_server_client_requests_total{client_api_version=\"unknown\",type=\"unary\"} 2",
    ] {
        assert!(page.contains(series), "{series}");
    }
}

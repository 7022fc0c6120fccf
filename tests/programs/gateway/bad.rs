//! Bad requests.

use super::*;
use serde_json::json;

#[test]
fn deeply_nested_and_large_json_is_refused() {
    let server = server(&[]);
    let txn = "{\"success\":[{\"request_txn\":".repeat(50_000);
    assert_eq!(call(&server, "/v3/kv/txn", &txn).0, 400);
    let closed = txn + "{}" + &"}]}".repeat(50_000);
    assert_eq!(call(&server, "/v3/kv/txn", &closed).0, 400);
    let nested = "{\"success\":[{\"request_txn\":".repeat(30) + "{}" + &"}]}".repeat(30);
    assert_eq!(call(&server, "/v3/kv/txn", &nested).0, 200, "some depth is in order");
    let brackets = "{\"unknown\":".to_owned() + &"[".repeat(1_000_000) + &"]".repeat(1_000_000) + ",\"key\":\"YQ==\"}";
    assert_eq!(call(&server, "/v3/kv/range", &brackets).0, 200, "what is not known is passed over");
    let large = format!("{{\"key\":\"YQ==\",\"value\":\"{}\"}}", "A".repeat(2_900_000));
    let expected = json!({"code": 8, "message": "grpc: received message larger than max (2175008 vs. 2097152)"});
    assert_eq!(call(&server, "/v3/kv/put", &large), (429, expected));
    assert_eq!(call(&server, "/v3/kv/put", "{\"key\":\"YQ==\"}").0, 200);
}

#[test]
fn an_endless_body_is_cut_off() {
    let server = server(&[]);
    let mut exchange = Exchange::connect(&server.address).expect("connected");
    exchange.set_timeout(TIMEOUT).expect("set");
    exchange.send(b"POST /v3/kv/put HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\n").expect("sent");
    exchange.send_chunk(b"{\"key\":\"").expect("sent");
    let chunk = vec![b'A'; 1 << 20];
    // The server may respond and close the connection before it has read everything.
    let sent = (0..64).take_while(|_| exchange.send_chunk(&chunk).is_ok()).count();
    assert!(sent >= 16, "refused after {sent} MiB");
    assert!(exchange.head().is_ok_and(|status| status == 429) || sent < 64);
    assert_eq!(call(&server, "/v3/kv/put", "{\"key\":\"YQ==\"}").0, 200);
}

#[test]
fn streams_refuse_invalid_json() {
    let server = server(&[]);
    let expected = json!({"code": 3, "message": "unexpected EOF"});
    for path in ["/v3/maintenance/snapshot", "/v3/election/observe"] {
        assert_eq!(call(&server, path, "{\"ID\":"), (400, expected.clone()), "{path}");
    }
    for path in ["/v3/watch", "/v3/lease/keepalive"] {
        assert_eq!(call(&server, path, "{\"ID\":"), (400, json!({"error": expected})), "{path}");
    }
    assert_eq!(call(&server, "/v3/lease/keepalive", ""), (200, "".into()));
}

#[test]
fn methods_and_paths() {
    let server = server(&[]);
    let status = |method: &str, path: &str, headers: &[(&str, &str)]| {
        let mut exchange =
            Exchange::begin(&server.address, method, path, headers, Some(b"{\"key\":\"YQ==\"}")).expect("sent");
        exchange.set_timeout(TIMEOUT).expect("set");
        exchange.head().expect("an answer")
    };
    for (method, path, wanted) in [
        ("POST", "/v3/kv/range", 200),
        ("POST", "/v3/kv/range?key=Yg==", 200),
        ("POST", "/v3beta/kv/range", 200),
        ("POST", "/v3/kv/%72ange", 200),
        ("POST", "/v3alpha/kv/range", 404),
        ("POST", "/v3/kv/range/", 404),
        ("POST", "/v3/kv/Range", 404),
        ("POST", "/v3/", 404),
        ("POST", "/v3/%ff", 404),
        ("POST", "/v3", 307),
        ("POST", "/v3//kv/range", 307),
        ("POST", "/version/../v3/kv/range", 307),
        ("PATCH", "/v3/kv/range", 501),
        ("BREW", "/v3/kv/range", 501),
        ("OPTIONS", "/v3/kv/range", 200),
    ] {
        assert_eq!(status(method, path, &[]), wanted, "{method} {path}");
    }
    let form = [("Content-Type", "application/x-www-form-urlencoded"), ("X-HTTP-Method-Override", "GET")];
    assert_eq!(status("POST", "/v3/kv/range", &form), 501);
    assert_eq!(status("POST", "/v3/kv/range", &form[1..]), 200);
}

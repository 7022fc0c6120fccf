//! Host names, foreign pages, the read-only mode, and the files.

use super::{base64, start};
use crate::common::{get, http};
use proto::calls::{Changes, Method};
use serde_json::json;
use std::io::Read;

const READ_ONLY: &str = "the console is read-only: start etcd with --console-write";
const MARK: (&str, &str) = ("x-quorate-console", "1");
const PUT: &str = r#"{"key":"YQ==","value":"YQ=="}"#;

#[tokio::test]
async fn only_known_hosts_are_served_and_every_response_restricts_the_browser() {
    let console = start("hosts", &["--console-allowed-hosts", "a.example, https://B.example:8443/"]).await;
    for (host, is_allowed) in [
        ("127.0.0.1:1", true),
        ("localhost", true),
        ("a.example:443", true),
        ("b.EXAMPLE.", true),
        ("c.example", false),
        ("a.example.c.example", false),
        ("127.0.0.1.c.example", false),
        ("192.0.2.1", false),
        ("", false),
    ] {
        for (line, status) in
            [("GET /", 200), ("GET /none", 404), ("POST /api/session", 200), ("POST /v3/auth/status", 200)]
        {
            let response = console.browser.send(line, &[("host", host), MARK], "").await;
            assert_eq!(response.status(), if is_allowed { status } else { 421 }, "{line} for {host}");
            let policy = response.headers()["content-security-policy"].to_str().expect("text");
            assert!(policy.starts_with("default-src 'none'; script-src 'self';"), "{policy}");
            assert!(policy.contains("frame-ancestors 'none'"), "{policy}");
            assert_eq!(response.headers()["x-content-type-options"], "nosniff");
        }
    }
    for path in ["/metrics", "/debug/vars", "/v2/keys", "/v3beta/kv/put", "/package.json", "/../Cargo.toml"] {
        assert_eq!(console.browser.send(&format!("POST {path}"), &[MARK], PUT).await.status(), 404, "{path}");
    }
    for path in ["/", "/api/session"] {
        assert_eq!(http(console.server.port, "GET", path).0, 404, "{path} at the client URL");
    }
}

#[tokio::test]
async fn requests_of_foreign_pages_change_nothing() {
    let console = start("forged", &["--console-write"]).await;
    let own = console.browser.url.to_string();
    let socket = [("connection", "upgrade"), ("upgrade", "websocket"), MARK];
    for (method, headers, status) in [
        ("POST", &[("content-type", "text/plain")][..], 403),
        ("POST", &[("origin", own.as_str())], 403),
        ("POST", &[MARK, ("origin", "http://c.example")], 403),
        ("POST", &[MARK, ("origin", "http://127.0.0.1:1")], 403),
        ("POST", &[MARK, ("origin", "null")], 403),
        ("POST", &[MARK, ("sec-fetch-site", "same-site")], 403),
        ("OPTIONS", &[("origin", "http://c.example"), ("access-control-request-method", "POST")], 405),
        ("GET", &[MARK], 405),
        ("GET", &socket, 403),
        ("POST", &socket, 403),
    ] {
        for path in ["/v3/kv/put", "/api/overview"] {
            let response = console.browser.send(&format!("{method} {path}"), headers, PUT).await;
            assert_eq!(response.status(), status, "{method} {path} {headers:?}");
            assert!(!response.headers().contains_key("access-control-allow-origin"));
        }
    }
    let mut kv = console.server.kv().await;
    assert_eq!(get(&mut kv, "a").await.count, 0);
    // The second is what a proxy sends that replaces the Host header.
    for headers in
        [&[MARK, ("origin", &own)][..], &[MARK, ("origin", "https://c.example"), ("sec-fetch-site", "same-origin")]]
    {
        assert_eq!(console.browser.send("POST /v3/kv/put", headers, PUT).await.status(), 200);
    }
    assert_eq!(get(&mut kv, "a").await.kvs[0].version, 2);
}

#[tokio::test]
async fn a_read_only_console_proposes_nothing() {
    let console = start("read-only", &["--enable-grpc-gateway=false"]).await;
    let browser = &console.browser;
    browser.overview("a cluster version", |overview| !overview["cluster_version"].is_null()).await;
    let index = async || browser.ok("/v3/maintenance/status", "").await["raftIndex"].clone();
    let before = index().await;
    let reads = "Range RangeStream Txn Watch LeaseTimeToLive LeaseLeases MemberList Alarm Status Hash HashKV Snapshot \
        AuthStatus Authenticate UserGet UserList RoleGet RoleList Leader Observe";
    for method in protojson::table::Method::all() {
        let changes = Method::of_path(method.rpc).expect("a row").row().changes;
        if method.rpc.starts_with("/quoratepb.") && changes == Changes::Nothing {
            // If the table of calls is wrong about one of Quorate's own calls, the index below shows it.
            for path in method.paths.iter().filter(|_| !method.rpc.ends_with("/Readiness")) {
                assert_ne!(browser.call(path, "{}").await.err().as_deref(), Some(READ_ONLY), "{path}");
            }
        } else if !reads.split(' ').any(|read| method.rpc.ends_with(&format!("/{read}"))) {
            for path in method.paths {
                assert_eq!(browser.error(path, "{}").await, READ_ONLY, "{path}");
            }
        }
    }
    let key = json!({ "key": base64("a") });
    for (path, body) in [
        ("/v3/kv/pu%74", key.clone()),
        ("/v3/kv/txn", json!({ "success": [{ "request_put": key }] })),
        ("/v3/kv/txn", json!({ "success": [{ "requestRange": key }], "failure": [{ "requestDeleteRange": key }] })),
        ("/v3/kv/txn", json!({ "success": [{ "requestTxn": { "success": [{ "requestPut": key }] } }] })),
        ("/v3/maintenance/alarm", json!({ "action": "ACTIVATE", "alarm": "NOSPACE", "memberID": 1 })),
        ("/v3/maintenance/alarm", json!({ "action": 2, "alarm": "NOSPACE" })),
        ("/api/defragment", json!({ "member_id": "1" })),
        ("/api/move-leader", json!({ "member_id": "1" })),
    ] {
        assert_eq!(browser.error(path, &body).await, READ_ONLY, "{path} {body}");
    }
    let txn = browser.ok("/v3/kv/txn", json!({ "success": [{ "request_range": key }] })).await;
    assert_eq!(txn["succeeded"], true);
    // What follows the first object is ignored.
    browser.ok("/v3/kv/txn", format!("{{}} {}", json!({ "success": [{ "request_put": key }] }))).await;
    assert_eq!(index().await, before);
    // The list of alarms goes through the log, but changes nothing. A check of readiness probes the disks with it.
    assert!(browser.ok("/v3/quorate/readiness", "{}").await["members"][0]["error"].is_null());
    assert!(browser.ok("/v3/maintenance/alarm", json!({ "action": "GET" })).await["alarms"].is_null());
    assert_eq!(browser.ok("/api/session", "").await["write"], false);
}

#[tokio::test]
async fn files_are_compressed_and_revalidated() {
    let console = start("files", &[]).await;
    let plain = console.browser.send("GET /", &[], "").await;
    let page = String::from_utf8_lossy(plain.body());
    assert!(page.starts_with("<!doctype html>") && page.ends_with("</html>\n"), "{page}");
    assert_eq!(plain.headers()["content-type"], "text/html; charset=utf-8");
    let compressed = console.browser.send("GET /index.html", &[("accept-encoding", "gzip, br")], "").await;
    assert_eq!(compressed.headers()["content-encoding"], "gzip");
    let mut unpacked = Vec::new();
    flate2::read::GzDecoder::new(&compressed.body()[..]).read_to_end(&mut unpacked).expect("gzip");
    assert_eq!(plain.body(), &unpacked);
    let etag = plain.headers()["etag"].to_str().expect("text");
    let cached = console.browser.send("GET /", &[("if-none-match", etag)], "").await;
    assert_eq!((cached.status().as_u16(), cached.body().len()), (304, 0));
    assert_eq!(console.browser.send("GET /main.js", &[("if-none-match", etag)], "").await.status(), 200);
}

#[tokio::test]
async fn a_proxy_may_drop_the_port_replace_the_host_and_have_a_password() {
    let console = start("proxy", &["--console-allowed-hosts", "a.example"]).await;
    let own = console.browser.url.authority.as_str();
    for (host, origin, status) in [
        ("localhost", "http://localhost:8080", 200),
        ("[::1]", "http://[::1]:8080", 200),
        (own, "http://a.example:8080", 200),
        ("localhost:8081", "http://localhost:8080", 403),
        ("localhost", "http://c.example:8080", 403),
        (own, "http://a.example.c.example", 403),
    ] {
        let response = console.browser.send("POST /api/session", &[MARK, ("host", host), ("origin", origin)], "").await;
        assert_eq!(response.status(), status, "{origin} at {host}");
    }
    let token = crate::auth::enable(&console.server).await.0.expect("a token");
    for (authorization, token, status) in
        [("Basic YTpi", &*token, 200), ("Bearer a", &token, 200), (&token, "old.1", 403)]
    {
        let headers = [MARK, ("authorization", authorization), ("x-quorate-token", token)];
        let response = console.browser.send("POST /v3/auth/user/list", &headers, "").await;
        assert_eq!(response.status(), status, "{headers:?}");
        assert!(!response.headers().contains_key("www-authenticate"));
    }
}

#[tokio::test]
async fn a_change_for_another_cluster_is_refused() {
    let console = start("identity", &["--console-write"]).await;
    let session = console.browser.ok("/api/session", "").await;
    let own: Vec<&str> = session["identity"].as_str().expect("a text").split(' ').collect();
    for (identity, status) in [
        (["1", own[1], own[2]], 400),
        ([own[0], own[1], "elsewhere"], 400),
        ([own[0], "1", "elsewhere"], 200),
        ([own[0], own[1], own[2]], 200),
    ] {
        let headers = [MARK, ("x-quorate-cluster", &identity.join(" "))];
        assert_eq!(console.browser.send("POST /v3/kv/put", &headers, PUT).await.status(), status, "{identity:?}");
    }
    assert_eq!(console.browser.ok("/api/children", "").await["revision"], 3);
}

//! People see and do through the console what their user may.

use super::{base64, start};
use crate::auth::{self, BAD_TOKEN, DENIED, NO_CREDENTIALS};
use crate::common::put;
use client::rpc::etcdserverpb::auth_client::AuthClient;
use proto::authpb::permission::Type;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

#[tokio::test]
async fn the_endpoints_require_what_the_calls_of_clients_require() {
    let console = start("users", &["--console-write"]).await;
    put(&mut console.server.kv().await, "app/a", Vec::new()).await.expect("a put");
    console.browser.ok("/v3/lease/grant", json!({ "ID": 10, "TTL": 3600 })).await;
    console.browser.ok("/v3/kv/put", json!({ "key": base64("private/a"), "lease": 10 })).await;
    let root = auth::enable(&console.server).await;
    auth::add(&mut AuthClient::new(console.server.channel().await), &root, "ann", Type::Read, ("app/", "app0")).await;
    let (nobody, root) = (&console.browser, console.browser.with_token(root.0));
    let login = nobody.ok("/v3/auth/authenticate", json!({ "name": "ann", "password": "ann-pw" })).await;
    let ann = nobody.with_token(login["token"].as_str().map(str::to_owned));
    let stale = nobody.with_token(Some("unknown.1".into()));
    let member = json!({ "member_id": root.ok("/api/session", "").await["member_id"] });
    for (path, body, is_for_ann) in [
        ("/api/overview", json!({}), true),
        ("/api/children", json!({ "prefix": base64("app/") }), true),
        ("/api/children", json!({ "prefix": base64("app") }), false),
        ("/api/children", json!({}), false),
        ("/api/history", json!({ "key": base64("app/a") }), true),
        ("/api/history", json!({ "key": base64("b") }), false),
        ("/api/deleted", json!({ "key": base64("app/"), "range_end": base64("app0") }), true),
        ("/api/deleted", json!({ "key": base64("app/"), "range_end": base64("b") }), false),
        ("/api/locks", json!({ "start": 0, "limit": 10 }), false),
        ("/api/check-yaml", json!({ "text": "a: 1" }), true),
        ("/api/indent-yaml", json!({ "text": "a: 1" }), true),
        ("/api/read-file", json!({ "name": "a.yaml", "content": base64("a: 1") }), true),
        ("/api/write-yaml", json!({ "pairs": [] }), true),
        ("/api/common-flags", json!({}), false),
        ("/api/snapshot", json!({}), false),
        ("/api/defragment", member.clone(), false),
        ("/api/move-leader", member.clone(), false),
        ("/v3/kv/put", json!({ "key": base64("app/a") }), false),
    ] {
        assert_eq!(nobody.error(path, &body).await, NO_CREDENTIALS.1, "{path}");
        assert_eq!(stale.error(path, &body).await, BAD_TOKEN.1, "{path}");
        assert_eq!(ann.call(path, &body).await.err().as_deref(), (!is_for_ann).then_some(DENIED.1), "{path} {body}");
        root.ok(path, &body).await;
    }
    let who = |session: Value| json!([session["user"], session["admin"], session["permissions"]]);
    let permission = json!({ "key": base64("app/"), "range_end": base64("app0"), "read": true, "write": false });
    assert_eq!(who(ann.ok("/api/session", "").await), json!(["ann", false, [permission]]));
    assert_eq!(who(root.ok("/api/session", "").await), json!(["root", true, []]));
    assert_eq!(who(nobody.ok("/api/session", "").await), json!([null, false, []]));
    assert_eq!(who(stale.ok("/api/session", "").await), json!([null, false, []]));
}

#[tokio::test]
async fn a_link_to_a_snapshot_works_once_and_only_while_the_token_does() {
    let console = start("snapshot", &["--console-write"]).await;
    put(&mut console.server.kv().await, "large", vec![b'x'; 200_000]).await.expect("a put");
    let root = console.browser.with_token(auth::enable(&console.server).await.0);
    let link = async || format!("GET /{}", root.ok("/api/snapshot", "").await["url"].as_str().expect("a URL"));
    let (first, second) = (link().await, link().await);
    let response = console.browser.send(&first, &[], "").await;
    assert_eq!(response.headers()["cache-control"], "no-store");
    let (database, checksum) = response.body().split_at(response.body().len() - 32);
    assert!(database.len() > 200_000);
    assert_eq!(Sha256::digest(database)[..], *checksum);
    for line in [first.as_str(), "GET /api/snapshot", "GET /api/snapshot?ticket="] {
        assert_eq!(console.browser.send(line, &[], "").await.status(), 403, "{line}");
    }
    root.ok("/v3/auth/user/changepw", json!({ "name": "root", "password": "new" })).await;
    assert_eq!(console.browser.send(&second, &[], "").await.status(), 401);
}

#[tokio::test]
async fn the_flags_for_a_new_member_leave_out_identity_and_secrets() {
    let flags = ["--max-txn-ops=77", "--experimental-compaction-sleep-interval=20ms", "--discovery-password=secret"];
    let console = start("common-flags", &flags).await;
    let common = console.browser.ok("/api/common-flags", "").await["flags"].to_string();
    for flag in ["--max-txn-ops=77", "--compaction-sleep-interval=20ms", "--bcrypt-cost=4"] {
        assert!(common.contains(flag), "{flag} in {common}");
    }
    for text in ["secret", "experimental", "--name", "--data-dir", "-urls", "--max-learners"] {
        assert!(!common.contains(text), "{text} in {common}");
    }
}

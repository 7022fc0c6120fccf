//! Tokens and permissions in the JSON gateway.

use super::{Caller, add, enable, login};
use crate::common::Server;
use bytes::Bytes;
use client::rpc::etcdserverpb::auth_client::AuthClient;
use proto::authpb::permission::Type;
use protojson::Escape;
use protojson::table::Method;
use serde_json::{Value, json};
use std::time::Duration;
use testkit::TempDir;
use testkit::http::Exchange;
use tonic::Code;

const TIMEOUT: Duration = Duration::from_secs(30);

/// The result of a call.
pub enum Outcome {
    /// The encoded message.
    Answer(Bytes),
    Error(Code, String),
}

/// Sends a message as JSON and returns the first response; `None` if the gateway has no path for the call.
pub fn call(port: u16, who: &Caller, rpc: &str, message: &[u8]) -> Option<Outcome> {
    let method = Method::all().find(|method| method.rpc == rpc)?;
    let mut text = Vec::new();
    protojson::to_json(method.request(), message, Escape::Minimal, &mut text).expect("a message of this method");
    let headers: Vec<(&str, &str)> = who.0.iter().map(|token| ("Authorization", token.as_str())).collect();
    let (status, answer) = post(port, method.paths[0], &headers, &text);
    let error = answer.get("error").unwrap_or(&answer);
    if let (Some(code), Some(message)) = (error["code"].as_i64(), error["message"].as_str()) {
        assert_ne!(status, 200, "{rpc}: {answer}");
        return Some(Outcome::Error(Code::from_i32(code as i32), message.to_owned()));
    }
    assert_eq!(status, 200, "{rpc}: {answer}");
    let result = if method.server_streams { answer["result"].clone() } else { answer };
    let wire =
        protojson::from_json(method.response(), result.to_string().as_bytes()).expect("a message of this method");
    Some(Outcome::Answer(wire.into()))
}

/// Returns the status and the first line of the response.
fn post(port: u16, path: &str, headers: &[(&str, &str)], body: &[u8]) -> (u16, Value) {
    let address = format!("127.0.0.1:{port}");
    let mut exchange = Exchange::begin(&address, "POST", path, headers, Some(body)).expect("sent");
    exchange.set_timeout(TIMEOUT).expect("set");
    let status = exchange.head().expect("an answer");
    let line = exchange.line().expect("a body").unwrap_or_default();
    (status, serde_json::from_slice(&line).unwrap_or_else(|_| String::from_utf8_lossy(&line).into()))
}

fn error(code: i32, text: &str) -> Value {
    json!({"code": code, "message": text})
}

#[tokio::test]
async fn a_token_is_accepted_in_all_headers() {
    let scratch = TempDir::new("gateway-token");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let root = enable(&server).await;
    let mut auth = AuthClient::new(server.channel().await);
    add(&mut auth, &root, "ann", Type::Read, ("a", "")).await;
    let ann = login(&server, "ann", "ann-pw").await.expect("ann logs in").0.expect("a token");
    let get = |key: &str, headers: &[(&str, &str)]| {
        post(server.port, "/v3/kv/range", headers, format!("{{\"key\":\"{key}\"}}").as_bytes())
    };
    let (a, b) = ("YQ==", "Yg==");
    let bearer = format!("Bearer {ann}");
    for header in [("Authorization", ann.as_str()), ("authorization", &bearer), ("Grpc-Metadata-Token", &ann)] {
        assert_eq!(get(a, &[header]).0, 200, "{header:?}");
        assert_eq!(get(b, &[header]), (403, error(7, "etcdserver: permission denied")), "{header:?}");
    }
    assert_eq!(get(a, &[]), (400, error(3, "etcdserver: user name is empty")));
    for header in
        [("Authorization", "nobody.1"), ("Grpc-Metadata-Token", "nobody.1"), ("Grpc-Metadata-Authorization", "")]
    {
        assert_eq!(get(a, &[header]), (401, error(16, "etcdserver: invalid auth token")), "{header:?}");
    }
    let both = [("Authorization", "nobody.1"), ("Grpc-Metadata-Token", ann.as_str())];
    assert_eq!(get(a, &both).0, 200, "the header token has priority");
    let other = [("Token", ann.as_str()), ("Cookie", &format!("token={ann}")), ("X-Grpc-Metadata-Token", &ann)];
    assert_eq!(get(a, &other), (400, error(3, "etcdserver: user name is empty")), "other headers are ignored");
}

#[tokio::test]
async fn logins_and_users_are_made_in_json() {
    let scratch = TempDir::new("gateway-users");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let send = |path: &str, token: &str, body: Value| {
        let headers: &[(&str, &str)] = if token.is_empty() { &[] } else { &[("Authorization", token)] };
        post(server.port, path, headers, body.to_string().as_bytes())
    };
    assert_eq!(send("/v3/auth/enable", "", json!({})).1, error(9, "etcdserver: root user does not exist"));
    for (path, body) in [
        ("/v3/auth/user/add", json!({"name": "root", "password": "pw"})),
        ("/v3/auth/role/add", json!({"name": "root"})),
        ("/v3/auth/user/grant", json!({"user": "root", "role": "root"})),
        ("/v3/auth/user/add", json!({"name": "cn", "options": {"no_password": true}})),
        ("/v3/auth/enable", json!({})),
    ] {
        assert_eq!(send(path, "", body).0, 200, "{path}");
    }
    let wrong = error(3, "etcdserver: authentication failed, invalid user ID or password");
    let never = error(2, "auth: authentication failed, password was given for no password user");
    for (name, password, refusal) in
        [("root", "no", (400, &wrong)), ("nobody", "pw", (400, &wrong)), ("cn", "pw", (500, &never))]
    {
        let answer = send("/v3/auth/authenticate", "", json!({"name": name, "password": password}));
        assert_eq!((answer.0, &answer.1), refusal, "{name}");
    }
    let (status, answer) = send("/v3/auth/authenticate", "", json!({"name": "root", "password": "pw"}));
    assert_eq!(status, 200, "{answer}");
    let token = answer["token"].as_str().expect("a token").to_owned();
    assert_eq!(send("/v3/auth/user/list", &token, json!({})).1["users"], json!(["cn", "root"]));
    assert_eq!(send("/v3/auth/disable", "", json!({})), (400, error(3, "etcdserver: user name is empty")));
    assert_eq!(send("/v3/auth/disable", &token, json!({})).0, 200);
    assert_eq!(send("/v3/auth/user/list", "", json!({})).0, 200);
}

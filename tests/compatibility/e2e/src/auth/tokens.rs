//! Invalid credentials: expired, stolen, guessed and malformed.

use super::Target;
use super::server::{AuthServer, FAST_PASSWORDS, add_user, put, range, refused};
use crate::BoxError;
use crate::raw;
use client::{Client, methods};
use prost::Message;
use proto::etcdserverpb::*;
use tokio::task::JoinSet;
use tonic::metadata::{AsciiMetadataKey, MetadataMap, MetadataValue};

/// The errors for a token that is no longer valid.
const INVALID_TOKEN: &[&str] = &["invalid auth token", "permission denied", "revision of auth store is old"];
const WRONG_PASSWORD: &[&str] = &["authentication failed, invalid user ID or password"];

/// Checks that a token that is no longer valid gives no access.
async fn expect_invalid(what: &str, bearer: &Client) -> Result<(), BoxError> {
    refused(&format!("{what}: a read"), bearer.call(&methods::RANGE, range("app/1", "")).await, INVALID_TOKEN)?;
    let mut serializable = range("app/1", "");
    serializable.serializable = true;
    refused(&format!("{what}: a serializable read"), bearer.call(&methods::RANGE, serializable).await, INVALID_TOKEN)?;
    refused(&format!("{what}: a put"), put(bearer, "app/1", "x").await, INVALID_TOKEN)?;
    let create = WatchCreateRequest { key: "app/1".into(), start_revision: 1, ..Default::default() };
    let watched = match bearer.watch(create).next().await {
        Some(Ok(answer)) if answer.canceled => Err(client::end_reason(&answer)),
        Some(outcome) => outcome,
        None => return Err(format!("{what}: a watch without an end").into()),
    };
    refused(&format!("{what}: a watch"), watched, INVALID_TOKEN)?;
    let oneself = AuthUserGetRequest { name: "alice".into() };
    let texts = [INVALID_TOKEN, &["user name not found"]].concat();
    refused(&format!("{what}: oneself"), bearer.call(&methods::USER_GET, oneself).await, &texts)
}

pub async fn a_deleted_user(target: Target<'_>) -> Result<(), BoxError> {
    let mut server = AuthServer::start(target, FAST_PASSWORDS).await?;
    let (root, bearer) = (server.user("root"), server.bearer(&server.token("alice").await?));
    put(&bearer, "app/1", "two").await?;
    root.call(&methods::USER_DELETE, AuthUserDeleteRequest { name: "alice".into() }).await?;
    expect_invalid("deleted", &bearer).await?;
    refused("a login", server.user("alice").login().await, WRONG_PASSWORD)?;
    add_user(&root, "alice", "another", "app").await?;
    expect_invalid("made again", &bearer).await?;
    refused("a login with the old password", server.user("alice").login().await, WRONG_PASSWORD)?;
    server.user_with("alice", "another").login().await?;
    server.check_unchanged().await
}

pub async fn a_changed_password(target: Target<'_>) -> Result<(), BoxError> {
    let mut server = AuthServer::start(target, FAST_PASSWORDS).await?;
    let (root, bearer) = (server.user("root"), server.bearer(&server.token("alice").await?));
    // The server may remember passwords that it has checked.
    server.user("alice").login().await?;
    let request = AuthUserChangePasswordRequest { name: "alice".into(), password: "new".into(), ..Default::default() };
    root.call(&methods::USER_CHANGE_PASSWORD, request).await?;
    expect_invalid("changed", &bearer).await?;
    for password in ["alicepw", "", "New", "new "] {
        let request = AuthenticateRequest { name: "alice".into(), password: password.into() };
        refused(password, server.anonymous().call(&methods::AUTHENTICATE, request).await, WRONG_PASSWORD)?;
    }
    put(&server.user_with("alice", "new"), "app/1", "x").await?;
    server.check_unchanged().await
}

pub async fn oversized_metadata(target: Target<'_>) -> Result<(), BoxError> {
    let mut server = AuthServer::start(target, FAST_PASSWORDS).await?;
    let message = || bytes::Bytes::from(range(super::server::SECRET, "").encode_to_vec());
    for bytes in [10_000, 100_000, 1_000_000, 20_000_000] {
        for key in ["token", "authorization", "hasleader"] {
            let mut metadata = MetadataMap::new();
            let value = "x".repeat(bytes).parse()?;
            metadata.insert(AsciiMetadataKey::from_static(key), value);
            // The server may close the connection instead of only refusing the call.
            let channel = server.channel().await?;
            if let Ok(answer) = raw::call(&channel, "etcdserverpb.KV/Range", message(), metadata).await {
                return Err(format!("{key} of {bytes} bytes was accepted: {answer:?}").into());
            }
        }
    }
    let mut many = MetadataMap::new();
    for number in 0..5_000 {
        many.append(AsciiMetadataKey::from_bytes(format!("k{number}").as_bytes())?, "token".parse()?);
    }
    let channel = server.channel().await?;
    if raw::call(&channel, "etcdserverpb.KV/Range", message(), many).await.is_ok() {
        return Err("many headers were accepted".into());
    }
    put(&server.user("alice"), "app/1", "x").await?;
    server.check_unchanged().await
}

/// A request whose name and password may be invalid UTF-8.
#[derive(Clone, PartialEq, Message)]
struct Malformed {
    #[prost(bytes = "vec", tag = "1")]
    name: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    password: Vec<u8>,
}

pub async fn malformed_text(target: Target<'_>) -> Result<(), BoxError> {
    let mut server = AuthServer::start(target, FAST_PASSWORDS).await?;
    let channel = server.channel().await?;
    let token = server.token("root").await?;
    for text in [&b"\xff"[..], b"root\xc0\x80", b"\xed\xa0\x80", b"root\xf5"] {
        for rpc in
            ["Authenticate", "UserAdd", "UserChangePassword", "UserGet", "UserDelete", "RoleAdd", "UserGrantRole"]
        {
            let message = Malformed { name: text.to_vec(), password: b"rootpw".to_vec() }.encode_to_vec();
            let mut metadata = MetadataMap::new();
            metadata.insert("token", token.parse()?);
            let method = format!("etcdserverpb.Auth/{rpc}");
            if let Ok(answer) = raw::call(&channel, &method, message.into(), metadata).await {
                return Err(format!("{rpc} accepted {text:?}: {answer:?}").into());
            }
        }
    }
    for token in [&b"\xff\xfe"[..], "tökén".as_bytes(), b" ", b".", b"a.b", b"a.-1", b"a.99999999999999999999999"] {
        for key in ["token", "authorization"] {
            let mut metadata = MetadataMap::new();
            metadata.insert(key, MetadataValue::try_from(token)?);
            let message = range(super::server::SECRET, "").encode_to_vec().into();
            if let Ok(answer) = raw::call(&channel, "etcdserverpb.KV/Range", message, metadata).await {
                return Err(format!("the {key} {token:?} was accepted: {answer:?}").into());
            }
        }
    }
    let users = server.user("root").call(&methods::USER_LIST, AuthUserListRequest {}).await?.users;
    if users.len() != 5 {
        return Err(format!("unexpected users {users:?}").into());
    }
    server.check_unchanged().await
}

/// Clients try passwords faster than the server can check them while another client writes. The writes must not wait
/// for the password checks: some checks are still running after the last write.
pub async fn guessing_passwords(target: Target<'_>) -> Result<(), BoxError> {
    const GUESSES: usize = 200;
    const PUTS: usize = 40;
    let mut server = AuthServer::start(target, &["--bcrypt-cost", "10"]).await?;
    let bearer = server.bearer(&server.token("alice").await?);
    let mut guesses = JoinSet::new();
    for number in 0..GUESSES {
        let client = server.anonymous();
        let name = if number % 2 == 0 { "root" } else { "alice" };
        let request = AuthenticateRequest { name: name.into(), password: format!("guess {number}") };
        guesses.spawn(async move { client.call(&methods::AUTHENTICATE, request).await });
    }
    // Wait until some attempts have been answered, so that the checks are running.
    let mut done = 0;
    while done < 2 {
        refused("a guess", guesses.join_next().await.ok_or("no attempt was checked")??, WRONG_PASSWORD)?;
        done += 1;
    }
    for number in 0..PUTS {
        put(&bearer, "app/1", &number.to_string()).await?;
        bearer.call(&methods::RANGE, range("app/1", "")).await?;
    }
    let mut wrong = None;
    while let Some(outcome) = guesses.try_join_next() {
        done += 1;
        wrong = refused("a guess", outcome?, WRONG_PASSWORD).err().or(wrong);
    }
    if let Some(failure) = wrong {
        return Err(failure);
    }
    if done == GUESSES {
        return Err(format!("all {GUESSES} attempts were checked before {PUTS} puts").into());
    }
    guesses.shutdown().await;
    server.check_unchanged().await
}

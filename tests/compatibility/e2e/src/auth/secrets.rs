//! The log contains no passwords, tokens or values, at any log level.

use super::Target;
use super::server::{AuthServer, FAST_PASSWORDS, HIDDEN, SECRET, add_user, put, range};
use crate::BoxError;
use crate::raw;
use client::methods;
use prost::Message;
use proto::etcdserverpb::*;
use tonic::metadata::MetadataMap;

/// Logs as much as possible: all requests count as slow.
const VERBOSE: [&str; 6] =
    ["--log-level", "debug", "--warning-apply-duration", "1ns", "--warning-unary-request-duration", "1ns"];

pub async fn secrets_in_the_log(target: Target<'_>) -> Result<(), BoxError> {
    let flags = [FAST_PASSWORDS, &VERBOSE].concat();
    let mut server = AuthServer::start(target, &flags).await?;
    let root = server.user("root");
    let password = |text: &str| text.to_owned();
    add_user(&root, "eve", "first-of-eve", "app").await?;
    let request = AuthUserChangePasswordRequest {
        name: "eve".into(),
        password: password("second-of-eve"),
        ..AuthUserChangePasswordRequest::default()
    };
    root.call(&methods::USER_CHANGE_PASSWORD, request).await?;
    for (name, text) in [("eve", "third-of-eve"), ("nobody", "guess-of-nobody")] {
        let request = AuthenticateRequest { name: name.into(), password: password(text) };
        if root.call(&methods::AUTHENTICATE, request).await.is_ok() {
            return Err(format!("{name} logged in with {text}").into());
        }
    }
    let eve = server.user_with("eve", "second-of-eve");
    put(&eve, "app/1", "value-of-eve").await?;
    eve.call(&methods::RANGE, range("app/1", "")).await?;
    let nested = TxnRequest {
        compare: vec![Compare {
            key: "app/1".into(),
            target: compare::CompareTarget::Value.into(),
            target_union: Some(compare::TargetUnion::Value("compared-by-eve".into())),
            ..Compare::default()
        }],
        failure: vec![RequestOp {
            request: Some(request_op::Request::RequestPut(super::server::put_of("app/2", "nested-of-eve"))),
        }],
        ..TxnRequest::default()
    };
    eve.call(&methods::TXN, nested).await?;
    let token = server.token("alice").await?;
    put(&server.bearer(&token), "app/1", "x").await?;
    root.call(&methods::USER_DELETE, AuthUserDeleteRequest { name: "alice".into() }).await?;
    let channel = server.channel().await?;
    for expect_invalid in [token.as_str(), "token-of-nobody.1", "Bearer bearer-of-nobody.1"] {
        let mut metadata = MetadataMap::new();
        metadata.insert("authorization", expect_invalid.parse()?);
        let refused = raw::call(&channel, "etcdserverpb.KV/Range", range(SECRET, "").encode_to_vec().into(), metadata);
        if refused.await.is_ok() {
            return Err(format!("{expect_invalid} was accepted").into());
        }
    }
    server.check_unchanged().await?;
    let log = server.log()?;
    if !log.contains("\"debug\"") {
        return Err("the log is too short, so the test proves nothing".into());
    }
    let (prefix, _) = token.split_once('.').unwrap_or((&token, ""));
    let secrets = ["-of-eve", "-by-eve", "-of-nobody", "rootpw", "alicepw", HIDDEN, prefix, "$2a$"];
    match log.lines().find(|line| secrets.iter().any(|secret| line.contains(secret))) {
        Some(line) => Err(format!("the log contains a secret: {line}").into()),
        None => Ok(()),
    }
}

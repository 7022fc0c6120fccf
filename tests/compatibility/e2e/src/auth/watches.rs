//! Open watches of users who lose their permission, or are deleted.

use super::Target;
use super::server::{AuthServer, FAST_PASSWORDS, add_user, put};
use crate::BoxError;
use client::{Client, Watch, methods};
use proto::etcdserverpb::*;
use std::time::Duration;

/// Opens a watch and waits for its first event.
async fn open_watch(client: &Client, key: &str, end: &str) -> Result<Watch, BoxError> {
    let (key, range_end) = (key.to_owned().into(), end.to_owned().into());
    let create = WatchCreateRequest { key, range_end, start_revision: 1, ..Default::default() };
    let mut watch = client.watch(create);
    match watch.next().await {
        Some(Ok(answer)) if !answer.events.is_empty() => Ok(watch),
        other => Err(format!("a permitted watch does not start: {other:?}").into()),
    }
}

/// Checks that the watch ends without another event.
async fn expect_end(what: &str, watch: &mut Watch, timeout: Duration) -> Result<(), BoxError> {
    match tokio::time::timeout(timeout, watch.next()).await.map_err(|_| format!("{what}: the watch continues"))? {
        Some(Ok(answer)) if answer.canceled && answer.events.is_empty() => Ok(()),
        Some(Err(_)) | None => Ok(()),
        Some(Ok(answer)) => Err(format!("{what}, but the watch received {:?}", answer.events).into()),
    }
}

pub async fn open_watches(target: Target<'_>) -> Result<(), BoxError> {
    let mut server = AuthServer::start(target, FAST_PASSWORDS).await?;
    let root = server.user("root");
    for name in ["eve", "ivan"] {
        add_user(&root, name, &format!("{name}pw"), "look").await?;
    }
    let mut stays = open_watch(&server.user("alice"), "app/", "app0").await?;
    let mut without_role = open_watch(&server.user("bob"), "app/", "app0").await?;
    let mut deleted = open_watch(&server.user("eve"), "app/", "app0").await?;
    let mut changed = open_watch(&server.user("ivan"), "app/1", "").await?;
    let request = AuthUserRevokeRoleRequest { name: "bob".into(), role: "look".into() };
    root.call(&methods::USER_REVOKE_ROLE, request).await?;
    root.call(&methods::USER_DELETE, AuthUserDeleteRequest { name: "eve".into() }).await?;
    let password = "another".to_owned();
    let request = AuthUserChangePasswordRequest { name: "ivan".into(), password, ..Default::default() };
    root.call(&methods::USER_CHANGE_PASSWORD, request).await?;
    put(&root, "app/1", "news").await?;
    expect_end("a role was revoked", &mut without_role, target.timeout).await?;
    expect_end("a user was deleted", &mut deleted, target.timeout).await?;
    expect_end("a password was changed", &mut changed, target.timeout).await?;
    match tokio::time::timeout(target.timeout, stays.next())
        .await
        .map_err(|_| "the user with permission receives no event")?
    {
        Some(Ok(answer)) if answer.events.len() == 1 => {}
        other => return Err(format!("the user with permission received {other:?}").into()),
    }
    root.call(&methods::AUTH_DISABLE, AuthDisableRequest {}).await?;
    let mut anonymous = open_watch(&server.anonymous(), "secret/", "secret0").await?;
    server.anonymous().call(&methods::AUTH_ENABLE, AuthEnableRequest {}).await?;
    put(&server.user("root"), "secret/2", "news").await?;
    expect_end("authentication was switched on", &mut anonymous, target.timeout).await?;
    server.check_unchanged().await
}

//! Users with some permissions try to exceed them.

use super::Target;
use super::server::{AuthServer, FAST_PASSWORDS, SECRET, delete_of, denied, put, put_of, range, refused};
use crate::BoxError;
use client::{Client, Error, keep_alive_once, methods};
use proto::authpb::Permission;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::*;

fn op(request: Op) -> RequestOp {
    RequestOp { request: Some(request) }
}

fn txn(success: Vec<Op>) -> TxnRequest {
    TxnRequest { success: success.into_iter().map(op).collect(), ..Default::default() }
}

/// A transaction nested `depth` levels deep.
fn nested(inner: TxnRequest, depth: usize) -> TxnRequest {
    (0..depth).fold(inner, |inner, _| txn(vec![Op::RequestTxn(inner)]))
}

fn compare_secret() -> TxnRequest {
    let target_union = Some(compare::TargetUnion::Value(super::server::HIDDEN.into()));
    let (result, target) = (compare::CompareResult::Equal.into(), compare::CompareTarget::Value.into());
    let compare = Compare { result, target, key: SECRET.into(), target_union, ..Default::default() };
    TxnRequest { compare: vec![compare], ..Default::default() }
}

pub async fn nested_transactions(target: Target<'_>) -> Result<(), BoxError> {
    let mut server = AuthServer::start(target, FAST_PASSWORDS).await?;
    let alice = server.user("alice");
    let harmless = txn(vec![Op::RequestPut(put_of("app/2", "two")), Op::RequestRange(range("app/1", ""))]);
    alice.call(&methods::TXN, nested(harmless, 3)).await?;
    let ops = [
        ("a read", txn(vec![Op::RequestRange(range(SECRET, ""))])),
        ("a range", txn(vec![Op::RequestRange(range("app/", "z"))])),
        ("a put", txn(vec![Op::RequestPut(put_of(SECRET, "x"))])),
        ("a deletion", txn(vec![Op::RequestDeleteRange(delete_of(SECRET, ""))])),
        ("a comparison", compare_secret()),
    ];
    for (what, inner) in ops {
        for depth in 0..4 {
            let outcome = alice.call(&methods::TXN, nested(inner.clone(), depth)).await;
            denied(&format!("{what}, {depth} deep"), outcome)?;
            // The branch that is not executed counts too.
            let never = TxnRequest {
                failure: nested(inner.clone(), depth).success,
                compare: inner.compare.clone(),
                ..Default::default()
            };
            let never = if depth == 0 { TxnRequest { failure: inner.success.clone(), ..never } } else { never };
            denied(&format!("{what}, {depth} deep, in the other branch"), alice.call(&methods::TXN, never).await)?;
        }
    }
    server.check_unchanged().await
}

pub async fn previous_values(target: Target<'_>) -> Result<(), BoxError> {
    let mut server = AuthServer::start(target, FAST_PASSWORDS).await?;
    let dave = server.user("dave");
    put(&dave, "app/1", "two").await?;
    let put = PutRequest { prev_kv: true, ..put_of("app/1", "x") };
    let delete = DeleteRangeRequest { prev_kv: true, ..delete_of("app/1", "") };
    denied("a put", dave.call(&methods::PUT, put.clone()).await)?;
    denied("a deletion", dave.call(&methods::DELETE_RANGE, delete.clone()).await)?;
    for op in [Op::RequestPut(put), Op::RequestDeleteRange(delete)] {
        denied("in a transaction", dave.call(&methods::TXN, txn(vec![op])).await)?;
    }
    let watch = WatchCreateRequest { prev_kv: true, start_revision: 1, ..watch_of("app/", "app0") };
    denied("a watch", watched(&dave, watch).await)?;
    server.check_unchanged().await
}

/// Creates a lease with a secret key attached.
async fn lease_of_root(server: &AuthServer) -> Result<i64, Error> {
    let root = server.user("root");
    let lease = root.call(&methods::LEASE_GRANT, LeaseGrantRequest { ttl: 1000, id: 0 }).await?.id;
    root.call(&methods::PUT, PutRequest { lease, ..put_of("secret/leased", "x") }).await?;
    Ok(lease)
}

pub async fn attaching_to_a_lease(target: Target<'_>) -> Result<(), BoxError> {
    let mut server = AuthServer::start(target, FAST_PASSWORDS).await?;
    let lease = lease_of_root(&server).await?;
    let alice = server.user("alice");
    let own = alice.call(&methods::LEASE_GRANT, LeaseGrantRequest { ttl: 1000, id: 0 }).await?.id;
    alice.call(&methods::PUT, PutRequest { lease: own, ..put_of("app/own", "x") }).await?;
    let attach = PutRequest { lease, ..put_of("app/1", "x") };
    denied("a put", alice.call(&methods::PUT, attach.clone()).await)?;
    denied("in a transaction", alice.call(&methods::TXN, txn(vec![Op::RequestPut(attach)])).await)?;
    server.check_unchanged().await
}

pub async fn renewing_a_lease(target: Target<'_>) -> Result<(), BoxError> {
    let mut server = AuthServer::start(target, FAST_PASSWORDS).await?;
    let lease = lease_of_root(&server).await?;
    denied("a renewal", keep_alive_once(&server.user("alice"), lease).await)?;
    keep_alive_once(&server.user("root"), lease).await?;
    server.check_unchanged().await
}

pub async fn revoking_a_lease(target: Target<'_>) -> Result<(), BoxError> {
    let mut server = AuthServer::start(target, FAST_PASSWORDS).await?;
    let lease = lease_of_root(&server).await?;
    for user in ["alice", "carol"] {
        denied(user, server.user(user).call(&methods::LEASE_REVOKE, LeaseRevokeRequest { id: lease }).await)?;
    }
    let answer = server.user("root").call(&methods::RANGE, range("secret/leased", "")).await?;
    if answer.count != 1 {
        return Err("the key was deleted with the lease".into());
    }
    server.check_unchanged().await
}

pub async fn keys_of_a_lease(target: Target<'_>) -> Result<(), BoxError> {
    let mut server = AuthServer::start(target, FAST_PASSWORDS).await?;
    let lease = lease_of_root(&server).await?;
    let request = LeaseTimeToLiveRequest { id: lease, keys: true };
    for user in ["alice", "dave", "carol"] {
        denied(user, server.user(user).call(&methods::LEASE_TIME_TO_LIVE, request).await)?;
        denied("the list", server.user(user).call(&methods::LEASE_LEASES, LeaseLeasesRequest {}).await)?;
    }
    server.check_unchanged().await
}

fn watch_of(key: &str, end: &str) -> WatchCreateRequest {
    let (key, range_end) = (key.to_owned().into(), end.to_owned().into());
    WatchCreateRequest { key, range_end, start_revision: 1, ..Default::default() }
}

/// Returns the first response of a watch, or an error if the watch ends.
async fn watched(client: &Client, create: WatchCreateRequest) -> Result<WatchResponse, Error> {
    let ended = || Error::WatchCanceled { reason: "it ended".into() };
    let answer = client.watch(create).next().await.ok_or_else(ended)??;
    if answer.canceled { Err(client::end_reason(&answer)) } else { Ok(answer) }
}

pub async fn watching_from_a_key(target: Target<'_>) -> Result<(), BoxError> {
    let mut server = AuthServer::start(target, FAST_PASSWORDS).await?;
    let bob = server.user("bob");
    watched(&bob, watch_of("app/", "app0")).await?;
    let ranges =
        [("app/", "\0"), ("", "\0"), ("\0", "\0"), ("app/", "app1"), ("app", "app0"), (SECRET, ""), ("app/1", "z")];
    for (key, end) in ranges {
        denied(&format!("from {key:?} to {end:?}"), watched(&bob, watch_of(key, end)).await)?;
    }
    server.check_unchanged().await
}

pub async fn empty_or_reversed_ranges(target: Target<'_>) -> Result<(), BoxError> {
    let mut server = AuthServer::start(target, FAST_PASSWORDS).await?;
    let alice = server.user("alice");
    let texts = ["permission denied", "key is not provided"];
    for (key, end) in [("\0", "\0"), ("app/", "\0"), ("", "\0"), ("", ""), ("", "z"), ("app/", "app1")] {
        let what = format!("from {key:?} to {end:?}");
        refused(&what, alice.call(&methods::RANGE, range(key, end)).await, &texts)?;
        refused(&what, alice.call(&methods::DELETE_RANGE, delete_of(key, end)).await, &texts)?;
    }
    // These ranges are empty, so no response may contain or delete a key.
    for (key, end) in [("z", "a"), ("z", SECRET), ("secret/2", "app/"), (SECRET, "app/1"), (SECRET, SECRET)] {
        let what = format!("from {key:?} to {end:?}");
        match alice.call(&methods::RANGE, range(key, end)).await {
            Ok(answer) if answer.kvs.is_empty() && answer.count == 0 => {}
            outcome => denied(&what, outcome)?,
        }
        match alice.call(&methods::DELETE_RANGE, delete_of(key, end)).await {
            Ok(answer) if answer.deleted == 0 => {}
            outcome => denied(&what, outcome)?,
        }
    }
    let root = server.user("root");
    for (key, end) in [("z", "a"), ("a", "a"), ("", "b")] {
        let perm = Some(Permission { perm_type: 2, key: key.into(), range_end: end.into() });
        let request = AuthRoleGrantPermissionRequest { name: "look".into(), perm };
        let outcome = root.call(&methods::ROLE_GRANT_PERMISSION, request).await;
        refused(&format!("a grant from {key:?} to {end:?}"), outcome, &["invalid auth management"])?;
    }
    server.check_unchanged().await
}

pub async fn through_a_full_database(target: Target<'_>) -> Result<(), BoxError> {
    let mut server = AuthServer::start(target, FAST_PASSWORDS).await?;
    let root = server.user("root");
    let alarm = AlarmRequest { action: AlarmAction::Activate.into(), member_id: 7, alarm: AlarmType::Nospace.into() };
    root.call(&methods::ALARM, alarm).await?;
    let alice = server.user("alice");
    let full = ["permission denied", "database space exceeded"];
    refused("a put", put(&alice, SECRET, "x").await, &full)?;
    refused("a permitted put", put(&alice, "app/1", "x").await, &["database space exceeded"])?;
    refused("a transaction", alice.call(&methods::TXN, txn(vec![Op::RequestPut(put_of(SECRET, "x"))])).await, &full)?;
    denied("a read", alice.call(&methods::RANGE, range(SECRET, "")).await)?;
    denied("a deletion", alice.call(&methods::DELETE_RANGE, delete_of(SECRET, "")).await)?;
    let delete = txn(vec![Op::RequestDeleteRange(delete_of(SECRET, ""))]);
    denied("a deletion in a transaction", alice.call(&methods::TXN, delete).await)?;
    denied("a user", alice.call(&methods::USER_LIST, AuthUserListRequest {}).await)?;
    alice.call(&methods::DELETE_RANGE, delete_of("app/1", "")).await?;
    let anonymous = server.anonymous();
    let login = ["user name is empty", "database space exceeded"];
    refused("a put without credentials", put(&anonymous, SECRET, "x").await, &login)?;
    refused(
        "a deletion without credentials",
        anonymous.call(&methods::DELETE_RANGE, delete_of(SECRET, "")).await,
        &login,
    )?;
    server.check_unchanged().await
}

//! Calls each RPC without credentials.

use super::Target;
use super::server::{AuthServer, FAST_PASSWORDS, SECRET, put_of, range};
use crate::BoxError;
use crate::raw;
use bytes::Bytes;
use client::methods;
use prost::Message;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::*;
use proto::{v3electionpb, v3lockpb};
use tonic::Status;

/// The methods that need no credentials: to log in, to ask whether authentication is on, and to check the server's
/// health.
const OPEN: [&str; 5] = [
    "etcdserverpb.Auth/Authenticate",
    "etcdserverpb.Auth/AuthStatus",
    "grpc.health.v1.Health/Check",
    "grpc.health.v1.Health/List",
    "grpc.health.v1.Health/Watch",
];

/// A request that would do harm if the server accepted it.
fn message(method: &str, lease: i64) -> Vec<u8> {
    let name = || "eve".to_owned();
    match method.split_once('/').map_or(method, |(_, rpc)| rpc) {
        "Range" | "RangeStream" => range(SECRET, "").encode_to_vec(),
        "Put" => put_of(SECRET, "x").encode_to_vec(),
        "DeleteRange" => DeleteRangeRequest { key: SECRET.into(), ..Default::default() }.encode_to_vec(),
        "Txn" => {
            let request = Some(request_op::Request::RequestPut(put_of(SECRET, "x")));
            TxnRequest { success: vec![RequestOp { request }], ..Default::default() }.encode_to_vec()
        }
        "Compact" => CompactionRequest { revision: 2, ..Default::default() }.encode_to_vec(),
        "Watch" if method.starts_with("etcdserverpb") => {
            let create = WatchCreateRequest { key: SECRET.into(), start_revision: 1, ..Default::default() };
            WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }.encode_to_vec()
        }
        "LeaseGrant" => LeaseGrantRequest { ttl: 100, id: 0 }.encode_to_vec(),
        "LeaseRevoke" => LeaseRevokeRequest { id: lease }.encode_to_vec(),
        "LeaseKeepAlive" => LeaseKeepAliveRequest { id: lease }.encode_to_vec(),
        "LeaseTimeToLive" => LeaseTimeToLiveRequest { id: lease, keys: true }.encode_to_vec(),
        "MemberAdd" => {
            MemberAddRequest { peer_urls: vec!["http://127.0.0.1:1".into()], is_learner: true }.encode_to_vec()
        }
        "MemberRemove" => MemberRemoveRequest { id: 1 }.encode_to_vec(),
        "MemberUpdate" => MemberUpdateRequest { id: 1, peer_urls: vec!["http://127.0.0.1:1".into()] }.encode_to_vec(),
        "MemberPromote" => MemberPromoteRequest { id: 1 }.encode_to_vec(),
        "Alarm" => AlarmRequest { action: AlarmAction::Activate.into(), member_id: 1, alarm: 1 }.encode_to_vec(),
        "Downgrade" => DowngradeRequest { action: 2, ..Default::default() }.encode_to_vec(),
        "Authenticate" => AuthenticateRequest { name: "root".into(), password: "x".into() }.encode_to_vec(),
        "UserAdd" => AuthUserAddRequest { name: name(), password: name(), ..Default::default() }.encode_to_vec(),
        "UserGet" | "UserDelete" => AuthUserGetRequest { name: "root".into() }.encode_to_vec(),
        "UserChangePassword" => {
            AuthUserChangePasswordRequest { name: "root".into(), password: name(), ..Default::default() }
                .encode_to_vec()
        }
        "UserGrantRole" => AuthUserGrantRoleRequest { user: "carol".into(), role: "root".into() }.encode_to_vec(),
        "UserRevokeRole" => AuthUserRevokeRoleRequest { name: "alice".into(), role: "app".into() }.encode_to_vec(),
        "RoleAdd" | "RoleGet" | "RoleDelete" => AuthRoleGetRequest { role: "app".into() }.encode_to_vec(),
        "RoleGrantPermission" => {
            let perm = Some(proto::authpb::Permission { key: SECRET.into(), ..Default::default() });
            AuthRoleGrantPermissionRequest { name: "app".into(), perm }.encode_to_vec()
        }
        "RoleRevokePermission" => {
            let (key, range_end) = ("app/".into(), "app0".into());
            AuthRoleRevokePermissionRequest { role: "app".into(), key, range_end }.encode_to_vec()
        }
        "Lock" => v3lockpb::LockRequest { name: "l".into(), lease }.encode_to_vec(),
        "Unlock" => v3lockpb::UnlockRequest { key: SECRET.into() }.encode_to_vec(),
        "Campaign" => v3electionpb::CampaignRequest { name: "e".into(), lease, value: "v".into() }.encode_to_vec(),
        "Leader" | "Observe" => v3electionpb::LeaderRequest { name: "secret".into() }.encode_to_vec(),
        "Proclaim" => v3electionpb::ProclaimRequest { leader: Some(leader(lease)), value: "v".into() }.encode_to_vec(),
        "Resign" => v3electionpb::ResignRequest { leader: Some(leader(lease)) }.encode_to_vec(),
        // The empty request is a valid one.
        _ => Vec::new(),
    }
}

fn leader(lease: i64) -> v3electionpb::LeaderKey {
    v3electionpb::LeaderKey { name: "secret".into(), key: SECRET.into(), rev: 3, lease }
}

/// Whether the call was refused for lack of credentials.
fn expect_refused(method: &str, outcome: &Result<Option<Bytes>, Status>) -> bool {
    let login = |text: &str| text.ends_with("user name is empty");
    match outcome {
        Err(status) => login(status.message()),
        Ok(Some(answer)) if method.ends_with("Watch/Watch") => {
            WatchResponse::decode(answer.clone()).is_ok_and(|answer| answer.canceled && login(&answer.cancel_reason))
        }
        Ok(_) => false,
    }
}

pub async fn no_credentials_on_every_rpc(target: Target<'_>) -> Result<(), BoxError> {
    let mut server = AuthServer::start(target, FAST_PASSWORDS).await?;
    let root = server.user("root");
    let lease = root.call(&methods::LEASE_GRANT, LeaseGrantRequest { ttl: 1000, id: 0 }).await?.id;
    root.call(&methods::PUT, PutRequest { lease, ..put_of("secret/leased", "x") }).await?;
    let channel = server.channel().await?;
    let (mut walked, mut let_in) = (0, Vec::new());
    for method in proto::calls::Method::all().map(|row| row.path[1..].to_owned()) {
        let message = message(&method, lease);
        let outcome = raw::call(&channel, &method, message.into(), Default::default()).await;
        walked += 1;
        let unknown = matches!(&outcome, Err(status) if status.code() == tonic::Code::Unimplemented);
        if !unknown && !OPEN.contains(&method.as_str()) && !expect_refused(&method, &outcome) {
            let_in.push(format!("{method}: {}", shown(&outcome)));
        }
    }
    if walked < 50 {
        return Err(format!("only {walked} methods are known").into());
    }
    if !let_in.is_empty() {
        return Err(let_in.join("; ").into());
    }
    let answer = root.call(&methods::USER_LIST, AuthUserListRequest {}).await?;
    if answer.users != ["alice", "bob", "carol", "dave", "root"] {
        return Err(format!("the users have changed: {:?}", answer.users).into());
    }
    server.check_unchanged().await
}

fn shown(outcome: &Result<Option<Bytes>, Status>) -> String {
    match outcome {
        Ok(answer) => format!("answered with {} bytes", answer.as_ref().map_or(0, Bytes::len)),
        Err(status) => format!("{:?} {:?}", status.code(), status.message()),
    }
}

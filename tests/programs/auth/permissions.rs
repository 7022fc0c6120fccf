//! Tests the table of permissions on a server: without credentials, with a user without permissions, and with root.

use super::gateway::{self, Outcome};
use super::raw::call;
use super::{Caller, DENIED, NO_CREDENTIALS, add, enable, error_of, login};
use crate::common::{Server, http};
use access::table::{Audience, PATHS};
use bytes::Bytes;
use client::rpc::etcdserverpb::auth_client::AuthClient;
use prost::Message;
use proto::authpb::permission::Type;
use proto::calls::{Method, Privilege};
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::*;
use proto::quoratepb::{ServiceInstance, ServiceInstanceRequest, ServiceRegisterRequest};
use proto::v3electionpb::{CampaignRequest, LeaderKey, LeaderRequest, ProclaimRequest, ResignRequest};
use proto::v3lockpb::{LockRequest, UnlockRequest};
use testkit::TempDir;
use tonic::{Code, Status};

/// A lease of a key that only root may change.
const LEASE: i64 = 77;

/// A kind of request, and the privilege that it needs.
#[derive(Clone, Copy, Debug)]
struct Call {
    method: Method,
    privilege: Privilege,
}

impl Call {
    fn of(method: Method) -> Call {
        Call { method, privilege: method.privilege() }
    }
}

/// Requests that need more than the least of their method: to change an alarm, and to list the keys of a lease.
const STRICTER: [Call; 2] = [
    Call { method: Method::Alarm, privilege: Privilege::Admin },
    Call { method: Method::LeaseTimeToLive, privilege: Privilege::Keys },
];

/// A request of a method: about the secret key, about other users, or about the member.
fn request(call: &Call) -> Vec<u8> {
    let (key, name) = (Bytes::from_static(b"secret"), Bytes::from_static(b"queue"));
    let leader = || Some(LeaderKey { name: name.clone(), key: key.clone(), rev: 1, lease: LEASE });
    match call.method {
        Method::Range | Method::RangeStream => RangeRequest { key, ..Default::default() }.encode_to_vec(),
        Method::Put => PutRequest { key, value: "v".into(), lease: LEASE, ..Default::default() }.encode_to_vec(),
        Method::DeleteRange => DeleteRangeRequest { key: "secret-not".into(), ..Default::default() }.encode_to_vec(),
        Method::Txn => {
            let put = PutRequest { key, lease: LEASE, ..Default::default() };
            let op = RequestOp { request: Some(request_op::Request::RequestPut(put)) };
            TxnRequest { success: vec![op], ..Default::default() }.encode_to_vec()
        }
        Method::Compact => CompactionRequest { revision: 1, physical: false }.encode_to_vec(),
        Method::Watch => {
            let create = WatchCreateRequest { key, ..Default::default() };
            WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }.encode_to_vec()
        }
        Method::LeaseGrant => LeaseGrantRequest { id: 0, ttl: 600 }.encode_to_vec(),
        Method::LeaseRevoke => LeaseRevokeRequest { id: LEASE }.encode_to_vec(),
        Method::LeaseKeepAlive => LeaseKeepAliveRequest { id: LEASE }.encode_to_vec(),
        Method::LeaseTimeToLive => {
            LeaseTimeToLiveRequest { id: LEASE, keys: call.privilege == Privilege::Keys }.encode_to_vec()
        }
        Method::Alarm if call.privilege == Privilege::Admin => {
            AlarmRequest { action: alarm_request::AlarmAction::Deactivate as i32, ..Default::default() }.encode_to_vec()
        }
        Method::UserAdd => {
            // She exists already. Without a name, the error would be that of a call without credentials.
            let (name, password) = ("eve".into(), "x".into());
            AuthUserAddRequest { name, password, ..Default::default() }.encode_to_vec()
        }
        Method::UserGet => AuthUserGetRequest { name: "root".into() }.encode_to_vec(),
        Method::RoleGet => AuthRoleGetRequest { role: "owner".into() }.encode_to_vec(),
        Method::Lock => LockRequest { name, lease: 0 }.encode_to_vec(),
        Method::Unlock => UnlockRequest { key: "queue/none".into() }.encode_to_vec(),
        Method::Campaign => CampaignRequest { name: "election".into(), lease: 0, value: "v".into() }.encode_to_vec(),
        Method::Proclaim => ProclaimRequest { leader: leader(), value: "v".into() }.encode_to_vec(),
        Method::Leader | Method::Observe => LeaderRequest { name: "election".into() }.encode_to_vec(),
        Method::Resign => ResignRequest { leader: leader() }.encode_to_vec(),
        Method::ServiceRegister => {
            let instance =
                ServiceInstance { service: "web".into(), address: "a".into(), port: 1, ..Default::default() };
            ServiceRegisterRequest { instance: Some(instance) }.encode_to_vec()
        }
        // Their requests begin with the same fields.
        Method::ServiceDeregister | Method::ServiceMaintenance | Method::ServiceHeartbeat | Method::ServiceList => {
            ServiceInstanceRequest { service: "web".into(), id: "none".into() }.encode_to_vec()
        }
        // Requests that would change nothing even with permission.
        _ => Vec::new(),
    }
}

/// The error of a call; `None` if it was permitted.
fn refused(call: &Call, outcome: Result<Bytes, Status>) -> Option<(Code, String)> {
    const REFUSALS: [&str; 4] = [
        "etcdserver: user name is empty",
        "etcdserver: permission denied",
        "etcdserver: invalid auth token",
        "etcdserver: revision of auth store is old",
    ];
    match outcome {
        Ok(answer) if call.method == Method::Watch => {
            let answer = WatchResponse::decode(answer).expect("a watch response");
            answer.canceled.then(|| {
                let reason = answer.cancel_reason;
                let code = if reason.contains("code = PermissionDenied ") { DENIED.0 } else { NO_CREDENTIALS.0 };
                (code, reason.split_once("desc = ").expect("the long form").1.to_owned())
            })
        }
        Ok(_) => None,
        Err(status) => REFUSALS.contains(&status.message()).then(|| (status.code(), status.message().to_owned())),
    }
}

/// The JSON gateway must refuse the same calls with the same errors.
fn expect_same_through_gateway(port: u16, call: &Call, who: &Caller, refusal: &Option<(Code, String)>) {
    let Some(outcome) = gateway::call(port, who, call.method.path(), &request(call)) else {
        assert!(
            [Method::RangeStream, Method::HealthCheck, Method::HealthList, Method::HealthWatch].contains(&call.method)
        );
        return;
    };
    let outcome = match outcome {
        Outcome::Answer(answer) => Ok(answer),
        Outcome::Error(code, message) => Err(Status::new(code, message)),
    };
    assert_eq!(&refused(call, outcome), refusal, "through the gateway: {call:?}");
}

/// Lock and election errors have no codes.
fn is_uncoded(call: &Call) -> bool {
    call.method.path().starts_with("/v3")
}

fn expect_refusal(call: &Call, got: Option<(Code, String)>, expected: (Code, &str)) {
    let code = if is_uncoded(call) { Code::Unknown } else { expected.0 };
    assert_eq!(got, Some((code, expected.1.to_owned())), "{call:?}");
}

#[tokio::test]
async fn the_server_enforces_the_table() {
    let scratch = TempDir::new("walk");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let root = enable(&server).await;
    let channel = server.channel().await;
    let mut auth = AuthClient::new(channel.clone());
    add(&mut auth, &root, "owner", Type::Readwrite, ("secret", "")).await;
    add(&mut auth, &root, "eve", Type::Readwrite, ("eve/", "eve0")).await;
    let lease = LeaseGrantRequest { id: LEASE, ttl: 600 }.encode_to_vec();
    call(&channel, &root, Method::LeaseGrant.path(), lease).await.expect("a lease");
    call(&channel, &root, Method::Put.path(), request(&Call::of(Method::Put))).await.expect("a key on the lease");
    let eve = login(&server, "eve", "eve-pw").await.expect("eve logs in");
    // Calls that end leases or disable authentication are last.
    let calls: Vec<Call> = STRICTER.into_iter().chain(Method::all().map(|row| Call::of(row.method))).collect();
    let (last, first): (Vec<&Call>, Vec<&Call>) =
        calls.iter().partition(|call| matches!(call.method, Method::LeaseRevoke | Method::AuthDisable));
    for wanted in first.into_iter().chain(last) {
        let anonymous =
            refused(wanted, call(&channel, &Caller::default(), wanted.method.path(), request(wanted)).await);
        let unprivileged = refused(wanted, call(&channel, &eve, wanted.method.path(), request(wanted)).await);
        expect_same_through_gateway(server.port, wanted, &Caller::default(), &anonymous);
        expect_same_through_gateway(server.port, wanted, &eve, &unprivileged);
        match wanted.privilege {
            Privilege::Open => assert_eq!((anonymous, unprivileged), (None, None), "{wanted:?}"),
            Privilege::AnyUser => {
                expect_refusal(wanted, anonymous, NO_CREDENTIALS);
                assert_eq!(unprivileged, None, "{wanted:?}");
            }
            Privilege::Admin | Privilege::Keys | Privilege::SameUser | Privilege::RoleHolder => {
                expect_refusal(wanted, anonymous, NO_CREDENTIALS);
                expect_refusal(wanted, unprivileged, DENIED);
            }
        }
        let administrator = refused(wanted, call(&channel, &root, wanted.method.path(), request(wanted)).await);
        assert_eq!(administrator, None, "{wanted:?}");
        // A lock that is held already would block the call.
        if ![Method::Lock, Method::Campaign].contains(&wanted.method) {
            expect_same_through_gateway(server.port, wanted, &root, &None);
        }
    }
    let unknown = call(&channel, &Caller::default(), "/etcdserverpb.KV/Nope", vec![]).await.expect_err("unknown");
    assert_eq!(error_of(&unknown), (Code::Unimplemented, "unknown method Nope for service etcdserverpb.KV"));
    walk_http(server.port);
}

/// Plain HTTP needs no credentials for some paths, and the paths for members are refused to clients. Other paths do not
/// exist.
fn walk_http(port: u16) {
    for (path, audience) in PATHS {
        let (on_clients, _) = http(port, "GET", path);
        let (on_peers, _) = http(port + 1, "GET", path);
        match audience {
            // The only voter can't stop.
            _ if *path == "/can-stop" => assert_eq!(on_clients, 503),
            Audience::Clients | Audience::ClientsAndMetrics if !path.ends_with('/') => {
                assert_eq!(on_clients, 200, "{path}")
            }
            Audience::Clients | Audience::ClientsAndMetrics => assert_eq!(on_clients, 404, "{path}"),
            Audience::Calls => assert_eq!((on_clients, on_peers), (404, 404), "{path}"),
            Audience::Peers | Audience::PeersAdmin if *path != "/version" => assert_eq!(on_clients, 404, "{path}"),
            Audience::Peers | Audience::PeersAdmin => {}
        }
        if matches!(audience, Audience::Peers | Audience::PeersAdmin) && !path.ends_with('/') {
            assert_ne!(on_peers, 404, "{path}");
        }
    }
    for path in
        ["/debug/pprof/", "/debug/requests", "/v2/keys/", "/v3/kv/range", "/metricsx", "metrics", "//metrics", "/"]
    {
        assert_ne!(http(port, "GET", path).0, 200, "{path}");
    }
}

/// A forwarded promotion needs the same permission as the call itself.
#[tokio::test]
async fn a_forwarded_promotion_needs_an_administrators_token() {
    let scratch = TempDir::new("promote");
    let server = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    assert_eq!(http(server.port + 1, "POST", "/members/promote/1").0, 404);
    enable(&server).await;
    let (code, text) = http(server.port + 1, "POST", "/members/promote/1");
    assert_eq!((code, text.trim()), (500, "etcdserver: user name is empty"));
}

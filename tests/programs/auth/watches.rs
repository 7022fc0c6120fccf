//! What happens to an open watch if its user's password changes, or authentication is switched on.

use super::{Caller, add, enable, error_of, login};
use crate::common::{Server, get, until};
use crate::proxies::Proxy;
use client::rpc::etcdserverpb::auth_client::AuthClient;
use client::rpc::etcdserverpb::watch_client::WatchClient;
use client::{Client, Config, Credentials, methods};
use futures_util::{StreamExt, stream};
use proto::authpb::permission::Type;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::*;
use proto::v3lockpb::{LockRequest, UnlockRequest};
use testkit::TempDir;
use tonic::{Code, Streaming};

async fn watch(server: &Server, caller: &Caller, start_revision: i64) -> (WatchResponse, Streaming<WatchResponse>) {
    let create = WatchCreateRequest { key: "key".into(), start_revision, ..Default::default() };
    let requests = stream::iter([WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }]);
    let mut watches = WatchClient::new(server.channel().await);
    let mut responses = watches.watch(caller.ask(requests.chain(stream::pending()))).await.expect("open").into_inner();
    (responses.message().await.expect("an answer").expect("no end"), responses)
}

/// Returns the revision of the put that follows.
async fn set_password_and_put(server: &Server, root: &Caller, password: &str) -> i64 {
    let change = AuthUserChangePasswordRequest { name: "ann".into(), password: password.into(), ..Default::default() };
    AuthClient::new(server.channel().await).user_change_password(root.ask(change)).await.expect("changed");
    let put = PutRequest { key: "key".into(), ..Default::default() };
    server.kv().await.put(root.ask(put)).await.expect("put").into_inner().header.expect("a header").revision
}

async fn next_revision(responses: &mut Streaming<WatchResponse>) -> i64 {
    let response = responses.message().await.expect("an answer").expect("no end");
    response.events.first().and_then(|event| event.kv.as_ref()).expect("an event").mod_revision
}

#[tokio::test]
async fn the_same_password_keeps_a_watch_and_another_needs_a_login() {
    let scratch = TempDir::new("watches");
    let server = Server::start(&scratch.path().join("m1.etcd"), &["--bcrypt-cost=4"]).await;
    let root = enable(&server).await;
    add(&mut AuthClient::new(server.channel().await), &root, "ann", Type::Read, ("key", "")).await;
    let ann = login(&server, "ann", "ann-pw").await.expect("a login");
    let (_, mut responses) = watch(&server, &ann, 0).await;

    let revision = set_password_and_put(&server, &root, "ann-pw").await;
    assert_eq!(next_revision(&mut responses).await, revision);
    assert!(watch(&server, &ann, 0).await.0.canceled, "as in etcd, the old token opens nothing new");

    let revision = set_password_and_put(&server, &root, "another").await;
    let end = responses.message().await.expect_err("the stream ends before the event");
    assert_eq!(error_of(&end), (Code::Unavailable, "etcdserver: the password has changed; log in again"));
    login(&server, "ann", "ann-pw").await.map(drop).expect_err("the old password is refused");
    let ann = login(&server, "ann", "another").await.expect("a login");
    assert_eq!(next_revision(&mut watch(&server, &ann, revision).await.1).await, revision);
}

fn client_of_ann(port: u16) -> Client {
    let credentials = Some(Credentials { user: "ann".into(), password: "ann-pw".into() });
    Client::new(Config { endpoints: vec![format!("127.0.0.1:{port}")], credentials, ..Config::default() })
        .expect("valid")
}

#[tokio::test]
async fn clients_with_a_password_resume_when_authentication_is_switched_on_and_others_get_no_event() {
    let scratch = TempDir::new("enabled");
    let server = Server::start(&scratch.path().join("m1.etcd"), &["--bcrypt-cost=4"]).await;
    let proxy = Proxy::start("grpc-proxy", &["--endpoints", &server.url()]).await;
    let nobody = Caller::default();
    add(&mut AuthClient::new(server.channel().await), &nobody, "ann", Type::Readwrite, ("key", "kez")).await;
    let ann = client_of_ann(server.port);
    let put = async || ann.call(&methods::PUT, PutRequest { key: "key".into(), ..Default::default() }).await;
    let create = WatchCreateRequest { key: "key".into(), start_revision: 1, ..Default::default() };
    let mut watches = [server.port, proxy.port].map(|port| client_of_ann(port).watch(create.clone()));
    let mut all_get = async |put: PutResponse| {
        for watch in &mut watches {
            let events = watch.next().await.expect("no end").expect("no error").events;
            let revisions = Vec::from_iter(events.iter().map(|event| event.kv.as_ref().expect("a key").mod_revision));
            assert_eq!(revisions, [put.header.expect("a header").revision]);
        }
    };
    all_get(put().await.expect("put")).await;
    let (_, mut anonymous) = watch(&server, &nobody, 0).await;

    let lock = |lease| LockRequest { name: "key".into(), lease };
    for id in [1, 2] {
        ann.call(&methods::LEASE_GRANT, LeaseGrantRequest { id, ttl: 600 }).await.expect("granted");
    }
    let key = ann.call(&methods::LOCK, lock(1)).await.expect("locked").key;
    let waiter = client_of_ann(server.port);
    let waiting = tokio::spawn(async move { waiter.call(&methods::LOCK, lock(2)).await });
    until("the waiter's key", async || get(&mut server.kv().await, "key/2").await.kvs.pop()).await;

    enable(&server).await;
    all_get(put().await.expect("put")).await;
    let end = anonymous.message().await.expect_err("the stream ends before the event");
    assert_eq!(error_of(&end), (Code::Unavailable, "etcdserver: authentication has been enabled; log in"));
    assert!(watch(&server, &nobody, 0).await.0.canceled);
    ann.call(&methods::UNLOCK, UnlockRequest { key }).await.expect("unlocked");
    assert_eq!(waiting.await.expect("no panic").expect("its turn").key, "key/2");
    server.stop();
}

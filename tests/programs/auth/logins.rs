//! Logins and tokens: requirements, expiry and revocation.

use super::{BAD_TOKEN, Caller, DENIED, NO_CREDENTIALS, add, enable, error_of, login};
use crate::common::{Server, http, until};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use client::rpc::etcdserverpb::auth_client::AuthClient;
use client::rpc::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::authpb::UserAddOptions;
use proto::authpb::permission::Type;
use proto::etcdserverpb::*;
use testkit::TempDir;
use testkit::ports::free_ports;
use tonic::Code;

const FAILED: (Code, &str) = (Code::InvalidArgument, "etcdserver: authentication failed, invalid user ID or password");

fn get(key: &str) -> RangeRequest {
    RangeRequest { key: key.to_owned().into(), ..Default::default() }
}

#[tokio::test]
async fn enabling_needs_root_and_logins_need_a_password() {
    let scratch = TempDir::new("logins");
    let server = Server::start(&scratch.path().join("m1.etcd"), &["--bcrypt-cost=4"]).await;
    let mut auth = AuthClient::new(server.channel().await);
    let early = login(&server, "root", "root-pw").await.err().expect("it is off");
    assert_eq!(error_of(&early), (Code::FailedPrecondition, "etcdserver: authentication is not enabled"));
    let refused = auth.auth_enable(AuthEnableRequest {}).await.expect_err("no root");
    assert_eq!(error_of(&refused), (Code::FailedPrecondition, "etcdserver: root user does not exist"));
    let long = AuthUserAddRequest { name: "l".into(), password: "x".repeat(73), ..Default::default() };
    let refused = auth.user_add(long).await.expect_err("too long");
    assert_eq!(error_of(&refused), (Code::Unknown, "bcrypt: password length exceeds 72 bytes"));
    let options = Some(UserAddOptions { no_password: true });
    let cert = AuthUserAddRequest { name: "cert".into(), options, password: "ignored".into(), ..Default::default() };
    auth.user_add(cert).await.expect("a user");
    let root = enable(&server).await;
    let token = root.0.as_deref().expect("a token");
    let (letters, index) = token.split_once('.').expect("letters and an index");
    assert!(letters.len() == 16 && letters.bytes().all(|b| b.is_ascii_alphabetic()) && index.parse::<u64>().is_ok());
    assert_eq!(error_of(&login(&server, "root", "wrong").await.err().expect("wrong")), FAILED);
    assert_eq!(error_of(&login(&server, "nobody", "root-pw").await.err().expect("unknown")), FAILED);
    let without = login(&server, "cert", "").await.err().expect("no password");
    let text = "auth: authentication failed, password was given for no password user";
    assert_eq!(error_of(&without), (Code::Unknown, text));
    let status = auth.auth_status(AuthStatusRequest {}).await.expect("free for all").into_inner();
    // Two users and one granted role: each increased it.
    assert!(status.enabled && status.auth_revision == 4, "{status:?}");
    let log = server.log();
    for secret in ["root-pw", "wrong", letters] {
        assert!(!log.contains(secret), "{secret} is in the log");
    }
    assert_eq!(log.matches("\"enabled authentication\"").count(), 1);
    server.stop();
}

#[tokio::test]
async fn tokens_end_with_passwords_users_restarts_and_authentication() {
    let scratch = TempDir::new("tokens");
    let data = scratch.path().join("m1.etcd");
    let server = Server::start(&data, &["--bcrypt-cost=4"]).await;
    let root = enable(&server).await;
    let channel = server.channel().await;
    let (mut auth, mut kv) = (AuthClient::new(channel.clone()), server.kv().await);
    add(&mut auth, &root, "ann", Type::Readwrite, ("a", "b")).await;
    let ann = login(&server, "ann", "ann-pw").await.expect("ann");
    kv.range(ann.ask(get("a"))).await.expect("her key");
    // Other metadata keys and formats.
    let token = ann.0.clone().expect("a token");
    let mut request = tonic::Request::new(get("a"));
    request.metadata_mut().insert("authorization", format!("Bearer {token}").parse().expect("text"));
    kv.range(request).await.expect("the other key of metadata");
    for wrong in [String::new(), "x".into(), format!("{token}1"), format!("{token}.1"), token.to_uppercase()] {
        let refused = kv.range(Caller(Some(wrong.clone())).ask(get("a"))).await.expect_err("no token");
        assert_eq!(error_of(&refused), BAD_TOKEN, "{wrong:?}");
    }
    let change = AuthUserChangePasswordRequest { name: "ann".into(), password: "other".into(), ..Default::default() };
    auth.user_change_password(root.ask(change)).await.expect("changed");
    assert_eq!(error_of(&kv.range(ann.ask(get("a"))).await.expect_err("void")), BAD_TOKEN);
    assert_eq!(error_of(&login(&server, "ann", "ann-pw").await.err().expect("changed")), FAILED);
    let ann = login(&server, "ann", "other").await.expect("the new one");
    kv.range(root.ask(get("a"))).await.expect("root's token is not concerned");
    auth.user_delete(root.ask(AuthUserDeleteRequest { name: "ann".into() })).await.expect("deleted");
    assert_eq!(error_of(&kv.range(ann.ask(get("a"))).await.expect_err("void")), BAD_TOKEN);
    add_again(&mut auth, &root).await;
    assert_eq!(error_of(&kv.range(ann.ask(get("a"))).await.expect_err("another ann")), BAD_TOKEN);
    server.kill();

    let server = Server::spawn(&data, free_ports(2), &["--bcrypt-cost=4"]);
    let mut server = server;
    server.answers(async |channel| AuthClient::new(channel).auth_status(AuthStatusRequest {}).await.is_ok()).await;
    let mut kv = server.kv().await;
    assert_eq!(error_of(&kv.range(get("a")).await.expect_err("still on")), NO_CREDENTIALS);
    let root = login(&server, "root", "root-pw").await.expect("root");
    let mut auth = AuthClient::new(server.channel().await);
    let disable = auth.auth_disable(AuthDisableRequest {}).await.expect_err("a stranger");
    assert_eq!(error_of(&disable), NO_CREDENTIALS);
    auth.auth_disable(root.ask(AuthDisableRequest {})).await.expect("off");
    kv.range(get("a")).await.expect("open to all");
    kv.range(Caller(Some("bad".into())).ask(get("a"))).await.expect("tokens don't count");
    auth.auth_enable(AuthEnableRequest {}).await.expect("on again");
    assert_eq!(error_of(&kv.range(root.ask(get("a"))).await.expect_err("of before")), BAD_TOKEN);
}

async fn add_again(auth: &mut AuthClient<tonic::transport::Channel>, root: &Caller) {
    let user = AuthUserAddRequest { name: "ann".into(), password: "third".into(), ..Default::default() };
    auth.user_add(root.ask(user)).await.expect("a user of the same name");
}

#[tokio::test]
async fn unused_tokens_expire() {
    let scratch = TempDir::new("ttl");
    let flags = ["--bcrypt-cost=4", "--auth-token-ttl=1"];
    let server = Server::start(&scratch.path().join("m1.etcd"), &flags).await;
    // The token in use comes last, so that it does not age while a login waits for the disk.
    let idle = enable(&server).await;
    let root = login(&server, "root", "root-pw").await.expect("root");
    let mut maintenance = MaintenanceClient::new(server.channel().await);
    let began = std::time::Instant::now();
    while began.elapsed().as_millis() < 1500 {
        maintenance.status(root.ask(StatusRequest {})).await.expect("used again and again");
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    assert_eq!(error_of(&maintenance.status(idle.ask(StatusRequest {})).await.expect_err("not used")), BAD_TOKEN);
}

#[tokio::test]
async fn permission_changes_take_effect_immediately() {
    let scratch = TempDir::new("revoked");
    let server = Server::start(&scratch.path().join("m1.etcd"), &["--bcrypt-cost=4"]).await;
    let root = enable(&server).await;
    let (mut auth, mut kv) = (AuthClient::new(server.channel().await), server.kv().await);
    add(&mut auth, &root, "bob", Type::Read, ("b", "c")).await;
    let bob = login(&server, "bob", "bob-pw").await.expect("bob");
    kv.range(bob.ask(get("b1"))).await.expect("granted");
    let put = PutRequest { key: "b1".into(), ..Default::default() };
    assert_eq!(error_of(&kv.put(bob.ask(put)).await.expect_err("read only")), DENIED);
    let revoke = AuthUserRevokeRoleRequest { name: "bob".into(), role: "bob".into() };
    auth.user_revoke_role(root.ask(revoke)).await.expect("revoked");
    assert_eq!(error_of(&kv.range(bob.ask(get("b1"))).await.expect_err("revoked")), DENIED);
    let get_self = AuthUserGetRequest { name: "bob".into() };
    auth.user_get(bob.ask(get_self)).await.expect("about oneself");
}

#[tokio::test]
async fn a_password_that_would_not_be_stored_is_refused() {
    let scratch = TempDir::new("no-password");
    let server = Server::start(&scratch.path().join("m1.etcd"), &["--bcrypt-cost=4"]).await;
    crate::common::etcdctl(server.port, &["user", "add", "ann", "--no-password"]).expect("added");
    let change = AuthUserChangePasswordRequest { name: "ann".into(), password: "new".into(), ..Default::default() };
    let refusal = AuthClient::new(server.channel().await).user_change_password(change).await.expect_err("no effect");
    assert!(refusal.code() == Code::FailedPrecondition && refusal.message().contains("no_password"), "{refusal}");
}

#[tokio::test]
async fn no_call_stores_an_empty_password() {
    const EMPTY: (Code, &str) =
        (Code::InvalidArgument, "etcdserver: password is empty; give one, or add the user with the option no_password");
    // What crypt(3) gives for the passwords "" and "new".
    let of_empty = STANDARD.encode("$2a$04$abcdefghijklmnopqrstuubyCG3zY1GIXMyxfivm.ClDiInHzxjiq");
    let of_new = STANDARD.encode("$2a$04$abcdefghijklmnopqrstuusf96eeUQLgQWR72RBesvIE8CjOJNM9O");
    for (version, takes_hashes) in [("--compat-version=3.7", true), ("--compat-version=3.4", false)] {
        let scratch = TempDir::new("empty");
        let server = Server::start(&scratch.path().join("m1.etcd"), &["--bcrypt-cost=4", version]).await;
        until("the cluster version", async || {
            (!http(server.port, "GET", "/version").1.contains("not_decided")).then_some(())
        })
        .await;
        let (root, mut auth) = (enable(&server).await, AuthClient::new(server.channel().await));
        let change = |password: &str, hashed_password| {
            root.ask(AuthUserChangePasswordRequest { name: "root".into(), password: password.into(), hashed_password })
        };
        for (password, hashed_password) in [("", String::new()), ("\0", String::new()), ("", of_empty.clone())] {
            let refusal = auth.user_change_password(change(password, hashed_password.clone())).await;
            assert_eq!(error_of(&refusal.expect_err("empty")), EMPTY);
            let add =
                AuthUserAddRequest { name: "ann".into(), password: password.into(), hashed_password, options: None };
            assert_eq!(error_of(&auth.user_add(root.ask(add)).await.expect_err("empty")), EMPTY);
        }
        assert_eq!(auth.user_change_password(change("", of_new.clone())).await.is_ok(), takes_hashes);
        login(&server, "root", if takes_hashes { "new" } else { "root-pw" }).await.expect("a login");
        assert_eq!(error_of(&login(&server, "root", "").await.err().expect("refused")), FAILED);
        server.stop();
    }
}

//! Signed tokens.

use super::{BAD_TOKEN, Caller, add, enable, error_of, login};
use crate::common::Server;
use client::rpc::etcdserverpb::auth_client::AuthClient;
use proto::authpb::permission::Type;
use proto::etcdserverpb::*;
use testkit::TempDir;
use testkit::ports::free_ports;
use tonic::Code;

const OLD: (Code, &str) = (Code::InvalidArgument, "etcdserver: revision of auth store is old");
const KEYS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/crates/server/auth/tests/keys");
/// A token of the user ann at revision 7, created by the library that etcd uses.
const TOKENS: &str = include_str!("../../../crates/server/auth/tests/keys/golang-jwt.txt");

fn get(key: &str) -> RangeRequest {
    RangeRequest { key: key.to_owned().into(), ..Default::default() }
}

fn flag(options: &str) -> String {
    format!("--auth-token=jwt,{}", options.replace("KEYS", KEYS))
}

#[tokio::test]
async fn signed_tokens_are_valid_until_permissions_change() {
    let scratch = TempDir::new("jwt");
    let data = scratch.path().join("m1.etcd");
    let words = flag("sign-method=RS256,pub-key=KEYS/rsa.pub.pem,priv-key=KEYS/rsa.pem,ttl=10m");
    let flags = ["--bcrypt-cost=4", words.as_str()];
    let server = Server::start(&data, &flags).await;
    let root = enable(&server).await;
    assert_eq!(root.0.as_deref().map(|token| token.split('.').count()), Some(3));
    let (mut auth, mut kv) = (AuthClient::new(server.channel().await), server.kv().await);
    kv.range(root.ask(get("a"))).await.expect("fresh");
    // After four changes, a token from before them can still manage users.
    add(&mut auth, &root, "ann", Type::Readwrite, ("a", "b")).await;
    assert_eq!(error_of(&kv.range(root.ask(get("a"))).await.expect_err("of before")), OLD);
    let token = |method: &str| TOKENS.lines().find_map(|line| line.strip_prefix(method)).expect("a token").trim();
    let ann = Caller(Some(token("RS256 ").to_owned()));
    kv.range(ann.ask(get("a"))).await.expect("whoever has the key may sign");
    for method in ["RS384 ", "ES256 ", "HS256 ", "EdDSA "] {
        let other = Caller(Some(token(method).to_owned()));
        assert_eq!(error_of(&kv.range(other.ask(get("a"))).await.expect_err(method)), BAD_TOKEN);
    }
    let none = "eyJhbGciOiJub25lIn0.eyJ1c2VybmFtZSI6InJvb3QiLCJyZXZpc2lvbiI6N30.";
    let refused = kv.range(Caller(Some(none.to_owned())).ask(get("a"))).await.expect_err("not signed");
    assert_eq!(error_of(&refused), BAD_TOKEN);
    // Stopped with SIGTERM, so that the next start finds no unapplied entries in the log.
    server.stop();

    // Tokens are not stored, so none is lost.
    let mut server = Server::spawn(&data, free_ports(2), &flags);
    server.answers(async |channel| AuthClient::new(channel).auth_status(AuthStatusRequest {}).await.is_ok()).await;
    let (mut auth, mut kv) = (AuthClient::new(server.channel().await), server.kv().await);
    kv.range(ann.ask(get("a"))).await.expect("still good");
    assert_eq!(error_of(&auth.user_list(root.ask(AuthUserListRequest {})).await.expect_err("too old to be sure")), OLD);
    let root = login(&server, "root", "root-pw").await.expect("root");
    let change = AuthUserChangePasswordRequest { name: "ann".into(), password: "other".into(), ..Default::default() };
    auth.user_change_password(root.ask(change)).await.expect("changed");
    assert_eq!(error_of(&kv.range(ann.ask(get("a"))).await.expect_err("of before")), OLD);
    let oneself = AuthUserGetRequest { name: "ann".into() };
    assert_eq!(error_of(&auth.user_get(ann.ask(oneself.clone())).await.expect_err("of before")), OLD);
    let ann = login(&server, "ann", "other").await.expect("ann");
    auth.user_get(ann.ask(oneself)).await.expect("about herself");
    auth.user_list(root.ask(AuthUserListRequest {})).await.expect("root's did not change");
}

#[tokio::test]
async fn with_a_public_key_alone_tokens_are_read_only() {
    let scratch = TempDir::new("verify");
    let words = flag("sign-method=ES512,pub-key=KEYS/ec521.pub.pem");
    let server = Server::start(&scratch.path().join("m1.etcd"), &["--bcrypt-cost=4", &words]).await;
    let mut auth = AuthClient::new(server.channel().await);
    let root = AuthUserAddRequest { name: "root".into(), password: "root-pw".into(), ..Default::default() };
    auth.user_add(root).await.expect("root");
    auth.user_grant_role(AuthUserGrantRoleRequest { user: "root".into(), role: "root".into() }).await.expect("granted");
    auth.auth_enable(AuthEnableRequest {}).await.expect("enabled");
    let refused = login(&server, "root", "root-pw").await.err().expect("nothing to sign with");
    assert_eq!(error_of(&refused), (Code::Unknown, "auth: token signing attempted with verify-only key"));
}

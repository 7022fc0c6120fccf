//! Three members that require client certificates. The one certificate of the test names the user root, so anything
//! that took it for a login would succeed.

use super::{Browser, base64, rows};
use crate::auth::{self, DENIED, NO_CREDENTIALS};
use crate::common::{QUORATE, Server, certificate, cluster_member, until};
use client::rpc::etcdserverpb::auth_client::AuthClient;
use proto::authpb::permission::Type;
use serde_json::{Value, json};
use std::path::Path;
use testkit::TempDir;
use testkit::cluster::Cluster;
use testkit::ports::free_ports;

/// Each member has four ports: for the test's own calls, for peers, for the console, and the advertised one.
async fn form(dir: &Path, tls: &tls::Settings) -> Cluster<Server> {
    let (cert, key) = (tls.cert.to_str().expect("text"), tls.key.to_str().expect("text"));
    let mut servers = Cluster::new((0..3).map(|index| {
        let port = free_ports(4);
        let (console, advertised) = (port + 2, port + 3);
        let flags = format!(
            "--listen-client-urls=http://127.0.0.1:{port},https://127.0.0.1:{advertised} --bcrypt-cost=4 \
             --advertise-client-urls=https://127.0.0.1:{advertised} --client-cert-auth \
             --listen-console-urls=https://127.0.0.1:{console} --console-write"
        );
        let member = cluster_member(index, QUORATE, dir, port).with(flags.split(' '));
        Server::from(member.with(["--cert-file", cert, "--key-file", key, "--trusted-ca-file", cert]))
    }));
    servers.start_all().expect("the program starts");
    for server in servers.values_mut() {
        server.ready().await;
    }
    servers
}

fn member<'a>(overview: &'a Value, name: &str) -> &'a Value {
    rows(&overview["members"]).iter().find(|member| member["name"] == name).unwrap_or(&Value::Null)
}

fn all_caught_up(overview: &Value) -> bool {
    rows(&overview["members"]).iter().all(|member| member["lag"] == 0)
}

#[tokio::test]
async fn one_console_reaches_all_members_with_the_rights_of_its_user() {
    let scratch = TempDir::new("console-cluster");
    let tls = certificate(scratch.path());
    let mut servers = form(scratch.path(), &tls).await;
    let browser = |settings: &tls::Settings| Browser {
        tls: Some(tls::Connector::new(settings, &[b"http/1.1"]).expect("TLS")),
        ..Browser::new(&format!("https://127.0.0.1:{}", servers[0].port + 2))
    };
    let nobody = browser(&tls);
    let overview = nobody.overview("all members", all_caught_up).await;
    let without_certificate = browser(&tls::Settings { trusted_ca: tls.cert.clone(), ..Default::default() });
    assert!(without_certificate.try_send("GET /", &[], "").await.is_err());
    let ends =
        json!({ "flag": "--cert-file", "path": tls.cert, "subject": "root", "not_after_ms": 4_102_444_800_000_u64 });
    assert_eq!(overview["certificates"][0], ends);
    assert_eq!(member(&overview, "m2")["db_quota"], 2_u64 << 30);
    nobody.ok("/v3/kv/put", json!({ "key": base64("a") })).await;
    let after = nobody.ok("/api/overview", "").await;
    assert_eq!([&overview["counters"]["writes"], &after["counters"]["writes"], &after["keys"]], [0, 1, 1]);

    let root = auth::enable(&servers[0]).await;
    auth::add(&mut AuthClient::new(servers[0].channel().await), &root, "ann", Type::Read, ("a", "")).await;
    let ann = nobody.with_token(auth::login(&servers[0], "ann", "ann-pw").await.expect("a login").0);
    let root = nobody.with_token(root.0);
    let id = |name: &str| json!({ "member_id": member(&overview, name)["id"] });
    assert_eq!(nobody.ok("/api/session", "").await["user"], Value::Null);
    assert_eq!(nobody.error("/v3/kv/range", json!({ "key": base64("a") })).await, NO_CREDENTIALS.1);
    for path in ["/api/defragment", "/api/move-leader"] {
        assert_eq!(nobody.error(path, id("m1")).await, NO_CREDENTIALS.1);
        assert_eq!(ann.error(path, id("m1")).await, DENIED.1);
    }
    ann.overview("all members, with a token", all_caught_up).await;

    root.ok("/api/defragment", id("m1")).await;
    servers[1].writes("finished defragment").await;
    assert!(!servers[0].log().contains("finished defragment"));
    for name in ["m1", "m2", "m0"] {
        // On a busy machine, an election may come between.
        until("a moved leader", async || root.call("/api/move-leader", id(name)).await.ok()).await;
        root.overview(name, |overview| member(overview, name)["role"] == "leader").await;
    }

    servers.remove(&2).expect("a member").kill();
    servers[1].signal("-STOP");
    let alone = root.overview("no leader", |overview| overview["leader"].is_null()).await;
    assert_eq!(["m0", "m1", "m2"].map(|name| member(&alone, name)["reachable"] == true), [true, false, false]);
    assert!(member(&alone, "m2")["error"].as_str().expect("a reason").contains("refused"), "{alone}");
    assert_eq!(root.ok("/api/children", "").await["count"], 1);
}

#[tokio::test]
async fn a_call_through_the_gateway_counts_for_the_name_in_its_certificate() {
    let scratch = TempDir::new("gateway-caller");
    let tls = certificate(scratch.path());
    let servers = form(scratch.path(), &tls).await;
    let named = Browser {
        tls: Some(tls::Connector::new(&tls, &[b"http/1.1"]).expect("TLS")),
        ..Browser::new(&format!("https://127.0.0.1:{}", servers[0].port + 3))
    };
    let anonymous = Browser::new(&servers[0].url());
    let limit = base64(r#"{"writes_per_second": 0.0001, "when_exceeded": "refuse"}"#);
    anonymous.ok("/v3/kv/put", json!({ "key": base64("/quorate/limits/users/root"), "value": limit })).await;
    let put = json!({ "key": base64("a") });
    named.ok("/v3/kv/put", &put).await;
    assert_eq!(named.error("/v3/kv/put", &put).await, "etcdserver: too many requests");
    anonymous.ok("/v3/kv/put", &put).await;
}

#[tokio::test]
async fn the_overview_says_which_quorate_the_member_is() {
    let console = super::start("build", &[]).await;
    let overview = console.browser.overview("an overview", |_| true).await;
    assert_eq!(overview["build"]["version"], buildinfo::VERSION);
    assert_eq!(overview["build"]["commit"], env!("BUILT_FROM_COMMIT"));
}

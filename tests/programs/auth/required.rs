//! `--enable-auth`: no request of a client is served while authentication is off.

use crate::common::{Server, etcdctl, http, put, until};
use testkit::TempDir;
use testkit::http::Exchange;
use testkit::ports::free_ports;

const NO_USER: &str = "etcdserver: user name is empty";

fn spawn(scratch: &TempDir, port: u16, flags: &[&str]) -> Server {
    let file = scratch.path().join("password");
    std::fs::write(&file, "rootpw").unwrap();
    let own = ["--enable-auth", "--bcrypt-cost=4", &format!("--root-password-file={}", file.display())];
    Server::spawn(&scratch.path().join("m1.etcd"), port, &[&own, flags].concat())
}

#[tokio::test]
async fn the_first_request_to_a_new_member_needs_a_user() {
    let scratch = TempDir::new("auth-required-first");
    let mut server = spawn(&scratch, free_ports(2), &[]);
    server.answers(async |_| true).await;
    assert_eq!(put(&mut server.kv().await, "a", vec![]).await.unwrap_err().message(), NO_USER);
}

#[tokio::test]
async fn requests_wait_on_every_interface_while_probes_are_answered() {
    let (scratch, port) = (TempDir::new("auth-required"), free_ports(3));
    let console = format!("--listen-console-urls=http://127.0.0.1:{}", port + 2);
    let server = spawn(&scratch, port, &["--enable-v2", &console]);
    server.writes("ready to serve client requests").await;
    until("the login", async || etcdctl(port, &["--user=root:rootpw", "put", "a", "secret"]).ok()).await;
    // Without its password, the member can't switch authentication on again.
    let (file, aside) = (scratch.path().join("password"), scratch.path().join("aside"));
    std::fs::rename(&file, &aside).unwrap();
    etcdctl(port, &["--user=root:rootpw", "auth", "disable"]).unwrap();

    let requests = [
        (port, "POST", "/v3/kv/range", r#"{"key":"YQ=="}"#, "user name is empty"),
        (port, "POST", "/v3/auth/user/add", r#"{"name":"eve","password":"pw"}"#, "user name is empty"),
        (port, "POST", "/v3/auth/authenticate", r#"{"name":"root","password":"rootpw"}"#, "\"token\""),
        (port, "PUT", "/v2/keys/a?value=1", "", "Insufficient credentials"),
        (port, "PUT", "/config/local/log", r#"{"Level":"INFO"}"#, "Insufficient credentials"),
        (port + 2, "POST", "/api/children", "{}", "user name is empty"),
    ];
    let waiting = requests.map(|(port, method, path, body, expected)| {
        let headers = [("X-Quorate-Console", "1")];
        let exchange = Exchange::begin(&format!("127.0.0.1:{port}"), method, path, &headers, Some(body.as_bytes()));
        (exchange.unwrap(), path, expected)
    });
    let held = etcdctl(port, &["--command-timeout=1s", "get", "a"]).unwrap_err();
    assert!(held.contains("deadline exceeded"), "{held}");
    assert_eq!((http(port, "GET", "/livez").0, http(port, "GET", "/readyz").0), (200, 503));
    etcdctl(port, &["endpoint", "status"]).unwrap();
    assert!(etcdctl(port, &["auth", "status"]).unwrap().contains("false"));

    std::fs::rename(&aside, &file).unwrap();
    for (mut exchange, path, expected) in waiting {
        exchange.head().unwrap();
        let body = String::from_utf8(exchange.rest().unwrap()).unwrap();
        assert!(body.contains(expected), "{path}: {body}");
    }
}

/// Runs in a network namespace of its own, and makes a second one for the other machine.
const SCRIPT_OF_AN_IMAGE: &str = r#"
    ip link set lo up
    echo 1 >/proc/sys/net/ipv4/ip_nonlocal_bind
    unshare --net sleep 600 & other=$!
    ETCD_ENABLE_AUTH=true etcd --bcrypt-cost=4 --listen-client-urls=http://0.0.0.0:2379 \
        --advertise-client-urls=http://10.0.0.1:2379 2>member.log & member=$!
    trap 'kill $other $member' EXIT
    while [ "$(readlink /proc/$other/ns/net)" = "$(readlink /proc/self/ns/net)" ]; do sleep 0.1; done
    remote() { nsenter --target $other --net "$@"; }
    ip link add here type veth peer name there netns $other
    ip address add 10.0.0.1/24 dev here; ip link set here up
    remote ip address add 10.0.0.2/24 dev there; remote ip link set there up
    export ETCDCTL_ENDPOINTS=10.0.0.1:2379
    etcdctl --dial-timeout=60s --command-timeout=60s put a secret
    remote etcdctl auth status
    remote etcdctl --command-timeout=1s get a 2>&1 | grep -o 'ETCD_ENABLE_AUTH is set\|secret' | uniq
    etcdctl user add root:pw; etcdctl auth enable
    remote etcdctl --user=root:pw get a --print-value-only
"#;

#[test]
fn with_the_variable_alone_only_the_own_machine_is_served_until_it_has_switched_authentication_on() {
    let mut trial = testkit::process::command("unshare");
    trial.args(["--net", "ip", "link", "add", "here", "type", "veth", "peer", "name", "there"]);
    if !trial.status().is_ok_and(|status| status.success()) {
        return testkit::skip("no namespace for another machine (root, unshare, ip)");
    }
    let scratch = TempDir::new("auth-wanted");
    let path = format!("{}:{}", crate::programs().display(), std::env::var("PATH").unwrap());
    let mut command = testkit::process::command("unshare");
    command.args(["--net", "sh", "-ec", SCRIPT_OF_AN_IMAGE]).env("PATH", path).current_dir(scratch.path());
    let output = command.output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(printed.contains("\nETCD_ENABLE_AUTH is set\nUser root created\n"), "{output:?}");
    assert!(printed.ends_with("Authentication Enabled\nsecret\n"), "{output:?}");
}

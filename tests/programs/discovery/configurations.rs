//! Configurations and environments that people use with etcd.

use std::io::Write;
use std::os::unix::net::UnixStream;
use std::process::{Command, Output};

use testkit::ports::free_ports;
use testkit::server::Server;
use testkit::{TempDir, eventually};

use super::process::{Etcd, TIMEOUT};
use crate::common::{certificate, etcdctl, http};
use crate::programs;

const READY: &str = "ready to serve client requests";

fn program(name: &str, dir: &TempDir, words: &str) -> Command {
    let mut command = testkit::process::command(programs().join(name));
    command.env_clear().current_dir(dir.path()).args(words.split(' '));
    command
}

fn errors(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

fn respelled(text: &str) -> String {
    text.replace("127.0.0.1", "[::FFFF:7F00:1]")
}

#[test]
fn peer_urls_may_have_another_spelling() {
    let dir = TempDir::new("spellings");
    let [mut first, mut second] = ["m1", "m2"].map(|name| Etcd::new(dir.path(), name));
    first.start(&[
        "--initial-cluster",
        &first.as_member(),
        "--initial-advertise-peer-urls",
        &respelled(&first.peer_url()),
    ]);
    first.wait_for(READY);
    etcdctl(first.client, &["member", "add", "m2", "--learner", "--peer-urls", &second.peer_url()]).unwrap();
    let cluster = format!("{},{}", first.as_member(), respelled(&second.as_member()));
    second.start(&["--initial-cluster", &cluster, "--initial-cluster-state=existing"]);
    second.wait_for(READY);

    // With a new disk, the member recognizes its predecessor.
    second.stop();
    std::fs::remove_dir_all(second.dir()).unwrap();
    second.start(&["--join", &first.client_url(), "--initial-advertise-peer-urls", &respelled(&second.peer_url())]);
    second.wait_for(READY);

    etcdctl(first.client, &["snapshot", "save", dir.path().join("s.db").to_str().unwrap()]).unwrap();
    for (host, is_same) in [("[fd00::b]", false), ("[FD00:0::A]", true)] {
        let words = format!("snapshot restore s.db --initial-advertise-peer-urls=http://{host}:1");
        let output =
            program("etcdutl", &dir, &words).arg("--initial-cluster=default=http://[fd00::a]:1").output().unwrap();
        assert_eq!(output.status.success(), is_same, "{}", errors(&output));
    }
}

#[test]
fn a_restore_takes_a_host_name_for_any_of_its_addresses() {
    if !testkit::process::command("unshare").args(["--mount", "true"]).status().is_ok_and(|it| it.success()) {
        return testkit::skip("no namespace for a host name of its own (root, unshare)");
    }
    let dir = TempDir::new("restore-by-name");
    let mut member = Etcd::new(dir.path(), "m1");
    member.start_alone(&[]);
    etcdctl(member.client, &["snapshot", "save", dir.path().join("s.db").to_str().unwrap()]).unwrap();
    std::fs::write(dir.path().join("hosts"), "127.0.0.2 m1.test\n127.0.0.3 m1.test\n").unwrap();
    for (address, is_same) in [("127.0.0.2", true), ("127.0.0.3", true), ("127.0.0.4", false)] {
        let mut restore = testkit::process::command("unshare");
        restore.args(["--mount", "sh", "-c", r#"mount --bind hosts /etc/hosts && exec "$0" "$@""#]);
        restore.arg(programs().join("etcdutl")).args(["snapshot", "restore", "s.db", "--data-dir", address]);
        restore.args(["--initial-cluster=default=http://m1.test:1", "--initial-advertise-peer-urls"]);
        restore.arg(format!("http://{address}:1")).env("RESOLV_MULTI", "on").current_dir(dir.path());
        let output = restore.output().unwrap();
        assert_eq!(output.status.success(), is_same, "{address}: {}", errors(&output));
    }
}

#[test]
fn a_member_is_ready_beside_the_variables_of_a_wrapper() {
    let dir = TempDir::new("wrapper");
    let mut member = Etcd::new(dir.path(), "m1");
    let key = "-----BEGIN PRIVATE KEY-----\ns3cret".to_owned();
    member.variables =
        vec![("ETCD_ENABLE_AUTH", "true".to_owned()), ("ETCD_CERT", key), ("ETCD_PW", "s3cret".to_owned())];
    member.start_alone(&[]);
    assert_eq!(member.ask("GET", "/readyz", "").0, 200);
    assert!(!member.log().contains("s3cret"));
    let doctor = program("etcdctl", &dir, "doctor -w json --endpoints").arg(member.client_url()).output().unwrap();
    assert!(String::from_utf8_lossy(&doctor.stdout).contains("authentication-off"), "{doctor:?}");
}

#[test]
fn an_ignored_password_file_need_not_exist() {
    let dir = TempDir::new("wrapper-password");
    let mut member = Etcd::new(dir.path(), "m1");
    member.variables = vec![("ETCD_ROOT_PASSWORD_FILE", "s3cret".to_owned())];
    member.start_alone(&[]);
    assert!(!member.log().contains("s3cret"));
    let output = program("etcd", &dir, "--enable-auth").env("ETCD_ROOT_PASSWORD_FILE", "s3cret").output().unwrap();
    assert!(
        errors(&output).starts_with("ETCD_ROOT_PASSWORD_FILE") && !errors(&output).contains("s3cret"),
        "{output:?}"
    );
}

#[test]
fn etcdctl_takes_an_invalid_endpoint_for_one_that_is_down() {
    let dir = TempDir::new("invalid-endpoint");
    let mut member = Etcd::new(dir.path(), "m1");
    member.start_alone(&[]);
    let url = member.client_url();
    for (command, code, printed) in [("put a b", 0, "OK"), ("endpoint health", 1, &url), ("endpoint status", 1, &url)] {
        let words = format!("{command} --command-timeout=1m --endpoints=tcp://127.0.0.1:1,{url}");
        let output = program("etcdctl", &dir, &words).output().unwrap();
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(output.stdout.starts_with(printed.as_bytes()), "{output:?}");
        assert!(errors(&output).contains("tcp://127.0.0.1:1"), "{output:?}");
    }
}

#[test]
fn etcdctl_obeys_https_proxy() {
    let dir = TempDir::new("https-proxy");
    let mut member = Etcd::new(dir.path(), "m1");
    member.start_alone(&[]);
    let put = |host: &str, proxy: &str| {
        let words = format!("put a b --dial-timeout=1m --command-timeout=1m --endpoints={host}:{}", member.client);
        let output = program("etcdctl", &dir, &words).env("HTTPS_PROXY", proxy).output().unwrap();
        assert!(output.status.success(), "{}", errors(&output));
    };
    let (proxy, requests) = super::secured::proxy();
    // Loopback addresses are reached directly, and so are the endpoints after them. The proxy sees only the last command.
    put("127.0.0.1", &proxy);
    put(&format!("127.0.0.1:{},0.0.0.0", free_ports(1)), &proxy);
    put("member.test", &format!("http://me:x@{proxy}"));
    let request = requests.recv_timeout(TIMEOUT).unwrap();
    assert!(request.starts_with("CONNECT member.test:") && request.ends_with("Basic bWU6eA=="), "{request}");
}

/// Writes a certificate without a common name, followed by one that has a name, as that of a CA does.
fn write_chain(dir: &TempDir) {
    let mut params = rcgen::CertificateParams::new(["proxy".to_owned()]).unwrap();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(rcgen::DnType::OrganizationName, "proxies");
    let key = rcgen::KeyPair::generate().unwrap();
    let with_name = std::fs::read_to_string(certificate(dir.path()).cert).unwrap();
    std::fs::write(dir.path().join("chain.pem"), params.self_signed(&key).unwrap().pem() + &with_name).unwrap();
    std::fs::write(dir.path().join("own.key"), key.serialize_pem()).unwrap();
}

#[test]
fn proxies_start_with_the_flags_that_etcd_takes() {
    let dir = TempDir::new("sidecar");
    let mut member = Etcd::new(dir.path(), "m1");
    member.start_alone(&[]);
    write_chain(&dir);
    let sidecar = "grpc-proxy start --advertise-client-url= --cert=chain.pem --key=own.key";
    for (words, scheme, started) in
        [(sidecar, "http", "started gRPC proxy"), ("gateway start", "tcp", "ready to proxy")]
    {
        let port = free_ports(1);
        let words =
            format!("{words} --listen-addr=127.0.0.1:{port} --endpoints={scheme}://127.0.0.1:{}", member.client);
        let mut proxy = Server::spawn(&mut program("etcd", &dir, &words), &dir.path().join(scheme)).unwrap();
        eventually(started, || {
            assert!(proxy.alive().unwrap(), "{}", proxy.log());
            proxy.log().contains(started)
        });
        assert!(http(port, "GET", "/metrics").1.contains("etcd_server_has_leader 1"), "{words}");
    }
}

#[test]
fn the_grpc_proxy_takes_an_empty_port_and_a_unix_socket_for_metrics() {
    let dir = TempDir::new("proxy-socket");
    let words = format!(
        "grpc-proxy start --listen-addr=127.0.0.1: --metrics-addr=unix://m:0 --endpoints=127.0.0.1:{}",
        free_ports(1)
    );
    let mut proxy = Server::spawn(&mut program("etcd", &dir, &words), &dir.path().join("log")).unwrap();
    eventually("the start", || {
        assert!(proxy.alive().unwrap(), "{}", proxy.log());
        proxy.log().contains("started gRPC proxy")
    });
    let mut socket = UnixStream::connect(dir.path().join("m:0")).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    socket.write_all(b"GET /proxy/metrics HTTP/1.1\r\nHost: proxy\r\nConnection: close\r\n\r\n").unwrap();
    assert!(std::io::read_to_string(socket).unwrap().starts_with("HTTP/1.1 200"));
}

//! A private discovery service.

use std::process::Stdio;
use testkit::TempDir;
use testkit::ports::free_ports;

use serde_json::Value;

use crate::discovery::process::{Etcd, OURS};
use crate::discovery::support::KillOnDrop;
use testkit::eventually;

#[test]
fn a_private_service_serves_tokens() {
    let scratch = TempDir::new("public");
    let mut keeper = Etcd::new(scratch.path(), "keeper");
    keeper.start_alone(&[]);
    // Only its client port is used.
    let mut service = Etcd::new(scratch.path(), "service");
    service.client = free_ports(1);
    let child = testkit::process::command(OURS)
        .args(["discovery", "start", "--listen-addr", &format!("127.0.0.1:{}", service.client)])
        .args(["--endpoints", &keeper.client_url(), "--token-ttl=1h"])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn();
    let _running = KillOnDrop(child.expect("the program starts"));
    eventually("the service", || std::net::TcpStream::connect(("127.0.0.1", service.client)).is_ok());
    assert_eq!(service.ask("GET", "/health", ""), (200, "OK".to_owned()));
    assert_eq!(
        service.ask("GET", "/new?size=x", ""),
        (400, "strconv.Atoi: parsing \"x\": invalid syntax\n".to_owned())
    );
    assert_eq!(service.ask("GET", "/v2/keys/", "").0, 404);
    let (status, url) = service.ask("GET", "/new?size=2", "");
    let token = url.strip_prefix(&format!("{}/", service.client_url())).expect("a URL of the service");
    assert_eq!((status, token.len()), (200, 32), "{url}");
    let path = format!("/{token}");
    assert_eq!(service.json("GET", &format!("{path}/_config/size"), "")["node"]["value"], "2");
    let kept = keeper.json("GET", &format!("/v2/keys/_etcd/registry{path}"), "");
    assert!(kept["node"]["ttl"].as_u64().is_some_and(|ttl| ttl > 0), "{kept}");

    let mut members = ["a", "b"].map(|name| Etcd::new(scratch.path(), name));
    members.iter_mut().for_each(|member| member.start(&["--enable-v2", "--discovery", &url]));
    members.iter_mut().for_each(|member| member.wait_for("ready to serve client requests"));
    let registered = service.json("GET", &path, "");
    assert_eq!(registered["node"]["nodes"].as_array().map(Vec::len), Some(2), "{registered}");
    let name = |node: &Value| node["value"].as_str().map(str::to_owned);
    assert!(registered["node"]["nodes"].as_array().is_some_and(|all| all.iter().all(|node| name(node).is_some())));
    keeper.stop();
    assert_eq!(service.ask("GET", "/health", "").0, 503);
}

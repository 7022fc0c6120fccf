//! Servers that act as proxies for the v2 API: because of a flag, because of their data directory, or because the
//! cluster is full.

use std::fs;
use std::io::ErrorKind;
use testkit::TempDir;
use testkit::ports::free_ports;

use serde_json::json;
use testkit::http::Exchange;

use crate::discovery::by_url::add;
use crate::discovery::process::{Etcd, TIMEOUT};
use testkit::eventually;

const LISTENS: &str = "v2 proxy started listening on client requests";

/// The file in which a proxy stores the members' URLs.
fn known(proxy: &Etcd) -> String {
    fs::read_to_string(proxy.dir().join("proxy/cluster")).expect("a cluster file")
}

fn message(text: &str) -> String {
    json!({ "message": format!("httpproxy: {text}") }).to_string()
}

#[test]
fn requests_go_to_a_member_that_answers() {
    let scratch = TempDir::new("v2-proxy");
    let mut member = Etcd::new(scratch.path(), "m");
    member.start_alone(&[]);
    let mut proxy = Etcd::new(scratch.path(), "p");
    let cluster = format!("x=http://127.0.0.1:9,{}", member.as_member());
    // The proxy avoids a failed member for longer than this test takes.
    let patient = ["--proxy=on", "--proxy-failure-wait=600000", "--proxy-refresh-interval=600000"];
    proxy.start(&[&patient[..], &["--initial-cluster", &cluster]].concat());
    proxy.wait_for(LISTENS);
    assert_eq!(known(&proxy), format!(r#"{{"PeerURLs":["{}"]}}"#, member.peer_url()));
    assert!(!proxy.dir().join("member").exists());

    assert_eq!(proxy.ask("PUT", "/v2/keys/k", "value=v").0, 201);
    assert_eq!(member.json("GET", "/v2/keys/k", "")["node"]["value"], "v");
    assert_eq!(proxy.ask("DELETE", "/v2/keys/none", "").0, 404);
    let endpoints = json!({ "endpoints": [member.client_url()] });
    assert_eq!(proxy.ask("GET", "/v2/config/local/proxy", ""), (200, format!("{endpoints}\n")));
    assert_eq!(proxy.ask("PUT", "/v2/config/local/proxy", ""), (405, "Method Not Allowed\n".to_owned()));
    watches_pass_at_once(&proxy, &member);
    let (_, page) = proxy.ask("GET", "/metrics", "");
    assert!(page.contains("etcd_proxy_handled_total{code=\"201\",method=\"PUT\"} 1\n"), "{page}");

    member.stop();
    let nobody = message("unable to get response from 1 endpoint(s)");
    assert_eq!(proxy.ask("GET", "/v2/keys/k", ""), (502, nobody));
    assert_eq!(proxy.ask("GET", "/v2/keys/k", ""), (503, message("zero endpoints currently available")));
    // The next start needs only this file. The directory also shows that the server is a proxy.
    member.start_alone(&[]);
    proxy.stop();
    proxy.start(&["--initial-cluster=x=http://127.0.0.1:9"]);
    proxy.wait_for(LISTENS);
    assert_eq!(proxy.json("GET", "/v2/keys/k", "")["node"]["value"], "v");
    proxy.stop();
    proxy.start(&["--proxy=readonly"]);
    proxy.wait_for(LISTENS);
    assert_eq!(proxy.json("GET", "/v2/keys/k", "")["node"]["value"], "v");
    for method in ["PUT", "POST", "DELETE", "HEAD", "OPTIONS"] {
        assert_eq!(proxy.ask(method, "/v2/keys/k", "").0, 501, "{method}");
    }
    // A server with a log is a member, whatever the flag says.
    member.stop();
    member.start_alone(&["--proxy=on"]);
}

/// The headers arrive before the event, and each event of a stream immediately.
fn watches_pass_at_once(proxy: &Etcd, member: &Etcd) {
    let address = format!("127.0.0.1:{}", proxy.client);
    let path = "/v2/keys/w?wait=true&stream=true";
    let mut watch = Exchange::begin(&address, "GET", path, &[], None).expect("connected");
    watch.set_timeout(TIMEOUT).expect("a socket");
    assert_eq!(watch.head().expect("a head"), 200);
    for value in ["1", "2"] {
        assert!(member.ask("PUT", "/v2/keys/w", &format!("value={value}")).0 < 300);
        let event = watch.line().expect("an event").expect("a line");
        let event: serde_json::Value = serde_json::from_slice(&event).expect("JSON");
        assert_eq!(event["node"]["value"], value);
    }
}

#[test]
fn a_proxy_follows_moved_members_and_times_out() {
    let scratch = TempDir::new("v2-proxy-times");
    let mut member = Etcd::new(scratch.path(), "m");
    let mut proxy = Etcd::new(scratch.path(), "p");
    let cluster = member.as_member();
    // The proxy starts before the cluster.
    let times = ["--proxy=on", "--proxy-refresh-interval=100", "--proxy-failure-wait=10", "--proxy-read-timeout=3000"];
    proxy.start(&[&times[..], &["--initial-cluster", &cluster]].concat());
    proxy.wait_for(LISTENS);
    assert_eq!(proxy.ask("GET", "/v2/keys/k", "").0, 503);
    member.start_alone(&[]);
    eventually("a member behind the proxy", || proxy.ask("GET", "/v2/machines", "").0 == 200);
    let old = member.client;
    member.stop();
    member.client = free_ports(1);
    member.start_alone(&[]);
    assert_ne!(member.client, old);
    eventually("the member at its new address", || proxy.ask("GET", "/v2/machines", "").0 == 200);
    // A watch without events ends after the read timeout.
    let address = format!("127.0.0.1:{}", proxy.client);
    let mut watch = Exchange::begin(&address, "GET", "/v2/keys/w?wait=true", &[], None).expect("connected");
    watch.set_timeout(TIMEOUT).expect("a socket");
    assert_eq!(watch.head().expect("a head"), 200);
    let cut = watch.rest();
    assert!(
        cut.as_ref().is_ok_and(Vec::is_empty) || cut.as_ref().is_err_and(|why| why.kind() != ErrorKind::WouldBlock)
    );
}

#[test]
fn a_member_refused_by_a_full_cluster_becomes_a_proxy_and_may_join_later() {
    let scratch = TempDir::new("v2-fallback");
    let mut registry = Etcd::new(scratch.path(), "registry");
    registry.start_alone(&[]);
    assert_eq!(registry.ask("PUT", "/v2/keys/disc/t/_config/size", "value=1").0, 201);
    let url = format!("{}/v2/keys/disc/t", registry.client_url());
    let mut member = Etcd::new(scratch.path(), "m");
    member.start(&["--enable-v2", "--discovery", &url]);
    member.wait_for("ready to serve client requests");
    let mut late = Etcd::new(scratch.path(), "late");
    late.start(&["--discovery", &url, "--discovery-fallback=proxy"]);
    late.wait_for(LISTENS);
    assert!(
        late.log().contains(r#""msg":"discovery cluster is full, falling back to proxy","fallback-proxy":"proxy""#)
    );
    assert_eq!(late.ask("PUT", "/v2/keys/k", "value=v").0, 201);
    assert_eq!(member.json("GET", "/v2/keys/k", "")["node"]["value"], "v");
    // Older releases do this by default. A proxy may also only read the registered members.
    for word in ["--compat-version=3.4", "--proxy=on"] {
        let mut other = Etcd::new(scratch.path(), word);
        other.start(&["--discovery", &url, word]);
        other.wait_for(LISTENS);
        assert_eq!(other.json("GET", "/v2/keys/k", "")["node"]["value"], "v");
    }
    // The service is no longer needed, and does not know of proxies.
    let nodes = registry.json("GET", "/v2/keys/disc/t", "")["node"]["nodes"].clone();
    assert_eq!(nodes.as_array().map(Vec::len), Some(1));
    drop(registry);
    late.stop();
    late.start(&["--discovery", &url]);
    late.wait_for(LISTENS);
    assert!(late.log().contains("discovery token ignored since the proxy has already been initialized"));

    late.stop();
    fs::remove_dir_all(late.dir()).expect("a proxy's directory");
    eventually("the addition of a member", || add(&member, &late.peer_url()));
    let cluster = format!("{},{}", member.as_member(), late.as_member());
    late.start(&["--enable-v2", "--initial-cluster-state=existing", "--initial-cluster", &cluster]);
    late.wait_for("ready to serve client requests");
    assert_eq!(late.json("GET", "/v2/keys/k?quorum=true", "")["node"]["value"], "v");
}

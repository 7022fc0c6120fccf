//! Clusters that are formed with a discovery URL, which is served by the v2 API of another cluster.

use std::fs;
use testkit::TempDir;

use crate::discovery::process::{Etcd, OURS, reference};
use testkit::eventually;

/// Creates a discovery token for a cluster of `size` in the keys of `registry`.
fn token(registry: &Etcd, name: &str, size: &str) -> String {
    let (status, body) = registry.ask("PUT", &format!("/v2/keys/disc/{name}/_config/size"), &format!("value={size}"));
    assert_eq!(status, 201, "{body}");
    format!("{}/v2/keys/disc/{name}", registry.client_url())
}

/// The ids and the data of the registered members.
fn registrations(registry: &Etcd, name: &str) -> Vec<(String, String)> {
    let found = registry.json("GET", &format!("/v2/keys/disc/{name}"), "");
    let nodes = found["node"]["nodes"].as_array().cloned().unwrap_or_default();
    let text = |value: &serde_json::Value| value.as_str().expect("text").to_owned();
    let mut all: Vec<_> = nodes
        .iter()
        .map(|node| (text(&node["key"]).rsplit('/').next().expect("a name").to_owned(), text(&node["value"])))
        .collect();
    all.sort();
    all
}

/// Uses etcd 3.4 as the discovery service and as one of the members, if available: both must compute the same ids.
#[test]
fn members_use_a_discovery_url_only_once() {
    let scratch = TempDir::new("by-url");
    let other = reference("members of both kinds under one discovery URL");
    let mut registry = Etcd::new(scratch.path(), "registry");
    registry.program = other.clone().unwrap_or(OURS.into());
    registry.start_alone(&[]);
    let url = token(&registry, "t", "3");
    let ours = ["--enable-v2", "--compat-version=3.4", "--discovery", &url];
    let mut members = ["a", "b", "c"].map(|name| Etcd::new(scratch.path(), name));
    for member in &mut members[..2] {
        member.start(&ours);
    }
    match other {
        Some(program) => {
            members[2].program = program;
            members[2].start(&["--enable-v2", "--discovery", &url]);
        }
        None => members[2].start(&ours),
    }
    let [a, b, c] = &mut members;
    [&mut *a, &mut *b, &mut *c].into_iter().for_each(|member| member.wait_for("ready to serve client requests"));
    let mut known = Vec::new();
    eventually("three members with names", || {
        known = a.members();
        known.len() == 3 && known.iter().all(|(_, name)| !name.is_empty())
    });
    known.sort();
    let registered = registrations(&registry, "t");
    let names: Vec<_> = registered.iter().map(|(id, value)| (id.clone(), value[..1].to_owned())).collect();
    assert_eq!(known, names, "each is registered under its id");
    assert!(registered.iter().any(|(_, value)| *value == a.as_member()));
    assert_eq!(b.ask("PUT", "/v2/keys/k", "value=v").0, 201);
    assert_eq!(c.json("GET", "/v2/keys/k?quorum=true", "")["node"]["value"], "v");

    // A member that registers too late leaves no data, neither in the service nor on its disk.
    let mut late = Etcd::new(scratch.path(), "late");
    late.start(&["--discovery", &url]);
    assert_eq!(late.ended(), Some(1));
    let log = late.log();
    assert!(
        log.contains(r#""msg":"failed to bootstrap; discovery token was already used","discovery-token":"http"#),
        "{log}"
    );
    assert!(log.contains("failed to join discovery cluster (discovery: cluster is full)"), "{log}");
    assert!(!late.dir().join("member").exists() && registrations(&registry, "t").len() == 3);

    // The service is no longer needed.
    drop(registry);
    a.stop();
    a.start(&ours);
    a.wait_for("ready to serve client requests");
    assert!(a.log().contains("discovery token is ignored since cluster already initialized; valid logs are found"));
    replace(a, b, c, scratch.path());
}

/// Removes `b` and adds another member in its place, as in any other cluster.
fn replace(a: &mut Etcd, b: &mut Etcd, c: &Etcd, scratch: &std::path::Path) {
    let id = a.members().into_iter().find(|(_, name)| *name == b.name).expect("b").0;
    eventually("the removal of a member", || {
        let (status, _) = a.ask("DELETE", &format!("/v2/members/{id}"), "");
        status == 204 || a.members().len() == 2
    });
    b.ended();
    let mut new = Etcd::new(scratch, "new");
    eventually("the addition of a member", || add(a, &new.peer_url()));
    let cluster = [a.as_member(), c.as_member(), new.as_member()].join(",");
    new.start(&[
        "--enable-v2",
        "--compat-version=3.4",
        "--initial-cluster-state=existing",
        "--initial-cluster",
        &cluster,
    ]);
    new.wait_for("ready to serve client requests");
    assert_eq!(new.json("GET", "/v2/keys/k?quorum=true", "")["node"]["value"], "v");
}

/// Adds a member with this peer URL. Returns false if the cluster is not ready for it.
pub fn add(at: &Etcd, peer_url: &str) -> bool {
    let body = format!(r#"{{"peerURLs":["{peer_url}"]}}"#);
    let address = format!("127.0.0.1:{}", at.client);
    let kind = [("Content-Type", "application/json")];
    let exchange = testkit::http::Exchange::begin(&address, "POST", "/v2/members", &kind, Some(body.as_bytes()));
    // After a repeated request, it may exist already.
    matches!(exchange.expect("connected").head().expect("an answer"), 201 | 409)
}

#[test]
fn refused_members_report_the_reason() {
    let scratch = TempDir::new("by-url-errors");
    let mut registry = Etcd::new(scratch.path(), "registry");
    registry.start_alone(&[]);
    let nowhere = format!("{}/nowhere/t", registry.client_url());
    let missing = format!("{}/v2/keys/disc/none", registry.client_url());
    let refused = "failed to join discovery cluster";
    for (url, why) in [
        (token(&registry, "word", "three"), format!("{refused} (discovery: size key is bad)")),
        (token(&registry, "nobody", "0"), format!("{refused} (discovery: size key is bad)")),
        (missing, format!("{refused} (100: Key not found (/disc/none) [")),
        (nowhere, format!("{refused} (discovery: bad discovery endpoint)")),
        ("junk".to_owned(), format!("{refused} (\\\"junk\\\": ")),
    ] {
        let mut member = Etcd::new(scratch.path(), "refused");
        member.start(&["--discovery", &url]);
        assert_eq!(member.ended(), Some(1), "{url}");
        assert!(member.log().contains(&why), "{url}: {why}\n{}", member.log());
    }
    let url = token(&registry, "t", "3");
    let mut member = Etcd::new(scratch.path(), "m");
    member.start(&["--discovery", &url]);
    member.wait_for(r#""msg":"found peers from discovery server; waiting for more""#);
    assert_eq!(registrations(&registry, "t").len(), 1);
    member.stop();
    // The member is registered, but has no log.
    member.start(&["--discovery", &url]);
    assert_eq!(member.ended(), Some(1));
    assert!(member.log().contains(r#""msg":"member has been registered with discovery service","name":"m""#));
    let url = token(&registry, "twice", "2");
    let mut twins = ["x", "y"].map(|dir| Etcd::new(&scratch.path().join(dir), "twin"));
    for (twin, dir) in twins.iter_mut().zip(["x", "y"]) {
        fs::create_dir_all(scratch.path().join(dir)).expect("a directory");
        twin.start(&["--discovery", &url]);
    }
    for twin in &mut twins {
        assert_eq!(twin.ended(), Some(1));
        assert!(twin.log().contains("member with duplicated name has already been registered"), "{}", twin.log());
    }
    let mut alone = Etcd::new(scratch.path(), "alone");
    alone.start(&["--discovery", "http://127.0.0.1:9/t"]);
    alone.wait_for(r#""msg":"retry connecting to discovery service""#);
    assert!(alone.log().contains(r#""backoff":"2s""#) && alone.log().contains("connection refused"), "{}", alone.log());
}

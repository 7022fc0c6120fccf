//! Clients whose endpoints include a learner.

use crate::common::{Server, etcdctl, until};
use testkit::TempDir;
use testkit::ports::free_ports;

#[tokio::test]
async fn what_a_learner_refuses_goes_to_another_endpoint() {
    let scratch = TempDir::new("learner-endpoint");
    let (voter, port) = (Server::start(&scratch.path().join("m1.etcd"), &[]).await, free_ports(2));
    let peer = |port: u16| format!("http://127.0.0.1:{}", port + 1);
    etcdctl(voter.port, &["member", "add", "m2", "--learner", "--peer-urls", &peer(port)]).expect("added");
    let cluster = format!("--initial-cluster=m1={},m2={}", peer(voter.port), peer(port));
    let flags = ["--name=m2", &cluster, "--initial-cluster-state=existing"];
    let learner = Server::spawn_member(&scratch.path().join("m2.etcd"), port, &flags);
    until("the learner", async || etcdctl(learner.port, &["endpoint", "status"]).ok()).await;
    let alone = etcdctl(learner.port, &["put", "k", "v"]).expect_err("a refusal");
    assert!(alone.contains("rpc not supported for learner"), "{alone}");
    let top = etcdctl(learner.port, &["top"]).expect("a learner has callers too");
    assert!(top.contains("127.0.0.1"), "{top}");

    let defragmented =
        etcdctl(voter.port, &["defrag", "--cluster", "--command-timeout=1m"]).expect("it works at a learner");
    assert_eq!(defragmented.lines().count(), 2, "{defragmented}");

    // The flag adds to the list, so the learner stands first.
    let both = |words: &[&str]| etcdctl(learner.port, &[&["--endpoints", &voter.url()], words].concat());
    for round in 0..4 {
        both(&["put", "k", "v"]).expect("a write");
        assert_eq!(both(&["get", "k"]).expect("a read"), "k\nv\n");
        assert_eq!(both(&["get", "k", "--stream"]).expect("a stream"), "k\nv\n");
        both(&["role", "add", &format!("r{round}")]).expect("a role");
        let granted = both(&["lease", "grant", "60"]).expect("a lease");
        both(&["lease", "keep-alive", "--once", granted.split(' ').nth(1).expect("an ID")]).expect("a renewal");
        both(&["lock", "l", "true"]).expect("a lock");
    }
}

#[tokio::test]
async fn a_member_with_a_vote_is_not_on_trial() {
    let scratch = TempDir::new("compare-voter");
    let voter = Server::start(&scratch.path().join("m1.etcd"), &[]).await;
    let refusal = etcdctl(voter.port, &["member", "compare", "m1", "--duration=10ms"]).expect_err("a refusal");
    assert!(refusal.contains("m1 has a vote, so this is no trial"), "{refusal}");
}

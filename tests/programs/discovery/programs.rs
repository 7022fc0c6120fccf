//! Whole clusters that form by discovery: with DNS in their own network namespace, and with a discovery service.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use testkit::TempDir;
use testkit::ports::free_ports;

use client::{Client, methods};
use proto::etcdserverpb::{
    Member as Listed, MemberAddRequest, MemberListRequest, MemberRemoveRequest, PutRequest, RangeRequest, StatusRequest,
};

use crate::discovery::registry::Service;
use crate::discovery::support::KillOnDrop;

/// How long a cluster may take to form, on a busy machine.
const TIMEOUT: Duration = Duration::from_mins(2);

/// Discovery by DNS with dnsmasq, a resolv.conf with an invalid suffix and an unreachable second server, and three members. It
/// runs in its own namespaces, where it can use these files and port 53. The arguments are the scratch directory, our server,
/// the second member's server, this test's binary, etcdctl and the certificate of a CA.
const WALK_THROUGH: &str = r#"
set -e
cd "$1"
ip link set lo up
printf 'search 8.8.8.8\nnameserver 127.0.0.1\nnameserver 127.0.0.2\n' >resolv.conf
echo '127.0.0.1 localhost' >hosts
mount --bind resolv.conf /etc/resolv.conf
mount --bind hosts /etc/hosts
{
  printf 'no-resolv\nno-hosts\nuser=root\ngroup=root\npid-file=\nlisten-address=127.0.0.1\nbind-interfaces\nlocal=/com/\n'
  for i in 1 2 3; do
    echo "srv-host=_etcd-server._tcp.hi-etcd.com,etcd$i.hi-etcd.com,2380,0,100"
    echo "host-record=etcd$i.hi-etcd.com,127.0.1.$i"
  done
  echo "srv-host=_etcd-client._tcp.hi-etcd.com,etcd1.hi-etcd.com,2379,0,100"
} >dnsmasq.conf
dnsmasq --conf-file=dnsmasq.conf --keep-in-foreground 2>dnsmasq.log &
for i in 1 2 3; do
  program=$2
  flags=--compat-version=3.5
  if [ $i = 2 ] && [ "$3" != "$2" ]; then program=$3; flags=; fi
  "$program" --data-dir "m$i" --name "etcd$i" $flags --discovery-srv hi-etcd.com --initial-cluster-token etcd-cluster-1 \
    --initial-advertise-peer-urls "http://etcd$i.hi-etcd.com:2380" --listen-peer-urls "http://127.0.1.$i:2380" \
    --listen-client-urls "http://127.0.1.$i:2379" --advertise-client-urls "http://etcd$i.hi-etcd.com:2379" >"m$i.log" 2>&1 &
done
tries=0
until [ "$(grep -l 'ready to serve client requests' m1.log m2.log m3.log | wc -l)" = 3 ]; do
  tries=$((tries + 1))
  [ $tries -lt 600 ]
  sleep 0.2
done
"$5" --discovery-srv hi-etcd.com member list
if "$5" --discovery-srv hi-etcd.com --cacert "$6" --command-timeout 1s member list 2>plain.log; then exit 1; fi
grep 'ignoring discovered insecure endpoint' plain.log
"$5" --discovery-srv hi-etcd.com --cacert "$6" --insecure-discovery member list
"$4" --exact discovery::programs::a_member_from_dns_is_replaced --ignored >replaced.log 2>&1
"#;

fn can_run(program: &str, words: &[&str]) -> bool {
    let status =
        Command::new(program).args(words).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).status();
    status.is_ok_and(|status| status.success())
}

/// The ids are those of the example, which etcd 3.3 computed.
#[test]
fn a_cluster_forms_from_dns() {
    for (program, words, what) in [
        (
            "unshare",
            &["--mount", "--net", "true"][..],
            "no namespaces for a machine with names of its own (root, unshare)",
        ),
        ("dnsmasq", &["--version"], "no dnsmasq for a cluster from DNS (package dnsmasq-base)"),
        ("ip", &["-V"], "no ip for a network of its own (package iproute2)"),
    ] {
        if !can_run(program, words) {
            return testkit::skip(what);
        }
    }
    let scratch = TempDir::new("walk-through");
    let ours = env!("CARGO_BIN_EXE_etcd");
    let second = std::env::var("QUORATE_ETCD_3_5").unwrap_or_else(|_| {
        testkit::skip("no etcd 3.5 as the second member of a cluster from DNS (QUORATE_ETCD_3_5)");
        ours.to_owned()
    });
    // All processes end with the shell, which is the first process of its namespace.
    let done = testkit::process::command("unshare")
        .args(["--mount", "--net", "--pid", "--fork", "--kill-child", "sh", "-c", WALK_THROUGH, "sh"])
        .arg(scratch.path())
        .args([ours, &second])
        .arg(std::env::current_exe().expect("this program"))
        .arg(env!("CARGO_BIN_EXE_etcdctl"))
        .arg(crate::common::certificate(scratch.path()).cert)
        .stdin(Stdio::null())
        .output()
        .expect("unshare runs");
    let log = |i| std::fs::read_to_string(scratch.path().join(format!("m{i}.log"))).unwrap_or_default();
    let replaced = std::fs::read_to_string(scratch.path().join("replaced.log")).unwrap_or_default();
    assert!(done.status.success(), "{done:?}\n{}\n{}\n{}\n{replaced}", log(1), log(2), log(3));
    for (i, id) in [(1, "efb48b68f151a3b7"), (2, "9a99a7e8e3abdf6a"), (3, "5ee0e04e205fa694")] {
        let log = log(i);
        let line = log.lines().find(|line| line.contains("\"starting local member\"")).expect("a first start");
        assert!(line.contains(&format!("\"local-member-id\":\"{id}\",\"cluster-id\":\"b4a9547c5b6840e9\"")), "{line}");
        assert!(log.contains(r#""msg":"got bootstrap from DNS for etcd-server","node":""#), "{log}");
    }
}

/// Repeats a membership change until the members have been connected for long enough.
async fn once_connected<T>(change: impl AsyncFn() -> Result<T, client::Error>) -> T {
    loop {
        match change().await {
            Ok(changed) => return changed,
            Err(why) if why.to_string().contains("unhealthy cluster") => {
                tokio::time::sleep(Duration::from_millis(100)).await;
            }
            Err(why) => panic!("the membership stays: {why}"),
        }
    }
}

/// Members that were found by DNS are removed and added like any others.
#[tokio::test]
#[ignore = "runs on the machine that `a_cluster_forms_from_dns` makes"]
async fn a_member_from_dns_is_replaced() {
    let endpoints = vec!["http://127.0.1.1:2379".to_owned()];
    let client = Client::new(client::Config { endpoints, ..client::Config::default() }).expect("a client");
    let client = client.until(Some((Instant::now() + TIMEOUT).into()));
    let list = client.call(&methods::MEMBER_LIST, MemberListRequest { linearizable: true }).await.expect("a list");
    // Requests may be lost with the leader, and membership changes have no timeout of their own.
    let leader = client.call(&methods::STATUS, StatusRequest {}).await.expect("a status").leader;
    let leaves = list.members.iter().find(|member| member.name != "etcd1" && member.id != leader);
    let remove = MemberRemoveRequest { id: leaves.expect("a follower").id };
    once_connected(async || client.call(&methods::MEMBER_REMOVE, remove).await).await;
    let peer_urls = vec!["http://127.0.1.4:2380".to_owned()];
    let add = MemberAddRequest { peer_urls: peer_urls.clone(), is_learner: false };
    let added = once_connected(async || client.call(&methods::MEMBER_ADD, add.clone()).await).await;
    let named = |member: &Listed| {
        let name = if member.name.is_empty() { "etcd4" } else { &member.name };
        format!("{name}={}", member.peer_urls[0])
    };
    let cluster = added.members.iter().map(named).collect::<Vec<_>>().join(",");
    let child = testkit::process::command(env!("CARGO_BIN_EXE_etcd"))
        .args(["--data-dir=m4", "--name=etcd4", "--compat-version=3.5", "--initial-cluster-state=existing"])
        .args(["--initial-cluster", &cluster, "--initial-advertise-peer-urls", &peer_urls[0]])
        .args(["--listen-peer-urls", &peer_urls[0], "--listen-client-urls=http://127.0.1.4:2379"])
        .arg("--advertise-client-urls=http://127.0.1.4:2379")
        .spawn();
    let _running = KillOnDrop(child.expect("the program starts"));
    let endpoints = vec!["http://127.0.1.4:2379".to_owned()];
    let new = Client::new(client::Config { endpoints, ..client::Config::default() }).expect("a client");
    let deadline = Instant::now() + TIMEOUT;
    let put = PutRequest { key: "k".into(), value: "v".into(), ..PutRequest::default() };
    // Until it serves requests, connections may be closed.
    while let Err(why) = new.until(Some(deadline.into())).call(&methods::PUT, put.clone()).await {
        assert!(Instant::now() < deadline, "no put through the new member: {why}");
    }
}

/// A member that uses a discovery service.
struct Member {
    port: u16,
    running: KillOnDrop,
}

impl Member {
    fn start(scratch: &Path, name: &str, service: &Service) -> Member {
        let (port, peer_port) = (free_ports(1), free_ports(1));
        let (client, peer) = (format!("http://127.0.0.1:{port}"), format!("http://127.0.0.1:{peer_port}"));
        let log = std::fs::File::create(scratch.join(format!("{name}.log"))).expect("a log");
        let child = testkit::process::command(env!("CARGO_BIN_EXE_etcd"))
            .arg("--data-dir")
            .arg(scratch.join(name))
            .args(["--name", name, "--listen-client-urls", &client, "--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
            .args(["--discovery-endpoints", &service.endpoint(), "--discovery-token", "t"])
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()
            .expect("the program starts");
        Member { port, running: KillOnDrop(child) }
    }

    fn client(&self) -> Client {
        let endpoints = vec![format!("http://127.0.0.1:{}", self.port)];
        let client = Client::new(client::Config { endpoints, ..client::Config::default() }).expect("a client");
        client.until(Some((Instant::now() + TIMEOUT).into()))
    }
}

#[tokio::test]
async fn a_cluster_forms_in_a_service() {
    let named = std::env::var_os("QUORATE_ETCD_3_5").map(PathBuf::from);
    if named.is_none() {
        testkit::skip("no etcd 3.5 as the discovery service of a cluster (QUORATE_ETCD_3_5)");
    }
    let mut service = Service::new(&named.unwrap_or_else(|| env!("CARGO_BIN_EXE_etcd").into()), "programs");
    service.start();
    service.put("t", "_config/size", "3").await;
    let scratch = TempDir::new("members");
    let members = ["a", "b", "c"].map(|name| Member::start(scratch.path(), name, &service));
    let put = PutRequest { key: "k".into(), value: "v".into(), ..PutRequest::default() };
    members[0].client().call(&methods::PUT, put).await.expect("a put through the first");
    let range = RangeRequest { key: "k".into(), ..RangeRequest::default() };
    let read = members[2].client().call(&methods::RANGE, range).await.expect("a range through the third");
    assert_eq!(read.kvs[0].value, "v");
    let list = members[1].client().call(&methods::MEMBER_LIST, MemberListRequest { linearizable: true }).await;
    assert_eq!(list.expect("a list").members.len(), 3);
    // A member that registers too late gets an error and leaves no data.
    let log = scratch.path().join("d.log");
    let mut late = Member::start(scratch.path(), "d", &service);
    let ended = late.running.0.wait().expect("it ends");
    assert_eq!(ended.code(), Some(1));
    let log = std::fs::read_to_string(log).expect("a log");
    let refused =
        r#""msg":"failed to bootstrap; discovery token was already used","discovery-token":"t","discovery-endpoints":"#;
    assert!(log.contains(refused) && log.contains("(discovery: cluster is full)"), "{log}");
    assert!(!log.contains("\"discovery failed\"") && !scratch.path().join("d/member/wal").exists(), "{log}");
}

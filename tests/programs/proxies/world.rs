//! The cluster and the proxy of the [comparison](super::comparison), and their faults.

use futures_util::future::join_all;
use proto::etcdserverpb::{RangeRequest, StatusRequest, StatusResponse};
use testkit::TempDir;
use testkit::cluster::{Cluster, initial_cluster};
use testkit::events::happened;
use testkit::ports::free_ports;

use super::Proxy;
use super::links::{Links, Traffic};
use crate::common::{QUORATE, Server, cluster_member, etcdctl, until};

pub const LEARNER: usize = 3;
const STREAMS_MAX: &str = "--max-concurrent-streams=16";

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Fault {
    /// From its peers. Only one member can be at a time.
    CutOff,
    Hangs,
}

/// Three voters and a learner. The first member never has a fault.
pub struct World {
    pub servers: Cluster<Server>,
    pub is_quorate: bool,
    /// Between the proxy and the members.
    pub client_links: Links,
    pub proxy: Proxy,
    ids: Vec<u64>,
    peer_links: Links,
    _scratch: TempDir,
}

impl World {
    pub async fn start(program: &str) -> World {
        let scratch = TempDir::new("proxy-comparison");
        let (peer_links, client_links) = (Links::default(), Links::default());
        let ports = [(); 4].map(|()| free_ports(2));
        let relays = join_all(ports.map(|port| peer_links.relay_at("127.0.0.1:0", port + 1))).await;
        let member = |index: usize| {
            let member = cluster_member(index, program, scratch.path(), ports[index]);
            let mut member = member.with(["--strict-reconfig-check=false", STREAMS_MAX]);
            member.advertised.peer_port = relays[index].port();
            member
        };
        let mut servers = Cluster::new((0..LEARNER).map(|index| Server::from(member(index))));
        servers.start_all().expect("the program starts");
        join_all(servers.values_mut().map(Server::ready)).await;
        // The relays run on this thread's runtime, so a command must not block it.
        let run = async |port: u16, words: Vec<String>| {
            let command = move || etcdctl(port, &words.iter().map(String::as_str).collect::<Vec<_>>()).ok();
            tokio::task::spawn_blocking(command).await.expect("no panic")
        };
        let mut learner = member(LEARNER);
        let add = ["member", "add", "m3", "--learner", "--peer-urls", &learner.peer_url()].map(str::to_owned);
        until("the addition", async || run(ports[0], add.to_vec()).await).await;
        learner.join(initial_cluster(servers.members().chain([&learner])));
        servers.insert(LEARNER, Server::spawn_as(learner));
        until("the learner", async || run(ports[3], vec!["endpoint".into(), "status".into()]).await).await;
        let endpoints = join_all(servers.values().rev().map(|server| client_links.relay(server.port))).await.join(",");
        let command = testkit::process::command(std::env::var("QUORATE_PROXY").as_deref().unwrap_or(QUORATE));
        let proxy = Proxy::start_by(command, "grpc-proxy", &["--endpoints", &endpoints]).await;
        let statuses = join_all(servers.values().map(status)).await;
        let ids = statuses.iter().map(|status| status.header.expect("a header").member_id).collect();
        World { servers, is_quorate: program == QUORATE, client_links, proxy, ids, peer_links, _scratch: scratch }
    }

    /// Gives these members their faults, and ends all others. Returns when the voters have settled.
    pub async fn impose(&self, faults: &[(usize, Fault)]) {
        println!("faults: {faults:?}");
        let mut traffic = Traffic::Flows;
        for (index, fault) in faults {
            match fault {
                Fault::CutOff => {
                    happened("partition");
                    traffic = Traffic::CutOff(self.servers[*index].port + 1, self.ids[*index]);
                }
                Fault::Hangs => happened("hang"),
            }
        }
        self.peer_links.set(traffic);
        for (&index, server) in self.servers.iter() {
            server.signal(if faults.contains(&(index, Fault::Hangs)) { "-STOP" } else { "-CONT" });
        }
        until("the leaders", async || self.has_settled(faults).await.then_some(())).await;
    }

    async fn has_settled(&self, faults: &[(usize, Fault)]) -> bool {
        let sound: Vec<usize> = (0..LEARNER).filter(|index| faults.iter().all(|(faulty, _)| faulty != index)).collect();
        let quorum = if sound.len() > 1 { &sound[..] } else { &[] };
        let leader = status(&self.servers[0]).await.leader;
        if !quorum.is_empty() && quorum.iter().all(|index| self.ids[*index] != leader) {
            return false;
        }
        for index in (0..LEARNER).filter(|index| !faults.contains(&(*index, Fault::Hangs))) {
            if status(&self.servers[index]).await.leader != if quorum.contains(&index) { leader } else { 0 } {
                return false;
            }
        }
        let read = RangeRequest { key: "none".into(), ..Default::default() };
        let reads = quorum.iter().map(async |index| self.servers[*index].kv().await.range(read.clone()).await);
        join_all(reads).await.iter().all(Result::is_ok)
    }
}

async fn status(server: &Server) -> StatusResponse {
    server.maintenance().await.status(StatusRequest {}).await.expect("a status").into_inner()
}

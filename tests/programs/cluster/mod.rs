//! Clusters of three processes: they start, lose members, recover, and change their membership.

mod archive;
mod data;
mod failover;
mod forwarding;
mod large_values;
mod learners;
mod lines;
mod membership;
mod next_start;
mod proxy;
mod restore;
mod saving;
mod serving;
mod usage;

use crate::common::{QUORATE, Server, cluster_member, get, http, put, until};
use bytes::Bytes;
use client::rpc::etcdserverpb::cluster_client::ClusterClient;
use client::rpc::etcdserverpb::lease_client::LeaseClient;
use client::rpc::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::downgrade_request::DowngradeAction;
use proto::etcdserverpb::*;
use std::path::PathBuf;
use testkit::TempDir;
use testkit::cluster::{AsMember, initial_cluster};
use testkit::ports::free_ports;
use tonic::transport::Channel;
use tonic::{Code, Status};

/// The members by index. 0, 1 and 2 form the cluster, others join later.
struct Cluster {
    servers: testkit::cluster::Cluster<Server>,
    /// The flags of all members.
    flags: Vec<String>,
    /// The last field, so that it is removed after the members have exited.
    scratch: TempDir,
}

impl Cluster {
    /// Starts three members with these flags and waits until they serve requests.
    async fn form(name: &str, flags: &[&str]) -> Cluster {
        let mut cluster = Cluster::prepare(name, 3, flags);
        cluster.servers.start_all().expect("the program starts");
        for index in 0..3 {
            cluster.serves(index).await;
        }
        cluster
    }

    /// A cluster of `count` members that are not started yet.
    fn prepare(name: &str, count: usize, flags: &[&str]) -> Cluster {
        let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
        let scratch = TempDir::new(&format!("cluster-{name}"));
        let mut cluster = Cluster { servers: Default::default(), flags, scratch };
        (0..count).for_each(|_| cluster.prepare_another());
        cluster.servers.set_initial_cluster();
        cluster
    }

    /// Gives the next index its ports. The member is neither added nor started.
    fn prepare_another(&mut self) {
        let index = self.servers.len();
        let server = self.new_server(index, free_ports(2), &[]);
        self.servers.insert(index, server);
    }

    fn new_server(&self, index: usize, port: u16, flags: &[&str]) -> Server {
        cluster_member(index, QUORATE, self.scratch.path(), port).with(&self.flags).with(flags.iter().copied()).into()
    }

    /// The client port of a member. Its peer port is the next one.
    fn port(&self, index: usize) -> u16 {
        self.servers[index].port
    }

    fn peer_url(&self, index: usize) -> String {
        self.servers[index].member().peer_url()
    }

    /// The value of `--initial-cluster` for the first `count` members.
    fn names(&self, count: usize) -> String {
        initial_cluster(self.servers.members().take(count))
    }

    fn data(&self, index: usize) -> PathBuf {
        self.servers[index].member().data.clone()
    }

    /// The log of a member, running or not.
    fn log(&self, index: usize) -> String {
        self.servers[index].log()
    }

    /// Starts a member without waiting for it.
    fn start(&mut self, index: usize, state: &str, cluster: &str) {
        self.start_with(index, state, cluster, &[]);
    }

    /// The same with more flags for this start.
    fn start_with(&mut self, index: usize, state: &str, cluster: &str, flags: &[&str]) {
        let flags = [&["--initial-cluster", cluster, "--initial-cluster-state", state], flags].concat();
        self.servers[index] = self.new_server(index, self.port(index), &flags);
        self.servers[index].member_mut().start().expect("the program starts");
    }

    /// Starts a stopped member again and waits until it serves requests.
    async fn restart(&mut self, index: usize) {
        self.start(index, "new", &self.names(3));
        self.serves(index).await;
    }

    async fn serves(&mut self, index: usize) {
        let server = &mut self.servers[index];
        assert!(server.member().is_started(), "member {index} is not started");
        server.answers(async |channel| MaintenanceClient::new(channel).status(StatusRequest {}).await.is_ok()).await;
    }

    fn server(&self, index: usize) -> &Server {
        assert!(self.servers[index].member().is_started(), "member {index} is not started");
        &self.servers[index]
    }

    /// Takes the process of a member, which then no longer counts as running.
    fn take(&mut self, index: usize) -> Server {
        assert!(self.servers[index].member().is_started(), "member {index} is not started");
        self.servers[index].member_mut().detach().into()
    }

    async fn channel(&self, index: usize) -> Channel {
        self.server(index).channel().await
    }

    async fn leases(&self, index: usize) -> LeaseClient<Channel> {
        LeaseClient::new(self.channel(index).await)
    }

    async fn cluster(&self, index: usize) -> ClusterClient<Channel> {
        ClusterClient::new(self.channel(index).await)
    }

    async fn put(&self, index: usize, key: &str, value: &str) -> Result<PutResponse, Status> {
        put(&mut self.server(index).kv().await, key, value.as_bytes().to_vec()).await
    }

    /// The value of a key by a linearizable read.
    async fn get(&self, index: usize, key: &str) -> Option<Bytes> {
        get(&mut self.server(index).kv().await, key).await.kvs.pop().map(|kv| kv.value)
    }

    async fn status(&self, index: usize) -> StatusResponse {
        self.server(index).maintenance().await.status(StatusRequest {}).await.expect("a status").into_inner()
    }

    async fn id(&self, index: usize) -> u64 {
        member_id(self.status(index).await.header)
    }

    fn running(&self) -> Vec<usize> {
        (0..self.servers.len()).filter(|index| self.servers[*index].member().is_started()).collect()
    }

    /// The index of the leader on which all running members agree.
    async fn leader(&self) -> usize {
        until("a leader", async || {
            let (mut ids, mut named) = (Vec::new(), Vec::new());
            for index in self.running() {
                let status = self.status(index).await;
                named.push(status.leader);
                ids.push((index, member_id(status.header)));
            }
            let leader = ids.iter().find(|(_, id)| *id == named[0])?;
            named.iter().all(|id| *id == leader.1).then_some(leader.0)
        })
        .await
    }

    /// Checks that all running members have the same data at this revision.
    async fn agrees_at(&self, revision: i64) {
        let mut hashes = Vec::new();
        for index in self.running() {
            let hash = until("the data of a member", async || {
                let mut maintenance = self.server(index).maintenance().await;
                maintenance.hash_kv(HashKvRequest { revision }).await.ok()
            });
            hashes.push(hash.await.into_inner().hash);
        }
        assert!(hashes.windows(2).all(|pair| pair[0] == pair[1]), "{hashes:?}");
    }

    async fn add(&self, index: usize, urls: &[&str], is_learner: bool) -> Result<MemberAddResponse, Status> {
        let peer_urls = urls.iter().map(|url| (*url).to_owned()).collect();
        let request = MemberAddRequest { peer_urls, is_learner };
        self.cluster(index).await.member_add(request).await.map(tonic::Response::into_inner)
    }

    async fn update(&self, index: usize, id: u64, urls: &[&str]) -> Result<Vec<Member>, Status> {
        let peer_urls = urls.iter().map(|url| (*url).to_owned()).collect();
        let updated = self.cluster(index).await.member_update(MemberUpdateRequest { id, peer_urls }).await;
        updated.map(|response| response.into_inner().members)
    }

    async fn promote(&self, index: usize, id: u64) -> Result<MemberPromoteResponse, Status> {
        let promoted = self.cluster(index).await.member_promote(MemberPromoteRequest { id }).await;
        promoted.map(tonic::Response::into_inner)
    }

    async fn remove(&self, index: usize, id: u64) -> Result<Vec<Member>, Status> {
        let removed = self.cluster(index).await.member_remove(MemberRemoveRequest { id }).await;
        removed.map(|response| response.into_inner().members)
    }

    async fn members(&self, index: usize) -> MemberListResponse {
        let request = MemberListRequest { linearizable: true };
        self.cluster(index).await.member_list(request).await.expect("members").into_inner()
    }

    async fn move_leader(&self, index: usize, target_id: u64) -> Result<(), Status> {
        let mut maintenance = self.server(index).maintenance().await;
        maintenance.move_leader(MoveLeaderRequest { target_id }).await.map(|_| ())
    }

    async fn downgrade(&self, index: usize, action: DowngradeAction, version: &str) -> Result<String, Status> {
        let request = DowngradeRequest { action: action as i32, version: version.to_owned() };
        let mut maintenance = self.server(index).maintenance().await;
        maintenance.downgrade(request).await.map(|response| response.into_inner().version)
    }

    /// Waits until a member reports this cluster version.
    async fn is_at(&self, index: usize, version: &str) {
        let wanted = format!("\"etcdcluster\":\"{version}\"");
        until(&wanted, async || http(self.port(index), "GET", "/version").1.contains(&wanted).then_some(())).await;
    }
}

fn member_id(header: Option<ResponseHeader>) -> u64 {
    header.expect("a header").member_id
}

#[track_caller]
fn refused<T: std::fmt::Debug>(answer: Result<T, Status>, code: Code, text: &str) {
    let status = answer.expect_err(text);
    assert_eq!((status.code(), status.message()), (code, text));
}

/// Repeats a membership change until the members have been connected for long enough.
async fn healthy<T>(change: impl AsyncFn() -> Result<T, Status>) -> T {
    until("a healthy cluster", async || match change().await {
        Ok(done) => Some(done),
        Err(status) if status.message() == "etcdserver: unhealthy cluster" => None,
        Err(status) => panic!("{status}"),
    })
    .await
}

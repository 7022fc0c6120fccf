//! The proxies: `etcd grpc-proxy` and `etcd gateway`.

mod choice;
mod comparison;
mod cut_off;
mod gateway;
mod leasing;
mod links;
mod memory;
mod refusals;
mod sharing;
mod users;
mod views;
mod waiters;
mod world;

use std::net::TcpStream;
use std::process::{Child, Command, Output, Stdio};
use testkit::ports::free_ports;

use client::rpc::etcdserverpb::kv_client::KvClient;
use client::rpc::etcdserverpb::lease_client::LeaseClient;
use client::rpc::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{
    LeaseKeepAliveRequest, LeaseKeepAliveResponse, WatchCreateRequest, WatchRequest, WatchResponse,
};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Channel;
use tonic::{Request, Streaming};

use crate::auth::Caller;
use crate::common::until;

/// A running proxy or gateway; killed when dropped.
pub struct Proxy {
    pub port: u16,
    child: Child,
}

impl Proxy {
    /// Starts `etcd KIND start` with these flags and waits until it accepts connections.
    pub async fn start(kind: &str, flags: &[&str]) -> Proxy {
        Proxy::start_by(testkit::process::command(env!("CARGO_BIN_EXE_etcd")), kind, flags).await
    }

    /// The same with a command that runs `etcd`.
    async fn start_by(mut command: Command, kind: &str, flags: &[&str]) -> Proxy {
        let port = free_ports(2);
        let address = format!("127.0.0.1:{port}");
        let own = if kind == "gateway" { vec![] } else { vec!["--advertise-client-url", &address] };
        let child = command
            .args([kind, "start", "--listen-addr", &address])
            .args(own)
            .args(flags)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .expect("the program starts");
        let mut between = Proxy { port, child };
        until("the proxy to accept", async || {
            assert!(between.child.try_wait().expect("a child").is_none(), "it ended");
            TcpStream::connect(("127.0.0.1", port)).ok()
        })
        .await;
        between
    }

    pub async fn channel(&self) -> Channel {
        let url = format!("http://127.0.0.1:{}", self.port);
        Channel::from_shared(url).expect("a URL").connect().await.expect("connected")
    }

    pub async fn kv(&self) -> KvClient<Channel> {
        KvClient::new(self.channel().await)
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        // Both fail only if the process has ended already.
        let _killed = self.child.kill();
        let _waited = self.child.wait();
    }
}

/// Runs `etcd` with these arguments until it exits.
pub fn run(words: &[&str]) -> Output {
    testkit::process::command(env!("CARGO_BIN_EXE_etcd")).args(words).stdin(Stdio::null()).output().expect("it runs")
}

/// A watch stream.
pub struct Stream {
    pub requests: mpsc::Sender<WatchRequest>,
    pub answers: Streaming<WatchResponse>,
}

impl Stream {
    pub async fn open(channel: Channel) -> Stream {
        let (requests, outbound) = mpsc::channel(8);
        // Servers respond after the first request.
        let mut client = WatchClient::new(channel).max_decoding_message_size(usize::MAX);
        let opening = client.watch(Request::new(ReceiverStream::new(outbound))).await;
        Stream { requests, answers: opening.expect("opened").into_inner() }
    }

    /// Opens a stream with a request, since etcd answers nothing before that. Returns the first response too.
    async fn open_with(channel: Channel, caller: &Caller, create: WatchCreateRequest) -> (Stream, WatchResponse) {
        let (requests, outbound) = mpsc::channel(8);
        requests.send(WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }).await.expect("sent");
        let mut client = WatchClient::new(channel).max_decoding_message_size(usize::MAX);
        let opening = client.watch(caller.ask(ReceiverStream::new(outbound))).await;
        let mut stream = Stream { requests, answers: opening.expect("opened").into_inner() };
        let created = stream.next().await;
        (stream, created)
    }

    pub async fn ask(&self, union: RequestUnion) {
        self.requests.send(WatchRequest { request_union: Some(union) }).await.expect("sent");
    }

    /// Creates a watch and returns the first response.
    pub async fn create(&mut self, create: WatchCreateRequest) -> WatchResponse {
        self.ask(RequestUnion::CreateRequest(create)).await;
        let created = self.next().await;
        assert!(created.created, "{created:?}");
        created
    }

    pub async fn next(&mut self) -> WatchResponse {
        self.answers.message().await.expect("no error").expect("an answer")
    }

    /// The values of the next events.
    pub async fn values(&mut self, count: usize) -> Vec<String> {
        let mut values = Vec::new();
        while values.len() < count {
            let answer = self.next().await;
            let texts = answer.events.into_iter().filter_map(|event| event.kv);
            values.extend(texts.map(|kv| String::from_utf8(kv.value.to_vec()).expect("a text")));
        }
        values
    }
}

/// A stream that renews one lease through a proxy.
struct Renewals {
    id: i64,
    requests: mpsc::Sender<LeaseKeepAliveRequest>,
    answers: Streaming<LeaseKeepAliveResponse>,
}

impl Renewals {
    /// Renews once, so that the proxy has a stream to a member.
    async fn open(channel: Channel, caller: &Caller, id: i64) -> Renewals {
        let (requests, outbound) = mpsc::channel(1);
        let opening = LeaseClient::new(channel).lease_keep_alive(caller.ask(ReceiverStream::new(outbound))).await;
        let mut renewals = Renewals { id, requests, answers: opening.expect("opened").into_inner() };
        assert!(renewals.renew().await > 0);
        renewals
    }

    /// Returns the TTL.
    async fn renew(&mut self) -> i64 {
        self.requests.send(LeaseKeepAliveRequest { id: self.id }).await.expect("sent");
        self.answers.message().await.expect("a renewal").expect("an answer").ttl
    }
}

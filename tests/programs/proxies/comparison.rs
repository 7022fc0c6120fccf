//! The same random clients run through the gRPC proxy and directly at a member. Both must get the events of the history in its
//! order, and a watch may end only if an event that it needs is compacted. The proxy's endpoints have a learner, a low limit
//! of streams, and at times a member that is cut off. `QUORATE_SEEDS` sets the number of seeds.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::rpc::etcdserverpb::kv_client::KvClient;
use client::rpc::etcdserverpb::lease_client::LeaseClient;
use futures_util::future::join_all;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::*;
use testkit::events::{Events, happened};
use testkit::ports::free_ports;
use testkit::{Rng, TempDir};
use tonic::transport::Channel;

use super::links::Links;
use super::{Proxy, Stream};
use crate::common::{Server, etcdctl, get, put, until};

const STREAMS_MAX: &str = "--max-concurrent-streams=16";
/// Only the first few are written often.
const KEYS: u64 = 40;
const BUSY_KEYS: u64 = 3;
/// More than the queue of a client and the windows before it take.
const FLOOD_VALUES: usize = 22;
/// Ends a test that would hang.
const PATIENCE: Duration = Duration::from_secs(60);

/// The revision and the key of each change.
type History = Vec<(i64, String)>;

fn range_of(prefix: &str) -> (Bytes, Bytes) {
    (prefix.to_owned().into(), format!("{prefix}~").into())
}

#[derive(Debug)]
struct Watch {
    prefix: String,
    next: i64,
    /// A member ends such a watch. The proxy may serve it, if it knows that no event is missing.
    starts_compacted: bool,
}

impl Watch {
    fn needed(&self, history: &History) -> Option<i64> {
        let from = history.partition_point(|(revision, _)| *revision < self.next);
        history[from..].iter().find(|(_, key)| key.starts_with(&self.prefix)).map(|(revision, _)| *revision)
    }
}

struct Client {
    name: String,
    stream: Stream,
    watches: BTreeMap<i64, Watch>,
    /// It reads only when it must.
    is_slow: bool,
    used_ids: Vec<i64>,
}

impl Client {
    async fn read(&mut self, history: &History) -> WatchResponse {
        let response = tokio::time::timeout(PATIENCE, self.stream.next()).await;
        let response = response.unwrap_or_else(|_| panic!("{} waits with {:?}", self.name, self.watches));
        let revision = response.header.expect("a header").revision;
        if response.watch_id == -1 {
            let is_passed = |watch: &Watch| watch.needed(history).is_some_and(|needed| needed <= revision);
            assert!(!response.created && !self.watches.values().any(is_passed), "{}: {response:?}", self.name);
        }
        let Some(watch) = self.watches.get_mut(&response.watch_id) else { return response };
        for pair in response.events.iter().flat_map(|event| &event.kv) {
            assert_eq!(Some(pair.mod_revision), watch.needed(history), "{}: {watch:?}", self.name);
            watch.next = pair.mod_revision + 1;
        }
        if response.canceled {
            happened("compacted");
            let has_lost_event = watch.needed(history).is_some_and(|needed| needed < response.compact_revision);
            assert!(watch.starts_compacted || has_lost_event, "{}: {watch:?} ends with {response:?}", self.name);
            self.watches.remove(&response.watch_id);
            // As with etcd, a member answers no progress request while the stream has a watch that has ended.
            self.stream.ask(RequestUnion::CancelRequest(WatchCancelRequest { watch_id: response.watch_id })).await;
        }
        response
    }

    async fn watch(&mut self, watch: Watch, history: &History) {
        let (key, range_end) = range_of(&watch.prefix);
        let create = WatchCreateRequest { key, range_end, start_revision: watch.next, ..Default::default() };
        self.stream.ask(RequestUnion::CreateRequest(create)).await;
        let created = loop {
            let response = self.read(history).await;
            if response.created {
                break response;
            }
        };
        assert!(!self.used_ids.contains(&created.watch_id), "{} gets an ID twice", self.name);
        self.used_ids.push(created.watch_id);
        let next = if watch.next == 0 { created.header.expect("a header").revision + 1 } else { watch.next };
        self.watches.insert(created.watch_id, Watch { next, ..watch });
    }

    async fn cancel_one(&mut self) {
        if let Some((watch_id, _)) = self.watches.pop_first() {
            self.stream.ask(RequestUnion::CancelRequest(WatchCancelRequest { watch_id })).await;
        }
    }

    /// Reads all events, until the server confirms that there are no more.
    async fn catch_up(&mut self, history: &History) {
        while self.watches.values().any(|watch| watch.needed(history).is_some()) {
            self.read(history).await;
        }
        let revision = history.last().map_or(0, |(revision, _)| *revision);
        let start = Instant::now();
        while !self.watches.is_empty() {
            assert!(start.elapsed() < PATIENCE, "{} gets no progress to {revision}: {:?}", self.name, self.watches);
            // A member ignores the request while a watch catches up.
            self.stream.ask(RequestUnion::ProgressRequest(WatchProgressRequest {})).await;
            let answer = tokio::time::timeout(Duration::from_millis(100), self.read(history)).await;
            if answer.is_ok_and(|it| it.watch_id == -1 && it.header.is_some_and(|header| header.revision >= revision)) {
                return;
            }
        }
    }
}

/// Three voters and a learner. The first member is never cut off.
struct World {
    servers: Vec<Server>,
    links: Links,
    proxy: Proxy,
    _scratch: TempDir,
}

impl World {
    async fn start() -> World {
        let scratch = TempDir::new("proxy-comparison");
        let links = Links::default();
        let ports = [(); 4].map(|()| free_ports(2));
        let urls = join_all(ports.map(|port| links.relay(port + 1))).await;
        let spawn = |index: usize, count: usize, state: &str| {
            let cluster: Vec<String> = (0..count).map(|index| format!("m{index}={}", urls[index])).collect();
            let flags = [
                format!("--name=m{index}"),
                format!("--initial-cluster={}", cluster.join(",")),
                format!("--initial-cluster-state={state}"),
                format!("--initial-advertise-peer-urls={}", urls[index]),
                "--heartbeat-interval=200".to_owned(),
                "--election-timeout=2000".to_owned(),
                STREAMS_MAX.to_owned(),
            ];
            Server::spawn_member(
                &scratch.path().join(format!("m{index}")),
                ports[index],
                &flags.each_ref().map(String::as_str),
            )
        };
        let mut servers: Vec<Server> = (0..3).map(|index| spawn(index, 3, "new")).collect();
        join_all(servers.iter_mut().map(Server::ready)).await;
        // The relays run on this thread's runtime, so a command must not block it.
        let run = async |port: u16, words: Vec<String>| {
            let command = move || etcdctl(port, &words.iter().map(String::as_str).collect::<Vec<_>>()).ok();
            tokio::task::spawn_blocking(command).await.expect("no panic")
        };
        let add = ["member", "add", "m3", "--learner", "--peer-urls", &urls[3]].map(str::to_owned);
        until("the addition", async || run(ports[0], add.to_vec()).await).await;
        servers.push(spawn(3, 4, "existing"));
        until("the learner", async || run(ports[3], vec!["endpoint".into(), "status".into()]).await).await;
        let endpoints: Vec<String> = servers.iter().rev().map(Server::url).collect();
        let proxy = Proxy::start("grpc-proxy", &["--endpoints", &endpoints.join(",")]).await;
        World { servers, links, proxy, _scratch: scratch }
    }

    async fn status(&self, index: usize) -> StatusResponse {
        self.servers[index].maintenance().await.status(StatusRequest {}).await.expect("a status").into_inner()
    }

    /// Returns when the members have settled.
    async fn cut_off(&self, member: Option<usize>) {
        let id = async |index: usize| self.status(index).await.header.expect("a header").member_id;
        let cut = if let Some(index) = member { Some((self.servers[index].port + 1, id(index).await)) } else { None };
        self.links.cut(cut);
        until("the leaders", async || {
            let leaders = join_all([0, 1, 2].map(async |index| self.status(index).await.leader)).await;
            let is_right = |index: usize| leaders[index] == if member == Some(index) { 0 } else { leaders[0] };
            (leaders[0] != 0 && cut.is_none_or(|(_, id)| id != leaders[0]) && (0..3).all(is_right)).then_some(())
        })
        .await;
    }
}

/// One seed. Each client exists twice.
struct Run<'a> {
    world: &'a World,
    rng: Rng,
    prefix: String,
    proxied: Channel,
    direct: Channel,
    history: History,
    clients: Vec<[Client; 2]>,
    first_revision: i64,
    compacted: i64,
}

impl Run<'_> {
    fn key(&mut self, among: u64) -> String {
        format!("{}{:02}", self.prefix, self.rng.below(among))
    }

    fn revision(&self) -> i64 {
        self.history.last().map_or(self.first_revision, |(revision, _)| *revision)
    }

    /// All writes go through the proxy.
    async fn write(&mut self, keys: Vec<String>, value_bytes: usize) {
        for keys in keys.chunks(8) {
            let write = async |key: &String| {
                let response = put(&mut KvClient::new(self.proxied.clone()), key, vec![0; value_bytes]).await;
                (response.expect("a put through the proxy").header.expect("a header").revision, key.clone())
            };
            let written = join_all(keys.iter().map(write)).await;
            self.history.extend(written);
        }
        self.history.sort();
    }

    async fn catch_up(&mut self, with_slow: bool) {
        // No watch may start in the future, where it would keep progress requests unanswered.
        self.write(vec![format!("other{}", self.prefix); 2], 1).await;
        let clients = self.clients.iter_mut().flatten().filter(|client| with_slow || !client.is_slow);
        join_all(clients.map(|client| client.catch_up(&self.history))).await;
    }

    async fn watch(&mut self, number: usize, prefix: String, next: i64) {
        for client in &mut self.clients[number] {
            let starts_compacted = next != 0 && next < self.compacted;
            client.watch(Watch { prefix: prefix.clone(), next, starts_compacted }, &self.history).await;
        }
    }

    async fn step(&mut self) {
        let number = self.rng.below_usize(self.clients.len());
        match self.rng.below(20) {
            0..6 => {
                let prefix = if self.rng.one_in(5) { self.prefix.clone() } else { self.key(BUSY_KEYS + 1) };
                let past =
                    self.first_revision + self.rng.below((self.revision() - self.first_revision + 2) as u64) as i64;
                let next = if self.clients[number][0].is_slow || self.rng.one_in(2) { 0 } else { past };
                self.watch(number, prefix, next).await;
            }
            6 => {
                happened("many watches");
                for key in 0..KEYS {
                    self.watch(number, format!("{}{key:02}", self.prefix), 0).await;
                }
            }
            7 => drop(join_all(self.clients[number].iter_mut().map(Client::cancel_one)).await),
            8..10 => {
                let keys = (0..60).map(|_| self.key(KEYS)).collect();
                self.write(keys, 100).await;
            }
            10..13 => self.compact().await,
            _ => {
                let key = self.key(BUSY_KEYS);
                self.write(vec![key], 10).await;
            }
        }
    }

    async fn compact(&mut self) {
        self.catch_up(false).await;
        self.compacted = self.revision();
        let compaction = CompactionRequest { revision: self.compacted, physical: false };
        KvClient::new(self.direct.clone()).compact(compaction).await.expect("a compaction");
        // Each voter must have applied it before a watch asks for what it has removed.
        for server in &self.world.servers[..3] {
            get(&mut server.kv().await, "none").await;
        }
    }

    /// A key that has been quiet since before a compaction gets more than its slow watcher's queue takes.
    async fn flood(&mut self) {
        happened("flood");
        let key = format!("{}flood", self.prefix);
        self.catch_up(true).await;
        self.watch(0, key.clone(), 0).await;
        self.compact().await;
        self.write(vec![format!("{}00", self.prefix); FLOOD_VALUES], 1 << 20).await;
        self.write(vec![key], 1).await;
        self.catch_up(true).await;
    }

    async fn partition(&mut self, member: usize) {
        happened("partition");
        self.catch_up(true).await;
        let mut leases = LeaseClient::new(self.proxied.clone());
        let id = leases.lease_grant(LeaseGrantRequest { ttl: 600, id: 0 }).await.expect("a lease").into_inner().id;
        self.world.cut_off(Some(member)).await;
        for _ in 0..4 {
            let key = self.key(BUSY_KEYS);
            self.write(vec![key], 10).await;
            let renewals = leases.lease_keep_alive(tokio_stream::once(LeaseKeepAliveRequest { id })).await;
            let renewed = renewals.expect("a stream").into_inner().message().await.expect("a renewal");
            assert_eq!(renewed.map(|renewed| renewed.ttl), Some(600));
        }
        self.catch_up(true).await;
        self.world.cut_off(None).await;
    }
}

async fn run(world: &World, seed: u64) {
    let (direct, proxied) = (world.servers[0].channel().await, world.proxy.channel().await);
    let first_revision = get(&mut KvClient::new(direct.clone()), "none").await.header.expect("a header").revision;
    let mut clients = Vec::new();
    for number in 0..3 {
        let client = async |side: &str, channel: Channel| Client {
            name: format!("seed {seed}, {side} client {number}"),
            stream: Stream::open(channel).await,
            watches: BTreeMap::new(),
            is_slow: number == 0,
            used_ids: Vec::new(),
        };
        clients.push([
            client("direct", world.servers[0].channel().await).await,
            client("proxied", world.proxy.channel().await).await,
        ]);
    }
    let prefix = format!("/{seed}/");
    let mut run = Run {
        world,
        rng: Rng(seed),
        prefix,
        proxied,
        direct,
        history: Vec::new(),
        clients,
        first_revision,
        compacted: 0,
    };
    run.watch(0, format!("{}00", run.prefix), 0).await;
    for _ in 0..30 {
        run.step().await;
    }
    match seed % 8 {
        1 | 5 => run.flood().await,
        3 => run.partition(1 + seed as usize / 8 % 2).await,
        _ => {}
    }
    run.write((0..=BUSY_KEYS).map(|key| format!("{}{key:02}", run.prefix)).collect(), 1).await;
    run.catch_up(true).await;
    let (key, range_end) = range_of(&run.prefix);
    let deletion = DeleteRangeRequest { key, range_end, prev_kv: false };
    KvClient::new(run.proxied).delete_range(deletion).await.expect("a deletion");
}

#[tokio::test]
async fn what_works_at_a_member_works_through_the_proxy() {
    let events = Events::count();
    let world = World::start().await;
    for seed in 0..std::env::var("QUORATE_SEEDS").map_or(8, |seeds| seeds.parse().expect("a number")) {
        run(&world, seed).await;
    }
    events.require(&["compacted", "many watches", "flood", "partition"]);
}

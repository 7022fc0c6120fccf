//! The same random clients run through the gRPC proxy and directly at a member. Both must get the events of the history in its
//! order, and a watch may end only if an event that it needs is compacted. The proxy's endpoints have a learner, a low limit
//! of streams, and at times slow links, and members that are cut off or hang.
//!
//! `QUORATE_SEEDS` sets the number of seeds, or a range such as `3..4`. `QUORATE_PROXY` names another program for the proxy.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::rpc::etcdserverpb::kv_client::KvClient;
use client::rpc::etcdserverpb::lease_client::LeaseClient;
use client::rpc::v3lockpb::lock_client::LockClient;
use futures_util::future::join_all;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::*;
use proto::v3lockpb::LockRequest;
use testkit::Rng;
use testkit::events::{Events, happened};
use tokio::task::JoinSet;
use tonic::transport::Channel;

use super::links::Traffic;
use super::world::{Fault, LEARNER, World};
use super::{Renewals, Stream};
use crate::auth::Caller;
use crate::common::QUORATE;
use crate::common::{get, put, until};

/// Only the first few are written often.
const KEYS: u64 = 40;
const BUSY_KEYS: u64 = 3;
/// More than the queue of a client and the windows before it take.
const FLOOD_VALUES: usize = 22;
/// A few such values fill the window of a stream.
const BACKLOG_VALUE_BYTES: usize = 300 << 10;
/// Ends a test that would hang.
const STEP_TIMEOUT: Duration = Duration::from_mins(1);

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
    /// etcd itself may send progress from before a watch after its creation.
    checks_progress: bool,
    used_ids: Vec<i64>,
}

impl Client {
    async fn connect(name: String, channel: Channel) -> Client {
        let empty_range = WatchCreateRequest { key: "b".into(), range_end: "a".into(), ..Default::default() };
        let (stream, refusal) = Stream::open_with(channel, &Caller::default(), empty_range).await;
        assert!(refusal.canceled, "{name}: {refusal:?}");
        Client { name, stream, watches: BTreeMap::new(), is_slow: false, checks_progress: true, used_ids: Vec::new() }
    }

    async fn read(&mut self, history: &History) -> WatchResponse {
        let response = tokio::time::timeout(STEP_TIMEOUT, self.stream.next()).await;
        let response = response.unwrap_or_else(|_| panic!("{} waits with {:?}", self.name, self.watches));
        let revision = response.header.expect("a header").revision;
        if response.watch_id == -1 {
            let is_passed = |watch: &Watch| watch.needed(history).is_some_and(|needed| needed <= revision);
            let skips_events = self.checks_progress && self.watches.values().any(is_passed);
            assert!(!response.created && !skips_events, "{}: {response:?} with {:?}", self.name, self.watches);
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

    async fn ask_for_progress(&self) {
        self.stream.ask(RequestUnion::ProgressRequest(WatchProgressRequest {})).await;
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
            assert!(start.elapsed() < STEP_TIMEOUT, "{} gets no progress to {revision}: {:?}", self.name, self.watches);
            // A member ignores the request while a watch catches up.
            self.ask_for_progress().await;
            let answer = tokio::time::timeout(Duration::from_millis(100), self.read(history)).await;
            if answer.is_ok_and(|it| it.watch_id == -1 && it.header.is_some_and(|header| header.revision >= revision)) {
                return;
            }
        }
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

    async fn write(&mut self, keys: Vec<String>, value_bytes: usize) {
        self.write_at(self.proxied.clone(), keys, value_bytes).await;
    }

    async fn write_at(&mut self, channel: Channel, keys: Vec<String>, value_bytes: usize) {
        for keys in keys.chunks(8) {
            let write = async |key: &String| {
                let response = put(&mut KvClient::new(channel.clone()), key, vec![0; value_bytes]).await;
                (response.expect("a put").header.expect("a header").revision, key.clone())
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
        for server in self.world.servers.values().take(3) {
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

    /// A watch from the past is created while large events and answers to progress requests queue up at the member.
    async fn backlog(&mut self) {
        happened("backlog");
        let [large, shared] = ["large", "shared"].map(|name| format!("{}{name}", self.prefix));
        self.watch(1, large.clone(), 0).await;
        self.watch(1, shared.clone(), 0).await;
        let next = self.revision() + 1;
        self.write(vec![shared.clone(); 3], 1).await;
        self.catch_up(true).await;
        let links = &self.world.client_links;
        links.set(Traffic::ResponsesWait);
        self.write_at(self.direct.clone(), vec![large.clone(); 5], BACKLOG_VALUE_BYTES).await;
        for _ in 0..8 {
            self.clients[1][1].ask_for_progress().await;
            self.write_at(self.direct.clone(), vec![large.clone()], BACKLOG_VALUE_BYTES).await;
        }
        links.set(Traffic::Slow);
        let [[_, asker], [_, late]] = self.clients.get_disjoint_mut([1, 2]).expect("two clients");
        let keep_asking = async {
            while asker.watches.values().any(|watch| watch.needed(&self.history).is_some()) {
                asker.ask_for_progress().await;
                asker.read(&self.history).await;
            }
        };
        let watch = Watch { prefix: shared.clone(), next, starts_compacted: false };
        // The answer to the first request has the newest revision, but doesn't hold for the watch.
        let join_late = async {
            late.ask_for_progress().await;
            late.watch(watch, &self.history).await;
            late.ask_for_progress().await;
        };
        tokio::join!(join_late, keep_asking);
        links.set(Traffic::Flows);
        self.write(vec![shared], 1).await;
        self.catch_up(true).await;
    }

    /// Lets calls wait for locks behind these keys: as many as there are voters, which take turns.
    async fn wait_for_locks(&self, lease: i64) -> (Vec<String>, JoinSet<String>) {
        let (mut holders, mut waiters) = (Vec::new(), JoinSet::new());
        let mut kv = KvClient::new(self.direct.clone());
        for number in 0..3 {
            let name = format!("lock{}{number}", self.prefix);
            holders.push(format!("{name}/holder"));
            put(&mut kv, &holders[number], Vec::new()).await.expect("a holder");
            let key = format!("{name}/{lease:x}");
            let (mut locks, own_key) = (LockClient::new(self.proxied.clone()), key.clone());
            waiters.spawn(async move {
                let held = locks.lock(LockRequest { name: name.into(), lease }).await.expect("the lock");
                assert_eq!(held.into_inner().key, own_key);
                own_key
            });
            until("the waiter", async || get(&mut kv, &key).await.kvs.pop()).await;
        }
        (holders, waiters)
    }

    /// Watches, renewals and waiting locks are at their members when the faults begin.
    async fn outage(&mut self, fault: Fault, overlaps: bool) {
        self.catch_up(true).await;
        let mut leases = LeaseClient::new(self.proxied.clone());
        let id = leases.lease_grant(LeaseGrantRequest { ttl: 600, id: 0 }).await.expect("a lease").into_inner().id;
        let mut renewals = Renewals::open(self.proxied.clone(), &Caller::default(), id).await;
        // In etcd, a waiter fails if the leader changes while it checks its key.
        let (holders, waiters) = if self.world.is_quorate { self.wait_for_locks(id).await } else { Default::default() };
        let member = 1 + self.rng.below_usize(2);
        self.world.impose(&[(member, fault)]).await;
        if overlaps {
            happened("overlap");
            let second =
                if fault == Fault::Hangs { self.rng.pick(&[Fault::Hangs, Fault::CutOff]) } else { Fault::Hangs };
            let both = [(member, fault), (3 - member, second)];
            self.world.impose(&both).await;
            // Some outages last until the members end the streams that require a leader.
            tokio::time::sleep(Duration::from_secs(self.rng.below(9))).await;
            self.world.impose(&[self.rng.pick(&both), (LEARNER, Fault::Hangs)]).await;
        }
        // A write that has reached a hung member can't move. After these reads, the proxy has noticed the fault.
        for _ in 0..8 {
            get(&mut KvClient::new(self.proxied.clone()), "none").await;
        }
        for _ in 0..4 {
            let key = self.key(BUSY_KEYS);
            self.write(vec![key], 10).await;
            assert_eq!(renewals.renew().await, 600);
        }
        self.catch_up(true).await;
        let mut kv = KvClient::new(self.direct.clone());
        for key in holders {
            kv.delete_range(DeleteRangeRequest { key: key.into(), ..Default::default() }).await.expect("a release");
        }
        self.world.impose(&[]).await;
        // They have stayed at their members.
        let held = waiters.join_all().await;
        self.catch_up(true).await;
        for key in held {
            assert_eq!(get(&mut kv, &key).await.count, 1, "the member that is back has taken {key} from its holder");
        }
        leases.lease_revoke(LeaseRevokeRequest { id }).await.expect("the end of the lease");
    }
}

async fn run(world: &World, seed: u64) {
    let (direct, proxied) = (world.servers[0].channel().await, world.proxy.channel().await);
    let first_revision = get(&mut KvClient::new(direct.clone()), "none").await.header.expect("a header").revision;
    let mut clients = Vec::new();
    for number in 0..3 {
        let client = async |side: &str, channel: Channel| Client {
            is_slow: number == 0,
            ..Client::connect(format!("seed {seed}, {side} client {number}"), channel).await
        };
        clients.push([
            Client { checks_progress: world.is_quorate, ..client("direct", world.servers[0].channel().await).await },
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
        0 | 2 => run.backlog().await,
        1 | 5 => run.flood().await,
        3 => run.outage(Fault::CutOff, seed % 16 > 8).await,
        7 => run.outage(Fault::Hangs, seed % 16 > 8).await,
        _ => {}
    }
    run.write((0..=BUSY_KEYS).map(|key| format!("{}{key:02}", run.prefix)).collect(), 1).await;
    run.catch_up(true).await;
    let (key, range_end) = range_of(&run.prefix);
    let deletion = DeleteRangeRequest { key, range_end, prev_kv: false };
    KvClient::new(run.proxied).delete_range(deletion).await.expect("a deletion");
}

async fn compare(program: &str, default_seeds: u64) {
    let seeds = std::env::var("QUORATE_SEEDS").unwrap_or_else(|_| default_seeds.to_string());
    let (first, end) = seeds.split_once("..").unwrap_or(("0", &seeds));
    let seeds: std::ops::Range<u64> = first.parse().expect("a number")..end.parse().expect("a number");
    let events = Events::count();
    let world = World::start(program).await;
    for seed in seeds.clone() {
        println!("seed {seed}");
        tokio::time::timeout(3 * STEP_TIMEOUT, run(&world, seed)).await.expect("no call hangs");
    }
    // A run from the first seed has met each event by this seed.
    let due = [
        (0, "backlog"),
        (1, "flood"),
        (3, "partition"),
        (7, "hang"),
        (7, "compacted"),
        (7, "many watches"),
        (11, "overlap"),
    ];
    let due = due.into_iter().filter(|(seed, _)| seeds.start == 0 && seeds.contains(seed));
    events.require(&due.map(|(_, event)| event).collect::<Vec<_>>());
}

async fn compare_with_etcd(variable: &str) {
    match std::env::var(variable) {
        Ok(program) => compare(&program, 1).await,
        Err(_) => testkit::skip(&format!("a proxy in front of etcd needs {variable}")),
    }
}

#[tokio::test]
async fn what_works_at_a_member_works_through_the_proxy() {
    compare(QUORATE, 8).await;
}

#[tokio::test]
async fn what_works_at_etcd_3_5_works_through_the_proxy() {
    compare_with_etcd("QUORATE_ETCD_3_5").await;
}

#[tokio::test]
async fn what_works_at_etcd_3_7_works_through_the_proxy() {
    compare_with_etcd("QUORATE_ETCD_3_7").await;
}

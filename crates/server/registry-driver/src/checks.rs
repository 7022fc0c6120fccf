//! Drives the checker: makes its calls, and exchanges its requests with the other members.

use crate::IsPaused;
use crate::probe::Prober;
use crate::writer::{BATCH_MAX, Item};
use bytes::Bytes;
use member::handle::MemberHandle;
use peer::PeerClient;
use registry::Catalog;
use registry::checker::{Call, Checker, EXCHANGE_INTERVAL_MS, Outcome, Reply, Request, Response};
use runtime::clock::unix_millis;
use state::StateView;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::task::{JoinError, JoinSet};

/// Election timeouts without a leader after which a member leaves its checks to the others.
const LEADERLESS_TIMEOUTS_MAX: u32 = 3;
const PEER_REQUESTS_MAX: usize = 16;

/// Takes the requests of other members, on any thread.
#[derive(Clone)]
pub struct PeerRequests(mpsc::Sender<(Bytes, oneshot::Sender<Response>)>);

impl PeerRequests {
    /// `None` if the request is invalid, or the member stops.
    pub async fn respond(self, request: Bytes) -> Option<Bytes> {
        let (sender, response) = oneshot::channel();
        self.0.send((request, sender)).await.ok()?;
        serde_json::to_vec(&response.await.ok()?).ok().map(Bytes::from)
    }
}

pub struct Checks {
    pub checker: Checker,
    handle: MemberHandle,
    prober: Arc<Prober>,
    calls: JoinSet<(Call, Outcome)>,
    calls_max: usize,
    /// Calls run on their own thread, and so have their own arena of the allocator. Allocated between the instances,
    /// their buffers would leave gaps of half the registry's size.
    calling: Handle,
    /// A client with its own connections, so that forwarded calls can't make a member look absent.
    peers: PeerClient,
    requests: mpsc::Receiver<(Bytes, oneshot::Sender<Response>)>,
    exchanges: JoinSet<(u64, Reply)>,
    /// The members with a request in progress.
    asked: BTreeSet<u64>,
    asked_last: BTreeMap<u64, Instant>,
    leader_seen: Option<Instant>,
    is_paused: IsPaused,
}

impl Checks {
    pub fn new(
        handle: &MemberHandle,
        prober: Arc<Prober>,
        calls_max: usize,
        calling: Handle,
        is_paused: IsPaused,
    ) -> (Checks, PeerRequests) {
        let (sender, requests) = mpsc::channel(PEER_REQUESTS_MAX);
        let checks = Checks {
            checker: Checker::new(handle.member_id(), unix_millis()),
            handle: handle.clone(),
            prober,
            calls: JoinSet::new(),
            calls_max,
            calling,
            peers: handle.peer_client().clone(),
            requests,
            exchanges: JoinSet::new(),
            asked: BTreeSet::new(),
            asked_last: BTreeMap::new(),
            leader_seen: None,
            is_paused,
        };
        (checks, PeerRequests(sender))
    }

    /// Never ends, and loses nothing if it is dropped.
    pub async fn run(&mut self) {
        loop {
            while let Some(call) = self.checker.next_call(self.calls_max) {
                let prober = self.prober.clone();
                let calling = async move {
                    // Boxed, so that the other thread allocates it.
                    let outcome = Box::pin(prober.run(&call.check)).await;
                    (call, outcome)
                };
                self.calls.spawn_on(calling, &self.calling);
            }
            tokio::select! {
                Some((call, outcome)) = next(&mut self.calls) => {
                    let metrics = self.handle.metrics();
                    metrics.service_checks.inc();
                    metrics.service_checks_failed.add(u64::from(!outcome.is_passing));
                    self.checker.finish(call, outcome);
                }
                Some((member, reply)) = next(&mut self.exchanges) => {
                    self.asked.remove(&member);
                    self.checker.take_reply(member, reply);
                }
                Some((request, sender)) = self.requests.recv() => {
                    // If the asking member has given up, it asks another one.
                    drop(serde_json::from_slice(&request).map(|request| sender.send(self.checker.respond(request))));
                }
                else => std::future::pending().await,
            }
        }
    }

    pub fn tick(&mut self, view: &StateView, catalog: &Catalog) {
        let (handle, now) = (&self.handle, Instant::now());
        if handle.leader_id() != 0 {
            self.leader_seen = Some(now);
        }
        let election_timeout = handle.limits().election_timeout;
        let can_write = self.leader_seen.is_some_and(|seen| now - seen < election_timeout * LEADERLESS_TIMEOUTS_MAX);
        let voters: Vec<u64> = view.members().voters().map(|member| member.id).collect();
        self.checker.set_members(&voters, can_write);
        // During an alarm, a recovery could not be written.
        self.checker.pause_removal((self.is_paused)() || !view.alarms().all().is_empty());
        self.checker.advance(unix_millis(), catalog);
        self.asked_last.retain(|_, last| now - *last < Duration::from_millis(EXCHANGE_INTERVAL_MS));
        let is_voter = voters.contains(&handle.member_id());
        for member in view.members().voters().filter(|member| is_voter && member.id != handle.member_id()) {
            if !self.asked_last.contains_key(&member.id) && self.asked.insert(member.id) {
                self.asked_last.insert(member.id, now);
                let (id, urls, peers) = (member.id, member.to_proto().peer_urls, self.peers.clone());
                let (request, timeout) = (self.checker.request(id), election_timeout.max(Duration::from_secs(1)));
                self.exchanges.spawn(async move { (id, exchange(&peers, &urls, &request, timeout).await) });
            }
        }
    }

    pub fn writes(&self) -> Vec<Item> {
        let writes = self.checker.writes().take(BATCH_MAX);
        writes.map(|(id, verdict, write)| (write, Some((id.clone(), verdict.clone())))).collect()
    }
}

/// Passes on the panic of a task. Tasks are cancelled only when the thread ends.
async fn next<T: 'static>(tasks: &mut JoinSet<T>) -> Option<T> {
    match tasks.join_next().await?.map_err(JoinError::try_into_panic) {
        Ok(done) => Some(done),
        Err(Ok(panic)) => std::panic::resume_unwind(panic),
        Err(Err(_cancelled)) => None,
    }
}

/// Failures are not logged: the peer protocol reports members that don't answer.
async fn exchange(peers: &PeerClient, urls: &[String], request: &Request, timeout: Duration) -> Reply {
    let body = Bytes::from(serde_json::to_vec(request).expect("invariant: a request has no map"));
    for url in urls {
        match peers.service_checks(url, body.clone(), timeout).await {
            Ok(Some(response)) => return serde_json::from_slice(&response).map_or(Reply::Failed, Reply::Response),
            Ok(None) => return Reply::NoChecks,
            Err(_) => {}
        }
    }
    Reply::Failed
}

//! Clients that read and write a few registers through any member, at a moderate rate, and record the results in a
//! [`History`].

pub mod history;
pub mod linear;
pub mod watcher;

use self::history::History;
use self::linear::{Action, Value};
use super::client::MemberClient;
use nonpoison::{Mutex, MutexGuard};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{Compare, PutRequest, RangeRequest, RequestOp, ResponseHeader, TxnRequest, compare};
use proto::mvccpb::KeyValue;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tonic::Status;

/// The number of registers in use at a time.
const REGISTERS: usize = 5;
/// How long a register is used. The search for a valid order needs short histories.
const AGE_SECS: u64 = 8;
/// The size of a value in addition to its number.
const PADDING: usize = 120;
/// The number of concurrent writers in a burst.
const BURST_WRITERS: usize = 40;

/// The number of writes that show that clients are served.
const WRITES_MIN: usize = 5;

/// State that clients, watchers and faults share.
#[derive(Clone)]
pub struct Shared {
    history: Arc<Mutex<History>>,
    stopped: Arc<AtomicBool>,
    silent: Arc<AtomicBool>,
    values: Arc<AtomicU64>,
    compacted: Arc<AtomicI64>,
    pub started: Instant,
}

impl Default for Shared {
    fn default() -> Shared {
        let values = Arc::new(AtomicU64::new(1));
        Shared {
            history: Arc::default(),
            stopped: Arc::default(),
            silent: Arc::default(),
            compacted: Arc::default(),
            values,
            started: Instant::now(),
        }
    }
}

impl Shared {
    pub fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock()
    }

    /// Waits until clients are served: more of their writes are acknowledged, and the history has results of all kinds.
    pub async fn served(&self) -> Result<(), crate::BoxError> {
        let (wanted, deadline) = (self.history().written + WRITES_MIN, Instant::now() + super::RECOVERY);
        loop {
            let (written, missing) = {
                let history = self.history();
                (history.written, history.missing())
            };
            if written >= wanted && missing.is_empty() {
                return Ok(());
            }
            if Instant::now() > deadline {
                return Err(format!("clients are not served: {written} of {wanted} writes, lacking {missing:?}").into());
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Stops the clients.
    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
    }

    /// Tells the watchers that all clients have ended. Watchers end after they have received all events.
    pub fn silence(&self) {
        self.silent.store(true, Ordering::Relaxed);
    }

    pub fn clients_have_ended(&self) -> bool {
        self.silent.load(Ordering::Relaxed)
    }

    pub fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }

    /// Records that revisions before this one may be compacted.
    pub fn compacting(&self, revision: i64) {
        self.compacted.fetch_max(revision, Ordering::Relaxed);
    }

    pub fn compacted(&self) -> i64 {
        self.compacted.load(Ordering::Relaxed)
    }

    /// A unique value.
    pub fn value(&self) -> u64 {
        self.values.fetch_add(1, Ordering::Relaxed)
    }
}

/// Encodes a value for storage.
pub fn encode(value: u64) -> String {
    format!("{value}:{:>PADDING$}", "")
}

/// Decodes a stored value.
pub fn decode(stored: &[u8]) -> Value {
    let digits = stored.split(|byte| *byte == b':').next()?;
    std::str::from_utf8(digits).ok()?.parse().ok()
}

fn value_of(kvs: &[KeyValue]) -> Value {
    kvs.first().and_then(|kv| decode(&kv.value))
}

fn revision(header: Option<&ResponseHeader>) -> i64 {
    header.map_or(0, |header| header.revision)
}

/// Runs one client until it is stopped. `pace` is the mean time between its operations.
pub async fn client(members: Vec<MemberClient>, shared: Shared, seed: u64, pace: Duration) {
    let mut random = StdRng::seed_from_u64(seed);
    let mut member = random.random_range(0..members.len());
    let mut known: BTreeMap<String, Value> = BTreeMap::new();
    while !shared.is_stopped() {
        if random.random_ratio(1, 10) {
            member = random.random_range(0..members.len());
        }
        let age = shared.started.elapsed().as_secs() / AGE_SECS;
        let key = format!("r/{age:05}/{}", random.random_range(0..REGISTERS));
        let serializable = random.random_ratio(1, 20);
        let operation = match random.random_range(0..20) {
            0..8 => Operation::Read { serializable },
            8..15 => Operation::Put(shared.value()),
            15..19 => Operation::Swap { expected: known.get(&key).copied().flatten(), new: shared.value() },
            _ => Operation::Delete,
        };
        match ask(&members[member], &shared, &key, operation).await {
            Ok(seen) => drop(known.insert(key, seen)),
            // Try another member.
            Err(_) => member = random.random_range(0..members.len()),
        }
        let pause = random.random_range(0..=2 * pace.as_micros() as u64);
        tokio::time::sleep(Duration::from_micros(pause)).await;
    }
}

/// The clients and watchers of a cluster.
#[derive(Debug, Default)]
pub struct Tasks {
    pub clients: JoinSet<()>,
    pub watchers: JoinSet<()>,
}

impl Tasks {
    /// Waits for the clients to end, then for the watchers, within the time limit.
    pub async fn end(&mut self, shared: &Shared, limit: Duration) -> Result<(), crate::BoxError> {
        let ended = async {
            shared.stop();
            while let Some(task) = self.clients.join_next().await {
                task?;
            }
            shared.silence();
            while let Some(task) = self.watchers.join_next().await {
                task?;
            }
            Ok(())
        };
        tokio::time::timeout(limit, ended).await.map_err(|_| "clients and watchers did not end in time")?
    }
}

/// An operation of a client.
#[derive(Clone, Copy)]
enum Operation {
    Read { serializable: bool },
    Put(u64),
    Swap { expected: Value, new: u64 },
    Delete,
}

/// Executes an operation and records it. Returns the value that the register has as far as the client knows.
async fn ask(member: &MemberClient, shared: &Shared, key: &str, operation: Operation) -> Result<Value, Status> {
    let begun = shared.history().begin();
    let (meant, answer) = match operation {
        Operation::Read { serializable } => {
            let answer = member.get(key, serializable).await;
            let answer = answer.map(|a| (Action::Read(value_of(&a.kvs)), revision(a.header.as_ref())));
            (Action::Read(None), answer)
        }
        Operation::Put(new) => {
            let meant = Action::Write(Some(new));
            (meant, member.put(key, encode(new)).await.map(|a| (meant, revision(a.header.as_ref()))))
        }
        Operation::Delete => {
            let meant = Action::Write(None);
            (meant, member.delete(key).await.map(|a| (meant, revision(a.header.as_ref()))))
        }
        Operation::Swap { expected, new } => {
            let meant = Action::Swap { expected, new, answered: false };
            (meant, swap(member, key, expected, new).await)
        }
    };
    let linearizable = !matches!(operation, Operation::Read { serializable: true });
    match answer {
        Ok((action, revision)) => {
            shared.history().answer(begun, key, action, revision, linearizable);
            Ok(match action {
                Action::Read(value) | Action::Write(value) => value,
                Action::Swap { new, .. } => Some(new),
            })
        }
        Err(status) => {
            shared.history().no_answer(begun, key, meant);
            Err(status)
        }
    }
}

/// Writes `new` if the key has the value `expected`, and otherwise reads it.
async fn swap(member: &MemberClient, key: &str, expected: Value, new: u64) -> Result<(Action, i64), Status> {
    let key = bytes::Bytes::from(key.to_owned());
    let (target, union) = match expected {
        Some(value) => (compare::CompareTarget::Value, compare::TargetUnion::Value(encode(value).into())),
        None => (compare::CompareTarget::Version, compare::TargetUnion::Version(0)),
    };
    let holds = Compare {
        result: compare::CompareResult::Equal as i32,
        target: target as i32,
        key: key.clone(),
        target_union: Some(union),
        ..Default::default()
    };
    let put = PutRequest { key: key.clone(), value: encode(new).into(), ..Default::default() };
    let range = RangeRequest { key, ..Default::default() };
    let op = |request| vec![RequestOp { request: Some(request) }];
    let txn = TxnRequest {
        compare: vec![holds],
        success: op(Request::RequestPut(put)),
        failure: op(Request::RequestRange(range)),
    };
    let answer = member.txn(txn).await?;
    let revision = revision(answer.header.as_ref());
    if answer.succeeded {
        return Ok((Action::Swap { expected, new, answered: true }, revision));
    }
    use proto::etcdserverpb::response_op::Response;
    let found = answer.responses.into_iter().find_map(|response| match response.response {
        Some(Response::ResponseRange(range)) => Some(value_of(&range.kvs)),
        _ => None,
    });
    Ok((Action::Read(found.flatten()), revision))
}

/// The writes of a burst.
#[derive(Clone, Copy, Debug)]
pub struct Burst {
    pub writes: usize,
    /// The additional size of each value.
    pub bytes: usize,
    /// The number of keys. If `None`, each write uses a new key.
    pub keys: Option<u64>,
}

/// Writes as fast as possible through the members, until `burst.writes` are acknowledged. Returns an error if as many fail.
pub async fn burst(members: Vec<MemberClient>, shared: &Shared, burst: Burst) -> Result<(), crate::BoxError> {
    let left = Arc::new(AtomicU64::new(burst.writes as u64));
    let failures = Arc::new(AtomicU64::new(0));
    let mut writers = JoinSet::new();
    for writer in 0..BURST_WRITERS {
        let (left, shared, members) = (Arc::clone(&left), shared.clone(), members.clone());
        let failures = Arc::clone(&failures);
        writers.spawn(async move {
            let take = |left: u64| left.checked_sub(1);
            let padding = " ".repeat(burst.bytes);
            while left.try_update(Ordering::Relaxed, Ordering::Relaxed, take).is_ok() {
                let value = shared.value();
                let key = format!("bulk/{}", burst.keys.map_or(value, |keys| value % keys));
                let stored = format!("{}{padding}", encode(value));
                match members[writer % members.len()].put(&key, stored).await {
                    Ok(answer) => shared.history().bulk(key, revision(answer.header.as_ref())),
                    Err(status) if failures.fetch_add(1, Ordering::Relaxed) >= burst.writes as u64 => {
                        return Err(status);
                    }
                    Err(_) => {
                        left.fetch_add(1, Ordering::Relaxed);
                        tokio::time::sleep(Duration::from_millis(20)).await;
                    }
                }
            }
            Ok(())
        });
    }
    while let Some(done) = writers.join_next().await {
        done?.map_err(|status| format!("most writes of a burst fail: {status}"))?;
    }
    Ok(())
}

/// Keeps a lease with a key alive through any member. The key must exist as long as the lease is renewed in time.
pub async fn keeper(members: Vec<MemberClient>, shared: Shared, ttl_secs: i64) {
    let mut turn = 0usize;
    let mut next = || {
        turn += 1;
        members[turn % members.len()].clone()
    };
    let lease = loop {
        match next().grant(ttl_secs).await {
            Ok(answer) => break answer.id,
            Err(_) if shared.is_stopped() => return,
            Err(_) => tokio::time::sleep(Duration::from_millis(200)).await,
        }
    };
    let (mut renewed, mut refused) = (Instant::now(), None);
    loop {
        let value = encode(shared.value());
        let attach = PutRequest { key: "held".into(), value: value.into(), lease, ..Default::default() };
        match next().put_with(attach).await {
            Ok(_) => break,
            Err(_) if shared.is_stopped() => return,
            Err(_) => tokio::time::sleep(Duration::from_millis(200)).await,
        }
    }
    while !shared.is_stopped() {
        let began = Instant::now();
        match next().keep_alive(lease).await {
            Ok(ttl) if ttl > 0 => renewed = began,
            Ok(_) if renewed.elapsed().as_secs_f64() < ttl_secs as f64 => {
                shared.history().violation(format!("the lease expired {:?} after its renewal", renewed.elapsed()));
                return;
            }
            Ok(_) => {
                println!(
                    "    the lease expired: no member renewed it for {:?}, last error: {refused:?}",
                    renewed.elapsed()
                );
                return;
            }
            // No member responded for a while. The next response shows whether the lease has expired.
            Err(status) => refused = Some(status.to_string()),
        }
        tokio::time::sleep(Duration::from_millis(700)).await;
    }
    let is_alive = || renewed.elapsed().as_secs_f64() < ttl_secs as f64;
    while is_alive() {
        match next().get("held", false).await {
            Ok(answer) if answer.kvs.is_empty() && is_alive() => {
                return shared.history().violation("the key of the lease was deleted before the lease".to_owned());
            }
            Ok(_) => return,
            Err(status) => {
                refused = Some(status.to_string());
                tokio::time::sleep(Duration::from_millis(200)).await;
            }
        }
    }
    shared.history().violation(format!("no member returns the key of the lease: {refused:?}"));
}

//! The load of the last seconds by caller, prefix and method, and the last slow requests.
//!
//! Each client thread adds to its own table, and only for a minute after a report was requested. A table covers a fixed
//! number of seconds, each with a limited number of rows.

use access::CallerId;
use bytes::Bytes;
use nonpoison::Mutex;
use proto::quoratepb::{Load, SlowRequest, TopResponse};
use std::borrow::Borrow;
use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};
use std::hash::Hash;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The seconds in a report, of which the last is still in progress.
const SECONDS: u64 = 10;
/// How long the figures are collected after a report.
const COLLECT_MILLIS: u64 = 60_000;
/// The rows of one list in one second of one thread. Further names share the row [`OTHERS`].
const ROWS_MAX: usize = 512;
const OTHERS: &str = "(others)";
const SLOW_REQUESTS_MAX: usize = 100;
/// Longer prefixes, and keys of slow requests, are cut.
const KEY_BYTES_MAX: usize = 128;

/// What calls have cost.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cost {
    pub calls: u64,
    pub errors: u64,
    pub received_bytes: u64,
    pub sent_bytes: u64,
    pub duration: Duration,
    /// The address of the last call.
    pub address: Option<SocketAddr>,
}

impl Cost {
    fn add(&mut self, other: &Cost) {
        self.calls += other.calls;
        self.errors += other.errors;
        self.received_bytes += other.received_bytes;
        self.sent_bytes += other.sent_bytes;
        self.duration += other.duration;
        self.address = other.address.or(self.address);
    }

    fn row(&self, name: Bytes) -> Load {
        Load {
            name,
            calls: self.calls as i64,
            errors: self.errors as i64,
            received_bytes: self.received_bytes as i64,
            sent_bytes: self.sent_bytes as i64,
            duration_us: self.duration.as_micros() as i64,
            address: self.address.map(|address| address.to_string()).unwrap_or_default(),
        }
    }
}

struct Rows<K> {
    named: HashMap<K, Cost>,
    others: Option<Cost>,
}

impl<K> Default for Rows<K> {
    fn default() -> Rows<K> {
        Rows { named: HashMap::new(), others: None }
    }
}

impl<K: Hash + Eq + Clone> Rows<K> {
    fn add<Q>(&mut self, name: &Q, cost: &Cost)
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned = K> + ?Sized,
    {
        if let Some(row) = self.named.get_mut(name) {
            row.add(cost);
        } else if self.named.len() < ROWS_MAX {
            self.named.insert(name.to_owned(), *cost);
        } else {
            self.others.get_or_insert_default().add(&Cost { address: None, ..*cost });
        }
    }

    fn merge(&mut self, other: &Rows<K>) {
        other.named.iter().for_each(|(name, cost)| self.named.entry(name.clone()).or_default().add(cost));
        other.others.iter().for_each(|cost| self.others.get_or_insert_default().add(cost));
    }

    /// The rows whose calls took longest, then those with the most bytes.
    fn heaviest(self, limit: usize, name: impl Fn(K) -> Bytes) -> Vec<Load> {
        let mut rows: Vec<Load> = self.named.into_iter().map(|(key, cost)| cost.row(name(key))).collect();
        rows.extend(self.others.map(|cost| cost.row(OTHERS.into())));
        let weight = |row: &Load| Reverse((row.duration_us, row.sent_bytes + row.received_bytes));
        rows.sort_by(|one, other| (weight(one), &one.name).cmp(&(weight(other), &other.name)));
        rows.truncate(limit);
        rows
    }
}

#[derive(Default)]
struct Second {
    number: u64,
    total: Cost,
    callers: Rows<CallerId>,
    prefixes: Rows<Vec<u8>>,
    methods: Rows<&'static str>,
}

/// The last seconds of one thread. Only a report contends for the lock.
#[derive(Default)]
pub struct Table(Mutex<[Second; SECONDS as usize]>);

pub struct Top {
    /// All times count from here.
    epoch: Instant,
    collect_until_millis: AtomicU64,
    /// Since when the figures are collected without a break.
    since_millis: Mutex<u64>,
    tables: Mutex<Vec<Arc<Table>>>,
    /// The newest first.
    slow_requests: Mutex<VecDeque<SlowRequest>>,
}

impl Top {
    pub fn new(epoch: Instant) -> Top {
        Top {
            epoch,
            collect_until_millis: AtomicU64::new(0),
            since_millis: Mutex::default(),
            tables: Mutex::default(),
            slow_requests: Mutex::default(),
        }
    }

    pub fn add_table(&self) -> Arc<Table> {
        let table = Arc::<Table>::default();
        self.tables.lock().push(table.clone());
        table
    }

    fn millis(&self, at: Instant) -> u64 {
        at.saturating_duration_since(self.epoch).as_millis() as u64
    }

    pub fn is_collecting(&self, now: Instant) -> bool {
        let until = self.collect_until_millis.load(Ordering::Relaxed);
        until != 0 && self.millis(now) < until
    }

    /// Adds a cost to a thread's table. `key` is the first one of the request.
    pub fn add(&self, table: &Table, now: Instant, names: (&CallerId, &'static str, Option<&[u8]>), cost: &Cost) {
        let ((caller, method, key), number) = (names, self.millis(now) / 1000);
        let second = &mut table.0.lock()[(number % SECONDS) as usize];
        if second.number != number {
            *second = Second { number, ..Second::default() };
        }
        second.callers.add(caller, cost);
        let cost = Cost { address: None, ..*cost };
        second.total.add(&cost);
        second.methods.add(&method, &cost);
        key.into_iter().for_each(|key| second.prefixes.add(prefix_of(key), &cost));
    }

    pub fn add_slow_request(&self, mut request: SlowRequest) {
        // A copy, so that the list does not keep the whole request in memory.
        let cut = |key: &[u8]| Bytes::copy_from_slice(&key[..key.len().min(KEY_BYTES_MAX)]);
        (request.key, request.range_end) = (cut(&request.key), cut(&request.range_end));
        request.time_ms = super::unix_nanos() / 1_000_000;
        let mut requests = self.slow_requests.lock();
        requests.truncate(SLOW_REQUESTS_MAX - 1);
        requests.push_front(request);
    }

    /// The figures so far, with at most `limit` rows in each list. Starts or prolongs the collection.
    pub fn report(&self, now: Instant, limit: usize) -> TopResponse {
        let millis = self.millis(now);
        let since = {
            let mut since = self.since_millis.lock();
            if self.collect_until_millis.fetch_max(millis + COLLECT_MILLIS, Ordering::Relaxed) <= millis {
                *since = millis;
            }
            (*since).max((millis / 1000).saturating_sub(SECONDS - 1) * 1000)
        };
        let mut sum = Second::default();
        let tables = self.tables.lock().clone();
        // In the order of time, so that the last address of a caller remains.
        for (number, table) in (since / 1000..=millis / 1000).flat_map(|number| tables.iter().map(move |t| (number, t)))
        {
            let second = &table.0.lock()[(number % SECONDS) as usize];
            if second.number == number {
                sum.total.add(&second.total);
                sum.callers.merge(&second.callers);
                sum.prefixes.merge(&second.prefixes);
                sum.methods.merge(&second.methods);
            }
        }
        TopResponse {
            window_ms: millis.saturating_sub(since) as i64,
            callers: sum.callers.heaviest(limit, |caller| caller.to_string().into()),
            prefixes: sum.prefixes.heaviest(limit, Bytes::from),
            methods: sum.methods.heaviest(limit, Bytes::from),
            slow_requests: self.slow_requests.lock().iter().take(limit).cloned().collect(),
            total: Some(sum.total.row(Bytes::new())),
            ..TopResponse::default()
        }
    }
}

/// The first two levels of a key, such as `/registry/pods/`. A key without a slash stands for itself.
fn prefix_of(key: &[u8]) -> &[u8] {
    let key = &key[..key.len().min(KEY_BYTES_MAX)];
    let slashes = key.iter().enumerate().filter(|(_, byte)| **byte == b'/');
    slashes.take(if key.starts_with(b"/") { 3 } else { 2 }).last().map_or(key, |(at, _)| &key[..=at])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(micros: u64) -> Cost {
        Cost { calls: 1, duration: Duration::from_micros(micros), ..Cost::default() }
    }

    fn calls(rows: &[Load]) -> Vec<(&str, i64)> {
        rows.iter().map(|row| (std::str::from_utf8(&row.name).expect("text"), row.calls)).collect()
    }

    #[test]
    fn prefixes_have_two_levels() {
        for (key, prefix) in
            [("/registry/pods/a/b", "/registry/pods/"), ("a/b/c/d", "a/b/"), ("/a/b", "/a/"), ("/a", "/"), ("a", "a")]
        {
            assert_eq!(prefix_of(key.as_bytes()), prefix.as_bytes());
        }
    }

    #[test]
    fn a_report_has_the_last_seconds_of_all_threads() {
        let epoch = Instant::now();
        let (top, at) = (Top::new(epoch), |millis| epoch + Duration::from_millis(millis));
        let (tables, ann, bob) = ([top.add_table(), top.add_table()], CallerId::User("ann".into()), CallerId::Local);
        assert!(!top.is_collecting(at(0)));
        assert_eq!(top.report(at(500), 10).window_ms, 0);
        top.add(&tables[0], at(600), (&ann, "Put", Some(b"/a/1")), &call(1));
        top.add(&tables[1], at(5000), (&ann, "Put", Some(b"/a/2")), &call(1));
        top.add(&tables[1], at(5000), (&bob, "Status", None), &call(9));
        let report = top.report(at(9999), 10);
        assert_eq!((report.window_ms, calls(&report.callers)), (9499, vec![("local", 1), ("ann", 2)]));
        assert_eq!(calls(&report.prefixes), [("/a/", 2)]);
        let report = top.report(at(10_200), 10);
        assert_eq!((report.window_ms, calls(&report.methods)), (9200, vec![("Status", 1), ("Put", 1)]));
        assert!(top.is_collecting(at(70_199)) && !top.is_collecting(at(70_200)));
        let report = top.report(at(75_000), 10);
        assert_eq!((report.window_ms, report.callers.len()), (0, 0));
    }

    #[test]
    fn tables_are_bounded_and_lose_no_call() {
        let now = Instant::now();
        let top = Top::new(now);
        let table = top.add_table();
        for n in 0..2000 {
            top.add(&table, now, (&CallerId::Local, "Put", Some(n.to_string().as_bytes())), &call(1));
            top.add_slow_request(SlowRequest { duration_us: n, key: vec![0; 1000].into(), ..SlowRequest::default() });
        }
        let report = top.report(now, usize::MAX);
        assert_eq!((report.prefixes.len(), calls(&report.prefixes)[0]), (513, (OTHERS, 2000 - 512)));
        let slow = &report.slow_requests;
        assert_eq!((slow.len(), slow[0].duration_us, slow[0].key.len()), (100, 1999, 128));
    }
}

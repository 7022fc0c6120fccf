//! The metrics under `/proxy/metrics`: those of the proxy, and those of the calls that it serves.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use http::HeaderMap;
use memory_budget::Ledger;
use nonpoison::Mutex;
use tonic::Code;

use proto::calls::{Method, Row};

#[derive(Default)]
struct CallCounts {
    started: u64,
    received: u64,
    sent: u64,
    handled: BTreeMap<i32, u64>,
}

/// The metrics that the proxy has in common with etcd's.
#[derive(Default)]
pub struct Metrics {
    hits: AtomicU64,
    misses: AtomicU64,
    cached: AtomicU64,
    watchers: AtomicU64,
    events: AtomicU64,
    /// Whether to log each call (`--experimental-enable-grpc-logging`).
    log_calls: bool,
    /// By call type, service and name.
    calls: Mutex<BTreeMap<[&'static str; 3], CallCounts>>,
}

impl Metrics {
    pub fn new(log_calls: bool) -> Metrics {
        Metrics { log_calls, ..Metrics::default() }
    }

    pub fn cache_hit(&self) {
        self.hits.fetch_add(1, Ordering::Relaxed);
    }

    pub fn cache_miss(&self) {
        self.misses.fetch_add(1, Ordering::Relaxed);
    }

    /// Sets the number of cached responses.
    pub fn set_cached_responses(&self, count: usize) {
        self.cached.store(count as u64, Ordering::Relaxed);
    }

    /// Follows one caller's number of watchers that have no watch of their own in the cluster.
    pub fn change_coalesced_watchers(&self, before: usize, after: usize) {
        if before != after {
            self.watchers.fetch_add((after as u64).wrapping_sub(before as u64), Ordering::Relaxed);
        }
    }

    /// Counts events that were delivered to additional watchers, without another event from the cluster.
    pub fn add_coalesced_events(&self, count: usize) {
        self.events.fetch_add(count as u64, Ordering::Relaxed);
    }

    fn update(&self, method: Method, change: impl FnOnce(&mut CallCounts)) {
        let mut calls = self.calls.lock();
        change(calls.entry([method.flow().label(), method.row().service, method.row().short_name]).or_default());
    }

    pub fn received(&self, method: Method) {
        self.update(method, |calls| calls.received += 1);
    }

    /// The page, in the text format 0.0.4 of Prometheus.
    pub fn page(&self, ledger: &Ledger) -> String {
        let mut out = String::new();
        let count = |cell: &AtomicU64| cell.load(Ordering::Relaxed).to_string();
        let own = [
            ("cache_hits_total", "gauge", "Ranges answered from what is known.", count(&self.hits)),
            ("cache_keys_total", "gauge", "Answers that are known.", count(&self.cached)),
            ("cache_misses_total", "gauge", "Serializable ranges that were not known.", count(&self.misses)),
            (
                "events_coalescing_total",
                "counter",
                "Events that watchers got from the watch of another.",
                count(&self.events),
            ),
            ("watchers_coalescing_total", "gauge", "Watchers that share the watch of another.", count(&self.watchers)),
        ];
        for (name, kind, help, value) in own {
            let name = format!("etcd_grpc_proxy_{name}");
            put(&mut out, format_args!("# HELP {name} {help}\n# TYPE {name} {kind}\n{name} {value}\n"));
        }
        let memory = [
            ("budget", "Memory budget for all that is held for clients.", ledger.budget_bytes().unwrap_or_default()),
            ("reserved", "Memory held for clients.", ledger.used_bytes()),
        ];
        for (name, help, bytes) in memory {
            let name = format!("quorate_overload_memory_{name}_bytes");
            put(&mut out, format_args!("# HELP {name} {help}\n# TYPE {name} gauge\n{name} {bytes}\n"));
        }
        self.calls_page(&mut out);
        out
    }

    fn calls_page(&self, out: &mut String) {
        let calls = self.calls.lock();
        let labels = |[kind, service, name]: &[&str; 3]| {
            format!("grpc_method=\"{name}\",grpc_service=\"{service}\",grpc_type=\"{kind}\"")
        };
        family(out, "handled", "Calls that have ended.");
        for (of, calls) in calls.iter() {
            for (code, count) in &calls.handled {
                let code = client::code_name(Code::from(*code));
                let labels = labels(of);
                put(out, format_args!("grpc_server_handled_total{{grpc_code=\"{code}\",{labels}}} {count}\n"));
            }
        }
        let families: [CallFamily; 3] = [
            ("msg_received", "Messages of clients.", |calls| calls.received),
            ("msg_sent", "Messages to clients.", |calls| calls.sent),
            ("started", "Calls that have begun.", |calls| calls.started),
        ];
        for (name, help, value) in families {
            family(out, name, help);
            for (of, calls) in calls.iter() {
                put(out, format_args!("grpc_server_{name}_total{{{}}} {}\n", labels(of), value(calls)));
            }
        }
    }
}

/// Name, help text, and the function that reads the value of a call.
type CallFamily = (&'static str, &'static str, fn(&CallCounts) -> u64);

fn family(out: &mut String, name: &str, help: &str) {
    put(out, format_args!("# HELP grpc_server_{name}_total {help}\n# TYPE grpc_server_{name}_total counter\n"));
}

fn put(out: &mut String, text: std::fmt::Arguments<'_>) {
    // Writing to a String does not fail.
    out.write_fmt(text).unwrap_or_default();
}

/// Counts a call when it starts and when it ends, even if it is canceled.
pub struct CallRecorder {
    metrics: Arc<Metrics>,
    method: Method,
    code: Code,
    started_at: Instant,
}

impl CallRecorder {
    pub fn begin(metrics: &Arc<Metrics>, method: Method) -> CallRecorder {
        metrics.update(method, |calls| calls.started += 1);
        // If no other code is set, the client has canceled the call.
        CallRecorder { metrics: metrics.clone(), method, code: Code::Cancelled, started_at: Instant::now() }
    }

    pub fn received(&self) {
        self.metrics.received(self.method);
    }

    pub fn sent(&self) {
        self.metrics.update(self.method, |calls| calls.sent += 1);
    }

    pub fn set_code(&mut self, code: Code) {
        self.code = code;
    }

    /// Takes the code from trailers, or from the headers of a response without a body.
    pub fn set_code_from(&mut self, trailers: &HeaderMap) {
        if let Some(status) = trailers.get("grpc-status") {
            self.code = Code::from_bytes(status.as_bytes());
        }
    }
}

impl Drop for CallRecorder {
    fn drop(&mut self) {
        self.metrics.update(self.method, |calls| *calls.handled.entry(self.code.into()).or_default() += 1);
        if self.metrics.log_calls {
            let Row { service, short_name: name, .. } = self.method.row();
            let code = client::code_name(self.code);
            let took = self.started_at.elapsed();
            tracing::info!("grpc.service" = service, "grpc.method" = name, "grpc.code" = code, ?took, "finished call");
        }
    }
}

//! Requests to the key API of v2. As in etcd 3.5, watches and malformed requests are not counted.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use nonpoison::Mutex;

use super::Page;
use super::buckets::FROM_500US_TO_2S;
use super::cells::{Counter, Histogram, Slab};
use super::text::{self, MetricType, label};

/// `QGET` is a quorum read.
const METHODS: [&str; 6] = ["DELETE", "GET", "HEAD", "POST", "PUT", "QGET"];

/// `etcd_http_received_total`, `etcd_http_failed_total` and `etcd_http_successful_duration_seconds`.
#[derive(Debug)]
pub struct V2Requests {
    received: Vec<Counter>,
    took: Vec<Histogram>,
    failed: Mutex<BTreeMap<(u16, usize), u64>>,
}

impl V2Requests {
    pub(super) fn new(slab: &Arc<Slab>) -> V2Requests {
        let received = METHODS.iter().map(|_| Counter::new(slab)).collect();
        let took = METHODS.iter().map(|_| Histogram::new(slab, &FROM_500US_TO_2S)).collect();
        V2Requests { received, took, failed: Mutex::default() }
    }

    /// Counts a request: the duration if it succeeded, or the HTTP status of its error.
    pub fn count(&self, method: &str, outcome: Result<Duration, u16>) {
        let Some(index) = METHODS.iter().position(|known| *known == method) else { return };
        self.received[index].inc();
        match outcome {
            Ok(took) => self.took[index].observe(took),
            Err(status) => {
                let mut failed = self.failed.lock();
                *failed.entry((status, index)).or_default() += 1;
            }
        }
    }

    pub(super) fn render(&self, page: &mut Page) {
        let failed = self.failed.lock().clone();
        let name = "etcd_http_failed_total";
        page.family(name, "Requests to v2 keys that failed.", MetricType::Counter, |out| {
            for ((status, index), count) in failed {
                let labels = format!("{},{}", label("code", &status.to_string()), label("method", METHODS[index]));
                text::sample(out, name, &labels, count as f64);
            }
        });
        let name = "etcd_http_received_total";
        page.family(name, "Requests to v2 keys.", MetricType::Counter, |out| {
            for (method, count) in METHODS.iter().zip(&self.received).filter(|(_, count)| count.value() > 0) {
                text::sample(out, name, &label("method", method), count.value() as f64);
            }
        });
        let name = "etcd_http_successful_duration_seconds";
        page.family(name, "Duration of successful requests to v2 keys.", MetricType::Histogram, |out| {
            for (method, took) in METHODS.iter().zip(&self.took) {
                if took.counts().iter().any(|count| *count > 0) {
                    text::histogram(out, name, &label("method", method), took);
                }
            }
        });
    }
}

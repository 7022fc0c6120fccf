//! The metrics of a proxy for the v2 API, under etcd's names.

use v2client::{LATENCY_BOUNDS, ProxyMetrics};

use super::Page;
use super::buckets::Buckets;
use super::text::{self, MetricType, label};

/// The `/metrics` page of a proxy.
pub fn proxy_page(metrics: &ProxyMetrics) -> String {
    // Only the bounds are used.
    static BUCKETS: Buckets = Buckets { bounds: &LATENCY_BOUNDS, nanos: &[], nanos_per_unit: 1 };
    let mut page = Page::default();
    let count =
        |out: &mut String, name: &str, labels: String, count: &u64| text::sample(out, name, &labels, *count as f64);
    let name = "etcd_proxy_requests_total";
    page.family(name, "Requests from clients.", MetricType::Counter, |out| {
        metrics.requests.iter().for_each(|(method, n)| count(out, name, label("method", method), n));
    });
    let name = "etcd_proxy_handled_total";
    page.family(name, "Requests that a member answered.", MetricType::Counter, |out| {
        for ((method, code), n) in &metrics.handled {
            count(out, name, format!("{},{}", label("code", &code.to_string()), label("method", method)), n);
        }
    });
    let name = "etcd_proxy_dropped_total";
    page.family(name, "Requests that no member answered.", MetricType::Counter, |out| {
        for ((method, reason), n) in &metrics.dropped {
            count(out, name, format!("{},{}", label("method", method), label("proxying_error", reason.label())), n);
        }
    });
    let name = "etcd_proxy_handling_duration_seconds";
    page.family(name, "Time until the headers of the response.", MetricType::Histogram, |out| {
        for (method, times) in &metrics.latencies {
            text::buckets(out, name, &label("method", method), &BUCKETS, &times.counts, times.sum_secs);
        }
    });
    let name = "etcd_server_version";
    page.family(name, "The server's version.", MetricType::Gauge, |out| {
        text::sample(out, name, &label("server_version", env!("CARGO_PKG_VERSION")), 1.0);
    });
    page.process();
    page.finish()
}

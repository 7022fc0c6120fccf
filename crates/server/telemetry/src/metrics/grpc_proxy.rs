//! The families of etcd's gRPC proxy. Members of etcd export them with the value 0, and dashboards rely on their
//! existence.

use super::Page;
use super::text::{self, MetricType};

const FAMILIES: [(&str, MetricType, &str); 5] = [
    ("etcd_grpc_proxy_cache_hits_total", MetricType::Gauge, "Ranges in the cache of the gRPC proxy."),
    ("etcd_grpc_proxy_cache_keys_total", MetricType::Gauge, "Responses in the cache of the gRPC proxy."),
    ("etcd_grpc_proxy_cache_misses_total", MetricType::Gauge, "Ranges not in the cache of the gRPC proxy."),
    (
        "etcd_grpc_proxy_events_coalescing_total",
        MetricType::Counter,
        "Events that the gRPC proxy sent to coalesced watchers.",
    ),
    ("etcd_grpc_proxy_watchers_coalescing_total", MetricType::Gauge, "Watchers that the gRPC proxy has coalesced."),
];

pub(super) fn render(page: &mut Page) {
    for (name, kind, help) in FAMILIES {
        page.family(name, help, kind, |out| text::sample(out, name, "", 0.0));
    }
}

//! Metrics under etcd's names, in the Prometheus text format 0.0.4.
//!
//! There are three sources: [`Handles`], which the server updates while it runs; [`Scrape`], which it fills in for each
//! request; and the system (`process`). A gauge of [`Scrape`] that is `None` does not appear. A handle appears from the
//! start, so it must be updated somewhere; a test searches the sources for its name.

mod archive;
mod autopilot;
mod callers;
mod diagnosis;
mod episodes;
mod grpc;
mod grpc_proxy;
mod handles;
mod labelled;
mod peers;
mod prefixes;
mod primitives;
mod process;
mod proxy;
mod runtime;
mod scrape;
mod store;
mod v2;

use std::fmt::Write as _;

use primitives::{buckets, cells, text};

pub use self::archive::ArchiveScrape;
pub use self::autopilot::AutopilotScrape;
pub use callers::CallerMetrics;
pub use cells::{Counter, Histogram};
pub use diagnosis::DiagnosisScrape;
pub use episodes::ClientEpisodes;
pub use grpc::CODES;
pub use grpc::Grpc;
pub use handles::Handles;
pub use labelled::{ClientRequests, Direction, HealthChecks, Op, Outcomes, StreamApi, StreamFailures};
pub use peers::{PeerObserver, Peers};
pub use prefixes::{PrefixMetrics, PrefixSeries, QuotaSeries};
pub use proxy::proxy_page;
pub use runtime::{PageRequests, Runtimes};
pub use scrape::{MemberAlarm, Scrape};
pub use store::V2Store;
pub use v2::V2Requests;

/// The content type of [`Metrics::render`].
pub const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8; escaping=underscores";

/// The metrics of one server. All methods take `&self`, so that threads can share them in an `Arc`.
#[derive(Debug)]
pub struct Metrics {
    /// Counters and histograms without labels.
    pub handles: Handles,
    /// Calls by method and code.
    pub grpc: Grpc,
    /// `etcd_server_request_duration_seconds`.
    pub requests: Outcomes,
    /// `etcd_server_apply_duration_seconds`.
    pub applies: Outcomes,
    /// `etcd_server_range_duration_seconds`.
    pub ranges: Outcomes,
    /// `etcd_server_client_requests_total`.
    pub client_requests: ClientRequests,
    /// `etcd_network_server_stream_failures_total`.
    pub stream_failures: StreamFailures,
    /// `etcd_server_healthcheck` and `etcd_server_healthchecks_total`.
    pub health_checks: HealthChecks,
    /// Requests to the key API of v2.
    pub v2_requests: V2Requests,
    /// Series for each peer.
    pub peers: Peers,
    /// For the diagnosis; they are on no page.
    pub episodes: ClientEpisodes,
    /// Requests for the metrics page.
    pub page_requests: PageRequests,
    /// The async runtimes, for the number of their tasks.
    pub runtimes: Runtimes,
    seen: scrape::Seen,
}

impl std::ops::Deref for Metrics {
    type Target = Handles;

    fn deref(&self) -> &Handles {
        &self.handles
    }
}

impl Metrics {
    /// `extensive` adds a histogram for each gRPC method (`--metrics=extensive`).
    pub fn new(extensive: bool) -> Metrics {
        let slab = cells::Slab::new();
        Metrics {
            handles: Handles::new(&slab),
            grpc: Grpc::new(&slab, extensive),
            requests: Outcomes::requests(&slab),
            applies: Outcomes::applies(&slab),
            ranges: Outcomes::ranges(&slab),
            client_requests: ClientRequests::new(&slab),
            stream_failures: StreamFailures::new(&slab),
            health_checks: HealthChecks::default(),
            v2_requests: V2Requests::new(&slab),
            peers: Peers::default(),
            episodes: ClientEpisodes::default(),
            page_requests: PageRequests::default(),
            runtimes: Runtimes::default(),
            seen: scrape::Seen::default(),
        }
    }

    /// The whole page, sorted by family.
    pub fn render(&self, scrape: &Scrape) -> String {
        let mut page = Page::default();
        self.handles.render(&mut page);
        self.grpc.render(&mut page);
        self.requests.render(&mut page);
        self.applies.render(&mut page);
        self.ranges.render(&mut page);
        self.client_requests.render(&mut page);
        self.stream_failures.render(&mut page);
        self.health_checks.render(&mut page);
        self.v2_requests.render(&mut page);
        self.peers.render(&mut page);
        self.page_requests.render(&mut page);
        self.runtimes.render(&mut page);
        grpc_proxy::render(&mut page);
        scrape.render(&mut page, &self.seen);
        page.process();
        page.finish()
    }
}

/// The metrics of this process and its build, for programs without a member.
pub fn process_page() -> String {
    let mut page = Page::default();
    page.process();
    page.finish()
}

/// The families of a page.
#[derive(Default)]
pub(crate) struct Page(Vec<(&'static str, String)>);

impl Page {
    /// The metrics that members and proxies have alike.
    fn process(&mut self) {
        let name = "quorate_build_info";
        let labels = [text::label("commit", buildinfo::commit()), text::label("version", buildinfo::VERSION)].join(",");
        self.family(name, "Quorate's own version and commit.", text::MetricType::Gauge, |out| {
            text::sample(out, name, &labels, 1.0);
        });
        for (name, help, kind, value) in process::samples() {
            self.family(name, help, kind, |out| text::sample(out, name, "", value));
        }
    }

    /// Adds a family, unless it has no series.
    fn family(&mut self, name: &'static str, help: &str, kind: text::MetricType, series: impl FnOnce(&mut String)) {
        let mut body = String::new();
        series(&mut body);
        if !body.is_empty() {
            let mut text = String::with_capacity(body.len() + 128);
            text::header(&mut text, name, help, kind);
            text.push_str(&body);
            self.0.push((name, text));
        }
    }

    fn finish(mut self) -> String {
        self.0.sort_by_key(|(name, _)| *name);
        let mut out = String::with_capacity(self.0.iter().map(|(_, text)| text.len()).sum());
        for (_, text) in &self.0 {
            // Writing to a String can't fail.
            out.write_str(text).unwrap_or_default();
        }
        out
    }
}

#[cfg(test)]
mod tests;

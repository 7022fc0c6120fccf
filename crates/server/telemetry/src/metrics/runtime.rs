//! Metrics about requests for the page itself, and about async tasks, in place of those of Go's runtime.

use std::sync::atomic::{AtomicU64, Ordering};

use nonpoison::Mutex;
use tokio::runtime::Handle;

use super::Page;
use super::text::{self, MetricType, label};

/// Finished requests for the page, and those in progress.
#[derive(Debug, Default)]
pub struct PageRequests {
    done: AtomicU64,
    in_flight: AtomicU64,
}

/// A request in progress.
pub struct PageRequest<'a>(&'a PageRequests);

impl PageRequests {
    /// Counts a request until the guard is dropped.
    pub fn begin(&self) -> PageRequest<'_> {
        self.in_flight.fetch_add(1, Ordering::Relaxed);
        PageRequest(self)
    }

    pub(super) fn render(&self, page: &mut Page) {
        let name = "promhttp_metric_handler_requests_total";
        page.family(name, "Finished requests for this page, by HTTP status.", MetricType::Counter, |out| {
            // Rendering can't fail, and there is no limit on requests.
            for (code, count) in [("200", self.done.load(Ordering::Relaxed)), ("500", 0), ("503", 0)] {
                text::sample(out, name, &label("code", code), count as f64);
            }
        });
        let name = "promhttp_metric_handler_requests_in_flight";
        page.family(name, "Requests for this page in progress.", MetricType::Gauge, |out| {
            text::sample(out, name, "", self.in_flight.load(Ordering::Relaxed) as f64);
        });
    }
}

impl Drop for PageRequest<'_> {
    fn drop(&mut self) {
        self.0.in_flight.fetch_sub(1, Ordering::Relaxed);
        self.0.done.fetch_add(1, Ordering::Relaxed);
    }
}

/// The async runtimes whose tasks are counted.
#[derive(Debug, Default)]
pub struct Runtimes(Mutex<Vec<Handle>>);

impl Runtimes {
    /// Must be called within the runtime that is added.
    pub fn add_own(&self) {
        self.0.lock().push(Handle::current());
    }

    pub(super) fn render(&self, page: &mut Page) {
        let runtimes = self.0.lock();
        let tasks: usize = runtimes.iter().map(|runtime| runtime.metrics().num_alive_tasks()).sum();
        let name = "quorate_tasks";
        page.family(name, "Async tasks of the client threads.", MetricType::Gauge, |out| {
            text::sample(out, name, "", tasks as f64);
        });
    }
}

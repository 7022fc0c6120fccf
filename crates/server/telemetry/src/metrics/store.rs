//! The statistics of the v2 store.

use super::Page;
use super::text::{self, MetricType, label};
use state::v2::Stats;

/// The store's counters, under etcd's names.
#[derive(Clone, Debug, Default)]
pub struct V2Store(pub Stats);

impl V2Store {
    pub(super) fn render(&self, page: &mut Page) {
        let stats = &self.0;
        let (plain, recursive) = stats.reads();
        let mut by_action = |name: &'static str, help: &str, rows: &[(&str, u64)]| {
            page.family(name, help, MetricType::Counter, |out| {
                for (action, count) in rows.iter().filter(|(_, count)| *count > 0) {
                    text::sample(out, name, &label("action", action), *count as f64);
                }
            });
        };
        let reads = [("get", plain), ("getRecursive", recursive)];
        by_action("etcd_debugging_store_reads_total", "Reads of the v2 tree on this member.", &reads);
        let of = |success: u64, fail: u64| success.wrapping_add(fail);
        let writes = [
            ("compareAndDelete", of(stats.compare_and_delete_success, stats.compare_and_delete_fail)),
            ("compareAndSwap", of(stats.compare_and_swap_success, stats.compare_and_swap_fail)),
            ("create", of(stats.create_success, stats.create_fail)),
            ("delete", of(stats.delete_success, stats.delete_fail)),
            ("set", of(stats.sets_success, stats.sets_fail)),
            ("update", of(stats.update_success, stats.update_fail)),
        ];
        by_action("etcd_debugging_store_writes_total", "Writes to the v2 tree.", &writes);
        let mut one = |name: &'static str, help: &str, kind, value: u64| {
            page.family(name, help, kind, |out| text::sample(out, name, "", value as f64));
        };
        one(
            "etcd_debugging_store_expires_total",
            "Expired keys of the v2 tree.",
            MetricType::Counter,
            stats.expire_count,
        );
        let help = "Watches of the v2 tree requested from this member.";
        one("etcd_debugging_store_watch_requests_total", help, MetricType::Counter, stats.watch_requests());
        one("etcd_debugging_store_watchers", "Watchers of the v2 tree.", MetricType::Gauge, stats.watchers());
    }
}

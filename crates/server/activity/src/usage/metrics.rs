//! The metrics of the largest prefixes and the fullest quotas. They are computed when the page is requested, but on
//! another thread. The longer that takes, the less often it is done, because anyone may request the page.

use super::Accounting;
use super::report::{self, ReportRequest};
use bytes::Bytes;
use config::{PrefixMetricsConfig, ShowPrefixes};
use nonpoison::Mutex;
use proto::quoratepb::PrefixUsage;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use telemetry::metrics::{PrefixMetrics, PrefixSeries, QuotaSeries};

/// The most prefixes, and the most quotas, that have series.
const SERIES_MAX: usize = 20;
/// Values are reused for this many times as long as their computation took.
const REUSE_FACTOR: u32 = 20;
/// After this time, the page is sent with the previous values.
const WAIT_MAX: Duration = Duration::from_secs(1);

pub struct MetricsCache {
    config: PrefixMetricsConfig,
    /// When the values become stale. Locked during a computation.
    stale_at: Arc<tokio::sync::Mutex<Instant>>,
    values: Mutex<PrefixMetrics>,
}

impl MetricsCache {
    pub fn new(config: PrefixMetricsConfig) -> MetricsCache {
        MetricsCache { config, stale_at: Arc::new(Instant::now().into()), values: Mutex::default() }
    }
}

impl Accounting {
    /// Computes the values of [`Accounting::prefix_metrics`] if they are stale.
    pub async fn refresh_prefix_metrics(self: Arc<Self>) {
        let Ok(mut stale_at) = self.metrics.stale_at.clone().try_lock_owned() else { return };
        if Instant::now() < *stale_at {
            return;
        }
        let computing = tokio::task::spawn_blocking(move || {
            let began = Instant::now();
            let values = self.compute_prefix_metrics();
            *self.metrics.values.lock() = values;
            *stale_at = began + began.elapsed() * REUSE_FACTOR;
        });
        let _late = tokio::time::timeout(WAIT_MAX, computing).await;
    }

    /// The values of the last computation, without names if these must not be shown now.
    pub fn prefix_metrics(&self) -> PrefixMetrics {
        let values = self.metrics.values.lock();
        if self.shows_prefixes() {
            return values.clone();
        }
        PrefixMetrics { fullest_quota: values.fullest_quota, ..PrefixMetrics::default() }
    }

    /// Whether the metrics page, which is open to all, may name prefixes and callers.
    pub fn shows_prefixes(&self) -> bool {
        match self.metrics.config.show {
            ShowPrefixes::Always => true,
            ShowPrefixes::Never => false,
            ShowPrefixes::WithoutUsers => !self.member.view().auth().is_enabled(),
        }
    }

    fn compute_prefix_metrics(&self) -> PrefixMetrics {
        let mut quotas = self.quota_series();
        quotas.sort_by(|a, b| b.used_ratio.total_cmp(&a.used_ratio));
        quotas.truncate(SERIES_MAX);
        let fullest_quota = quotas.first().map_or(0.0, |quota| quota.used_ratio);
        let prefixes = if self.shows_prefixes() { self.prefix_series() } else { Vec::new() };
        PrefixMetrics { prefixes, quotas, fullest_quota }
    }

    fn prefix_series(&self) -> Vec<PrefixSeries> {
        let depth = self.metrics.config.depth;
        let request = ReportRequest { prefix: Bytes::new(), depth, rows_max: SERIES_MAX, counts_history: false };
        let report = report::make(self, &request, &BTreeMap::new());
        let seconds = report.window.as_secs_f64();
        let series = |row: PrefixUsage| PrefixSeries {
            depth: mvcc::prefix::levels(&row.prefix, 0).count(),
            prefix: row.prefix,
            keys: row.keys,
            bytes: row.bytes,
            writes_per_second: if seconds > 0.0 { row.writes as f64 / seconds } else { 0.0 },
            watchers: row.watchers,
        };
        report.rows.into_iter().map(series).collect()
    }

    /// A quota of zero has no series: it closes a prefix on purpose.
    fn quota_series(&self) -> Vec<QuotaSeries> {
        let (view, mut series) = (self.member.view(), Vec::new());
        for (prefix, quota) in self.member.rules().current().quotas.iter() {
            let usage = view.usage(prefix);
            for (resource, used, limit) in [("keys", usage.keys, quota.keys), ("bytes", usage.bytes, quota.bytes)] {
                if let Some(limit @ 1..) = limit {
                    series.push(QuotaSeries {
                        prefix: prefix.clone(),
                        resource,
                        used_ratio: used as f64 / limit as f64,
                    });
                }
            }
        }
        series
    }
}
